//! Gives a container the addresses, ports and sandbox that its endpoints need, and takes them back.
//!
//! Invariant: an address or a port is stored before the kernel has it, and is free for others only after the kernel has dropped it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ethernet::interface_mac;
use ipnet::IpNet;
use netdriver::{Port, SandboxKey};
use tokio::time::timeout;

use super::container::{Container, Endpoint, Lease, Leases};
use super::network::{BRIDGE, HOST, id_from};
use super::overlays::cannot_attach;
use super::ports::{PortBinding, Refusal};
use super::sandbox::Layout;
use super::state::Entry;
use super::{Error, Shared, endpoint_rules, mac};
use crate::network;
use crate::network::attachable::{MANAGER_TIMEOUT, no_manager};

/// The search for free ports ends after so many that programs of the host have.
const MAX_TAKEN_PORTS: usize = 256;

impl Shared {
    /// Brings the sandbox to the endpoints of `container`. `leases` has all that was acquired, also after an error.
    pub(super) async fn converge(
        &self,
        id: &str,
        container: &Container,
        leases: &mut Leases,
    ) -> Result<(), Error> {
        for endpoint in &container.endpoints {
            if !leases.networks.contains_key(endpoint.network()) {
                let is_local = self.state.lock().networks.contains_key(endpoint.network());
                let lease = match is_local {
                    true => self.acquire(id, endpoint).await?,
                    false => self.acquire_overlay(id, container, &endpoint.config, leases).await?,
                };
                leases.networks.insert(endpoint.network().to_owned(), lease);
            }
        }
        self.acquire_gateway(id, container, leases).await?;
        let of_node = self.kernel.resolver().node_servers();
        let nameservers = Layout::new(&self.state.lock(), container, leases).nameservers(&of_node);
        (leases.nameservers, leases.has_resolver) = nameservers;
        self.attach(id, container, leases).await?;
        self.publish_names(id, container, leases);

        let left =
            Vec::from_iter(leases.networks.keys().filter(|name| !leases.is_needed(container, name)).cloned());
        let left = Vec::from_iter(left.iter().filter_map(|name| leases.networks.remove_entry(name)));
        let saved = if left.is_empty() { Ok(()) } else { self.save(id, leases).await };
        for (network, lease) in &left {
            self.release(id, network, lease).await;
        }
        saved
    }

    /// Shows the leases to clients, and then announces the networks that have come and gone.
    pub(super) fn commit(&self, id: &str, leases: Option<Leases>) {
        let mut state = self.state.lock();
        let new = leases.map(Arc::new);
        let Some(slot) = state.containers.get_mut(id) else { return };
        let old = std::mem::replace(&mut slot.leases, new.clone());
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        for (action, with, without) in [("disconnect", &old, &new), ("connect", &new, &old)] {
            for (name, lease) in &with.networks {
                let other = without.networks.get(name);
                if let Some(overlay) =
                    lease.joined_overlay().filter(|_| other.and_then(Lease::joined_overlay).is_none())
                {
                    let network = &overlay.network;
                    self.announce_by_id(
                        action,
                        network.id.as_str(),
                        (network.name(), &network.spec.driver.name),
                        Some(id),
                    );
                } else if let Some(entry) = state.networks.get(name).filter(|_| other.is_none()) {
                    self.announce(action, &entry.network, Some(id));
                }
            }
        }
    }

    /// A reboot voids a lease, so it need not reach the disk, unless a plugin has to be told afterwards.
    async fn save(&self, id: &str, leases: &Leases) -> Result<(), Error> {
        let has_plugin = {
            let state = self.state.lock();
            let mut entries = leases.networks.keys().filter_map(|name| state.networks.get(name));
            entries.any(|entry| entry.settings.is_plugin() || entry.network.spec.has_ipam_plugin())
        };
        let records = self.lease_records.clone();
        Ok(if has_plugin { records } else { records.without_sync() }.save(id, leases).await?)
    }

    /// Removes the sandbox. After an error the container keeps its leases.
    pub(super) async fn tear_down(
        &self,
        id: &str,
        container: &Container,
        leases: &Leases,
    ) -> Result<(), Error> {
        self.kernel.resolver().local_names().remove(id);
        if !container.is_on(HOST) {
            let config = Layout::new(&self.state.lock(), container, leases).to_config();
            self.kernel.detach(SandboxKey::new(id), config).await?;
        }
        // Otherwise a crash could leave two records with the same address.
        self.lease_records.clone().without_sync().remove(id).await?;
        self.commit(id, None);
        self.state.lock().ports.release(id, &leases.ports);
        for (network, lease) in &leases.networks {
            self.release(id, network, lease).await;
        }
        Ok(())
    }

    pub(super) fn publish_names(&self, id: &str, container: &Container, leases: &Leases) {
        let members = Layout::new(&self.state.lock(), container, leases).members(id);
        self.kernel.resolver().local_names().publish(id, members);
    }

