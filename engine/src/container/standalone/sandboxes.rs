//! Gives a container its sandbox, and the files that describe it.
//!
//! A sandbox exists as long as its own container or one that shares it runs. So `--network container:other` keeps its network
//! while the other container restarts. The sandbox of a task ends with the task.

mod links;
mod namespaces;

use std::sync::Arc;

use super::registry::Entry;
use super::store::Store;
use super::warn_if_failed;
use crate::Owner;
use crate::container::{Container, Containers, Error, Spec, tasks};
use crate::dns::SHORT_ID;
use crate::network::local::{ContainerNetworking, LocalNetworks, Sandbox};
use crate::runtime::containerd::Containerd;
use crate::runtime::{ContainerConfig, HostEntry};

pub(super) struct Sandboxes {
    pub store: Arc<Store>,
    pub networks: LocalNetworks,
    pub runtime: Containers<Containerd>,
}

impl Sandboxes {
    pub(super) async fn create_network(
        &self,
        name: &str,
        spec: &mut Spec,
        networking: ContainerNetworking,
    ) -> Result<(), Error> {
        let config = &mut spec.config;
        if let Some(other) = &spec.network_of {
            let other = self.store.find_of_any_owner(other).await?;
            let shared = &other.spec.config;
            (config.hostname, config.netns) = (shared.hostname.clone(), shared.netns.clone());
            config.host_network = shared.host_network;
            spec.network_of = Some(other.sandbox_owner().to_owned());
        } else {
            let hostname = if config.hostname.is_empty() { &config.id[..SHORT_ID] } else { &config.hostname };
            let networking =
                ContainerNetworking { name: name.to_owned(), hostname: hostname.to_owned(), ..networking };
            self.networks.add_container(&config.id, networking).await?;
            match self.networks.sandbox_path(&config.id) {
                Some(path) => config.netns = path,
                None => config.host_network = true,
            }
        }
        if config.hostname.is_empty() {
            let of_host = (config.host_network || config.host_uts).then(nix::unistd::gethostname);
            let of_host = of_host.and_then(|name| name.ok()?.into_string().ok());
            config.hostname = of_host.unwrap_or_else(|| config.id[..SHORT_ID].to_owned());
        }
        Ok(())
    }

    pub(super) async fn enter_sandbox(&self, container: &Container) -> Result<Sandbox, Error> {
        if !container.spec.gateway_names.is_empty() && !container.spec.config.host_network {
            let used = self.networks.use_default_bridge().await;
            warn_if_failed(&container.id, "create the default bridge for host-gateway", used);
        }

        let owner = container.sandbox_owner();
        let missing =
            |other| Error::Dependency { name: container.name.clone(), other, purpose: "its network" };
        if Owner::SwarmTask.has(owner) {
            return Ok(tasks::sandbox_of(&self.running(owner, missing).await?));
        }
        let owner = self.store.entry(owner).map_err(|_| missing(owner.to_owned()))?;
        let mut users = owner.sandbox_users.lock().await;
        if users.is_empty() && owner.id != container.id {
            return Err(missing(owner.name()));
        }
        users.insert(container.id.clone());
        Ok(self.networks.start_container(&owner.id).await?)
    }

    pub(super) async fn leave_sandbox(&self, container: &Container) {
        let Ok(owner) = self.store.entry(container.sandbox_owner()) else { return };
        let mut users = owner.sandbox_users.lock().await;
        if users.remove(&container.id) && users.is_empty() {
            warn_if_failed(&owner.id, "remove a sandbox", self.networks.stop_container(&owner.id).await);
        }
    }

    /// The container's settings, with the addresses that it and those that it links to have now.
    pub(super) fn config_in(&self, container: &Container, sandbox: &Sandbox) -> ContainerConfig {
        let mut config = container.spec.config.clone();
        config.nameservers = Some(sandbox.nameservers.clone());
        // People let the host's programs listen on the default bridge, whichever network the container is on.
        let on_default_bridge = self.networks.default_gateway().filter(|_| !config.host_network);
        let gateway =
            on_default_bridge.or(sandbox.host_address).filter(|_| !container.spec.gateway_names.is_empty());
        config.hosts.extend(
            gateway.map(|address| HostEntry { address, names: container.spec.gateway_names.clone() }),
        );
        self.add_links(container, &mut config);
        let names = own_names(&config);
        config
            .hosts
            .extend(sandbox.addresses.iter().map(|&address| HostEntry { address, names: names.clone() }));
        config
    }

    pub(super) async fn rewrite_files_of_sandbox(&self, owner: &Entry) {
        for id in owner.sandbox_users.lock().await.iter() {
            self.rewrite_files(id);
        }
        self.update_links_to(owner);
    }

    /// Brings `/etc/hosts` and `/etc/resolv.conf` of a container up to date, if it runs.
    pub(super) fn rewrite_files(&self, id: &str) {
        let Ok(container) = self.store.entry(id).map(|entry| entry.get()) else { return };
        let sandbox = self.networks.sandbox(container.sandbox_owner());
        if let Some(sandbox) = sandbox.filter(|_| container.state.status.has_process()) {
            let written = self.runtime.update_files(&self.config_in(&container, &sandbox));
            warn_if_failed(id, "update /etc/hosts of a container", written);
        }
    }
}

/// The container's names in its `/etc/hosts`, from the longest to the shortest.
fn own_names(config: &ContainerConfig) -> Vec<String> {
    let ContainerConfig { hostname, domainname, .. } = config;
    let full_name = (!domainname.is_empty()).then(|| format!("{hostname}.{domainname}"));
    let short_name = hostname.split_once('.').map(|(name, _)| name.to_owned());
    full_name.into_iter().chain([hostname.clone()]).chain(short_name).collect()
}
