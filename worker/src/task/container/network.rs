//! Converts the settings that depend on the network namespace of a task: its host name, `/etc/hosts` and
//! `/etc/resolv.conf`.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use engine::dns::SHORT_ID;
use engine::runtime::{ContainerConfig, HostEntry};
use proto::model::HostAddress;

use super::Error;
use crate::description::NodeInfo;
use crate::task::assigned::AssignedTask;

/// The address of a task's own host name if the task has no network. Debian uses it as well.
const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));

/// The network namespace in which a task runs.
pub enum Netns {
    Sandbox(PathBuf),
    /// The node's namespace, with the node's name servers.
    Node {
        nameservers: Vec<IpAddr>,
    },
}

/// `config` has the host name of the spec, which may be empty.
pub(super) fn apply(
    config: &mut ContainerConfig,
    assigned: &AssignedTask,
    node: &NodeInfo,
    netns: Netns,
) -> Result<(), Error> {
    config.dns = assigned.network.resolver.clone();
    if config.hostname.is_empty() {
        config.hostname = match netns {
            Netns::Sandbox(_) => config.id.get(..SHORT_ID).unwrap_or(&config.id).to_owned(),
            Netns::Node { .. } => node.description.hostname.clone(),
        };
    }
    match netns {
        // The task sends queries to the name server of this node, which forwards them to the servers of the spec.
        Netns::Sandbox(path) => {
            config.netns = path;
            config.hosts = own_entries(assigned, &config.hostname);
            config.hosts.extend(entries_of_spec(assigned)?);
        }
        Netns::Node { nameservers } => {
            let own = &assigned.network.nameservers;
            config.host_network = true;
            config.nameservers = Some(if own.is_empty() { nameservers } else { own.clone() });
            config.hosts = entries_of_spec(assigned)?;
        }
    }
    Ok(())
}

fn own_entries(assigned: &AssignedTask, hostname: &str) -> Vec<HostEntry> {
    let mut own: Vec<_> = assigned.network.addresses().collect();
    if own.is_empty() {
        own.push(NO_ADDRESS);
    }
    own.into_iter().map(|address| HostEntry { address, names: vec![hostname.to_owned()] }).collect()
}

/// In a sandbox, the entries for `host-gateway` are left out: see [`names_of_node`].
fn entries_of_spec(assigned: &AssignedTask) -> Result<Vec<HostEntry>, Error> {
    let mut entries = Vec::new();
    for entry in &assigned.task.spec.container.hosts {
        let address = match entry.address {
            HostAddress::Ip(address) => address,
            HostAddress::Gateway if !assigned.has_sandbox() => Ipv4Addr::LOCALHOST.into(),
            HostAddress::Gateway if assigned.network.has_outbound_access() => continue,
            HostAddress::Gateway => return Err(Error::NoHostGateway),
        };
        entries.push(HostEntry { address, names: entry.names.clone() });
    }
    Ok(entries)
}

/// The names that stand for this node in the `/etc/hosts` of a task with a sandbox. The address for them is known once the
/// task has its network.
pub fn names_of_node(assigned: &AssignedTask) -> Vec<String> {
    let entries = assigned.task.spec.container.hosts.iter().filter(|_| assigned.has_sandbox());
    entries
        .filter(|entry| entry.address == HostAddress::Gateway)
        .flat_map(|entry| entry.names.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use proto::model::NetworkMode;

    use super::*;
    use crate::task::samples;

    #[test]
    fn names_of_the_node_are_those_with_the_address_host_gateway() {
        let hosts = ["10.1.1.1 db", "host-gateway node n", "host-gateway host"].map(str::to_owned).to_vec();
        assert_eq!(names_of_node(&samples::assigned(|spec| spec.hosts = hosts)), ["node", "n", "host"]);
    }

    #[test]
    fn a_task_in_the_namespace_of_the_node_has_its_names() {
        let mut assigned = samples::assigned(|spec| spec.hosts = vec!["host-gateway node".into()]);
        std::sync::Arc::make_mut(&mut assigned.task.spec).network_mode = NetworkMode::Host;
        let nameservers = vec![IpAddr::from([127, 0, 0, 53])];
        let mut config = ContainerConfig::default();
        let netns = Netns::Node { nameservers: nameservers.clone() };
        apply(&mut config, &assigned, &samples::node(), netns).unwrap();
        assert_eq!(
            (config.host_network, &*config.hostname, config.nameservers),
            (true, "h1", Some(nameservers))
        );
        let hosts = config.hosts.iter().map(|entry| format!("{} {}", entry.address, entry.names.join(" ")));
        assert_eq!(hosts.collect::<Vec<_>>(), ["127.0.0.1 node"]);
        assert!(names_of_node(&assigned).is_empty());
    }
}