    /// Only the kernel knows the ports of programs and of the swarm, so each that it refuses leads to another choice.
    async fn attach(&self, id: &str, container: &Container, leases: &mut Leases) -> Result<(), Error> {
        if container.is_on(HOST) {
            return self.save(id, leases).await;
        }
        let wanted = Layout::new(&self.state.lock(), container, leases)
            .publishing()
            .map(|interface| interface.host_bindings(&container.ports))
            .transpose()?;
        let unpublished = if wanted.is_none() { std::mem::take(&mut leases.ports) } else { Vec::new() };
        let bindings = wanted.filter(|_| leases.ports.is_empty());
        let mut taken = BTreeMap::new();
        let attached = loop {
            if let Some(bindings) = &bindings {
                self.bind_ports(id, bindings, &taken, leases)?;
            }
            match self.try_attach(id, container, leases).await {
                Err(Error::Kernel(network::Error::PortInUse { port, holder }))
                    if bindings.is_some() && taken.len() < MAX_TAKEN_PORTS =>
                {
                    taken.insert(Port { number: port.host_port, transport: port.protocol }, holder);
                }
                attached => break attached,
            }
        };
        match attached {
            Ok(()) => self.state.lock().ports.release(id, &unpublished),
            Err(_) => leases.ports.extend(unpublished),
        }
        attached
    }

    async fn try_attach(&self, id: &str, container: &Container, leases: &Leases) -> Result<(), Error> {
        self.save(id, leases).await?;
        let config = Layout::new(&self.state.lock(), container, leases).to_config();
        let overlay = config.attachments.first().map(|attachment| attachment.network.clone());
        let attached = self.kernel.attach(SandboxKey::new(id), config);
        let Some(overlay) = overlay else { return Ok(attached.await?) };
        // The kernel gets an overlay only with its directory, which a manager has to send.
        Ok(timeout(MANAGER_TIMEOUT, attached)
            .await
            .map_err(|_| cannot_attach(&overlay.name, no_manager()))??)
    }

    fn bind_ports(
        &self,
        id: &str,
        bindings: &[PortBinding],
        taken: &BTreeMap<Port, String>,
        leases: &mut Leases,
    ) -> Result<(), Error> {
        let mut state = self.state.lock();
        state.ports.release(id, &std::mem::take(&mut leases.ports));
        leases.ports = state.ports.bind(id, bindings, taken).map_err(|refusal| match refusal {
            Refusal::Container(address, holder) => {
                Error::PortAllocated { address, container: state.name_of(&holder).to_owned() }
            }
            Refusal::Program(address, program) => Error::PortInUse { address, program },
        })?;
        Ok(())
    }

    pub(super) async fn acquire(&self, id: &str, endpoint: &Endpoint) -> Result<Lease, Error> {
        if endpoint.network() == BRIDGE {
            self.use_default_bridge().await?;
        }
        let (entry, mut lease) = self.reserve(id, endpoint)?;
        let completed = self.complete(id, endpoint, &entry, &mut lease).await;
        let mut state = self.state.lock();
        match completed {
            Ok(()) => state.join(id, endpoint.network(), &lease),
            Err(_) => state.leave(id, endpoint.network(), &lease),
        }
        completed.map(|()| lease)
    }

    /// Makes the container a member of the network, with addresses unless a plugin gives them.
    fn reserve(&self, id: &str, Endpoint { config, .. }: &Endpoint) -> Result<(Entry, Lease), Error> {
        let mut state = self.state.lock();
        let entry = state.networks.get(&config.network).cloned();
        let entry = entry.ok_or_else(|| Error::NoSuchNetwork(config.network.clone()))?;
        // The network may have been created after the container.
        endpoint_rules::check_settings(config, &entry)?;
        let mut lease = Lease { endpoint_id: id_from(rand::random()), ..Lease::default() };
        if entry.kernel.is_some() {
            config
                .fixed_addresses()
                .try_for_each(|address| state.check_free(id, &config.network, address))?;
            if !entry.network.spec.has_ipam_plugin() {
                lease.addresses = state.choose_addresses(config, &entry.network)?;
            }
            // An address that is used again keeps its MAC address, so no neighbour has a stale entry.
            let derived = || interface_mac(lease.addresses.iter().map(IpNet::addr));
            lease.mac = Some(config.mac.or_else(derived).unwrap_or_else(mac::random));
        }
        state.join(id, &config.network, &lease);
        Ok((entry, lease))
    }

    /// Adds the gateways, and all that plugins give. After an error, the plugins have nothing left of the endpoint.
    async fn complete(
        &self,
        id: &str,
        endpoint: &Endpoint,
        entry: &Entry,
        lease: &mut Lease,
    ) -> Result<(), Error> {
        let (network, config) = (&entry.network, &endpoint.config);
        if network.spec.has_ipam_plugin() {
            self.plugins.request_addresses(network, config, lease).await?;
        }
        if !entry.settings.is_plugin() {
            lease.gateways =
                lease.addresses.iter().filter_map(|net| network.pool_of(net.addr())?.gateway).collect();
            return Ok(());
        }
        let sandbox = self.kernel.sandbox_path(&SandboxKey::new(id));
        let joined = self.plugins.join(network, config, &sandbox, lease).await;
        if joined.is_err() && network.spec.has_ipam_plugin() {
            self.plugins.release_addresses(network, &lease.addresses).await;
        }
        joined
    }

    async fn release(&self, id: &str, network: &str, lease: &Lease) {
        if let Some(overlay) = &lease.overlay {
            self.leave_instance(id, overlay.network.id.as_str()).await;
            if lease.joined_overlay().is_some() {
                self.kernel.claims().release(id, &overlay.network.id).await;
            }
            return;
        }
        let entry = self.state.lock().networks.get(network).cloned();
        if let Some(Entry { network, settings, .. }) = entry {
            if settings.is_plugin() {
                self.plugins.leave(&network, lease).await;
            }
            if network.spec.has_ipam_plugin() {
                self.plugins.release_addresses(&network, &lease.addresses).await;
            }
        }
        self.state.lock().leave(id, network, lease);
    }
}
