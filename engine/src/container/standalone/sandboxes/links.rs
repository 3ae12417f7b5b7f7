//! Links on the default bridge (`--link other:alias`): a line in `/etc/hosts` that follows the other container's address, and
//! variables that have its address at the start.

use std::net::IpAddr;

use super::Sandboxes;
use crate::container::standalone::registry::Entry;
use crate::container::{Container, Error};
use crate::runtime::{ContainerConfig, HostEntry};

impl Sandboxes {
    pub(in crate::container::standalone) fn check_links(&self, container: &Container) -> Result<(), Error> {
        for link in &container.spec.links {
            let other = self.store.entry(&link.container).ok();
            if !other.as_ref().is_some_and(|other| other.status().has_process()) {
                let other = other.map_or_else(|| link.alias.clone(), |other| other.name());
                return Err(Error::Dependency { name: container.name.clone(), other, purpose: "a link" });
            }
        }
        self.remember_links(container);
        Ok(())
    }

    pub(in crate::container::standalone) fn remember_links(&self, container: &Container) {
        for other in container.spec.links.iter().filter_map(|link| self.store.entry(&link.container).ok()) {
            other.linked_by.lock().insert(container.id.clone());
        }
    }

    pub(in crate::container::standalone) fn forget_links(&self, container: &Container) {
        for other in container.spec.links.iter().filter_map(|link| self.store.entry(&link.container).ok()) {
            other.linked_by.lock().remove(&container.id);
        }
    }

    /// Call this when the address of a container may have changed.
    pub(in crate::container::standalone) fn update_links_to(&self, entry: &Entry) {
        let linked_by = entry.linked_by.lock().clone();
        for id in linked_by {
            self.rewrite_files(&id);
        }
    }

    pub(super) fn add_links(&self, container: &Container, config: &mut ContainerConfig) {
        for link in &container.spec.links {
            let Ok(other) = self.store.entry(&link.container).map(|entry| entry.get()) else { continue };
            let sandbox = self.networks.sandbox(other.sandbox_owner());
            let Some(address) = sandbox.and_then(|sandbox| sandbox.default_bridge_address) else { continue };
            let mut names = vec![link.alias.clone(), other.spec.config.hostname.clone()];
            names.extend((other.name != link.alias).then(|| other.name.clone()));
            config.hosts.push(HostEntry { address, names });
            let name = format!("/{}/{}", container.name, link.alias);
            // The container's own variables come later, and so replace these.
            config
                .env
                .splice(0..0, variables(&name, address, &other.spec.exposed_ports, &other.spec.config.env));
        }
    }
}

/// The variables that Docker sets for the link `/container/alias`.
fn variables(link: &str, address: IpAddr, exposed_ports: &[String], env: &[String]) -> Vec<String> {
    let prefix = link.rsplit('/').next().unwrap_or(link).to_uppercase().replace('-', "_");
    let ports = exposed_ports.iter().filter_map(|port| port.split_once('/'));
    let mut ports =
        Vec::from_iter(ports.filter_map(|(port, protocol)| Some((port.parse::<u16>().ok()?, protocol))));
    ports.sort_by_key(|&(port, protocol)| (protocol != "tcp", port));
    let mut variables = vec![format!("{prefix}_NAME={link}")];
    variables
        .extend(ports.first().map(|(port, protocol)| format!("{prefix}_PORT={protocol}://{address}:{port}")));
    for (port, protocol) in ports {
        let name = format!("{prefix}_PORT_{port}_{}", protocol.to_uppercase());
        variables.extend([
            format!("{name}={protocol}://{address}:{port}"),
            format!("{name}_ADDR={address}"),
            format!("{name}_PORT={port}"),
            format!("{name}_PROTO={protocol}"),
        ]);
    }
    let is_passed =
        |entry: &&String| entry.split_once('=').is_some_and(|(name, _)| !["HOME", "PATH"].contains(&name));
    variables.extend(env.iter().filter(is_passed).map(|entry| format!("{prefix}_ENV_{entry}")));
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_names_the_ports_and_variables_of_the_other_container() {
        let (ports, env) =
            (["53/udp", "5432/tcp"].map(String::from), ["PATH=/bin", "A=b=c"].map(String::from));
        let variables = variables("/web/my-db", [10, 0, 0, 2].into(), &ports, &env);
        assert_eq!(variables[..2], ["MY_DB_NAME=/web/my-db", "MY_DB_PORT=tcp://10.0.0.2:5432"]);
        assert!(variables.contains(&"MY_DB_PORT_53_UDP_ADDR=10.0.0.2".to_owned()));
        assert_eq!(variables[10..], ["MY_DB_ENV_A=b=c"]);
    }
}
