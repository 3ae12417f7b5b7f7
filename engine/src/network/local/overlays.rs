//! Puts containers on the attachable overlay networks of the swarm, and takes them off. See `docs/guides/attachable-networks.md`.
//!
//! The managers give the addresses. An overlay leads nowhere else, so a bridge of this machine is the way out and the way in.

use std::collections::BTreeMap;
use std::sync::Arc;

use ethernet::interface_mac;
use futures_util::future::join_all;
use ipnet::IpNet;
use proto::model::{Network, NetworkId};
use proto::with_causes;

use super::container::{Container, EndpointConfig, Lease, Leases};
use super::endpoint_rules::{self, canonical};
use super::network::{GATEWAY, NetworkSpec};
use super::overlay::Overlay;
use super::sandbox::Layout;
use super::state::{Slot, State};
use super::views::Attached;
use super::{Error, LocalNetworks, Shared, options};
use crate::network::attachable::{self, Claim};

impl LocalNetworks {
    /// Each container of a user that runs on networks of the swarm, once for each of these.
    pub fn swarm_attachments(&self) -> Vec<(Arc<Network>, Attached)> {
        let mut all = Vec::new();
        for (id, slot) in &self.shared.state.lock().containers {
            for lease in slot.leases.iter().flat_map(|leases| leases.networks.values()) {
                let Some(overlay) = lease.joined_overlay() else { continue };
                let attached =
                    Attached { id: id.clone(), name: slot.container.name.clone(), lease: lease.clone() };
                all.push((overlay.network.clone(), attached));
            }
        }
        all
    }
}

impl Shared {
    /// The name by which an endpoint refers to a network of this machine, or else to one of the swarm.
    pub(super) async fn name_of_network(&self, wanted: &str) -> Result<String, Error> {
        match self.state.lock().find(canonical(wanted)) {
            Err(Error::NoSuchNetwork(_)) => {}
            found => return Ok(found?.network.name().to_owned()),
        }
        let network = self.find_overlay(wanted).await?.network;
        let is_hidden = self.state.lock().networks.contains_key(network.name());
        Ok(if is_hidden { network.id.as_str() } else { network.name() }.to_owned())
    }

    async fn find_overlay(&self, wanted: &str) -> Result<Overlay, Error> {
        let network =
            self.kernel.claims().find(wanted).await.map_err(|error| cannot_attach(wanted, error))?;
        Overlay::try_from(network)
            .map_err(|error| cannot_attach(wanted, attachable::Error::Refused(error.to_string())))
    }

    pub(super) async fn acquire_overlay(
        &self,
        id: &str,
        container: &Container,
        config: &EndpointConfig,
        leases: &Leases,
    ) -> Result<Lease, Error> {
        let overlay = self.find_overlay(&config.network).await?;
        let network = &overlay.network;
        endpoint_rules::check_on_overlay(config)?;
        if leases
            .networks
            .values()
            .filter_map(Lease::joined_overlay)
            .any(|other| other.network.id == network.id)
        {
            return Err(endpoint_rules::exists(container, network.name()));
        }
        let addresses = self.kernel.claims().claim(claim(id, container, config, &network.id)).await;
        let addresses = addresses.map_err(|error| cannot_attach(network.name(), error))?;
        // The managers announce this MAC address to the other nodes.
        let mac = interface_mac(addresses.iter().map(IpNet::addr));
        let mut lease = Lease { endpoint_id: id.to_owned(), mac, addresses, ..Lease::default() };
        if network.spec.is_node_local() {
            let joined = self.join_instance(id, network, config, lease.addresses).await;
            if joined.is_err() {
                self.kernel.claims().release(id, &network.id).await;
            }
            lease = joined?;
        }
        Ok(Lease { overlay: Some(overlay), ..lease })
    }

    /// Connects the container to the gateway if it needs that. The gateway is created for the first one.
    pub(super) async fn acquire_gateway(
        &self,
        id: &str,
        container: &Container,
        leases: &mut Leases,
    ) -> Result<(), Error> {
        let gateway = Layout::new(&self.state.lock(), container, leases).wanted_gateway();
        if let Some(endpoint) = gateway.as_ref().filter(|_| !leases.networks.contains_key(GATEWAY)) {
            let options = BTreeMap::from([(options::ICC.to_owned(), "false".to_owned())]);
            match self
                .create(NetworkSpec { name: GATEWAY.to_owned(), options, ..NetworkSpec::default() })
                .await
            {
                Ok(_) | Err(Error::Exists(_)) => {}
                Err(error) => return Err(error),
            }
            leases.networks.insert(GATEWAY.to_owned(), self.acquire(id, endpoint).await?);
        }
        leases.gateway = gateway;
        Ok(())
    }

    /// Claims again what the managers have granted to an earlier process.
    pub(super) fn restore_claims(&self, state: &State) {
        for (id, Slot { container, leases, .. }) in &state.containers {
            for (name, lease) in leases.iter().flat_map(|leases| &leases.networks) {
                let Some(overlay) = lease.joined_overlay() else { continue };
                let endpoint = container.endpoints.iter().find(|endpoint| endpoint.network() == name);
                let config = endpoint.map(|endpoint| endpoint.config.clone()).unwrap_or_default();
                let claim = claim(id, container, &config, &overlay.network.id);
                self.kernel.claims().restore(claim, lease.addresses.clone());
            }
        }
    }

    /// Takes containers off the overlays to which they have lost their claim, until the engine stops.
    pub(super) async fn follow_revocations(self: Arc<Self>) {
        while let Some(containers) = self.kernel.claims().next_revoked().await {
            join_all(containers.iter().map(|id| self.leave_revoked(id))).await;
        }
    }

    /// The container keeps its endpoints, so its next start tries them again.
    async fn leave_revoked(&self, id: &str) {
        let turn = self.turn(id).await;
        let revoked = BTreeMap::from_iter(self.kernel.claims().revoked(id));
        if let Some((_, Slot { container, leases: Some(leases), .. })) = &turn {
            let mut leases = Leases::clone(leases);
            for (network, lease) in &mut leases.networks {
                if let Some(reason) =
                    lease.joined_overlay().and_then(|overlay| revoked.get(&overlay.network.id))
                {
                    tracing::warn!(container = container.name, network, %reason, "a container keeps running without its network");
                    *lease = Lease { overlay: lease.overlay.take(), ..Lease::default() };
                }
            }
            if let Err(error) = self.converge(id, container, &mut leases).await {
                tracing::warn!(
                    container = id,
                    error = with_causes(&error),
                    "cannot take a container off a network"
                );
            }
            self.commit(id, Some(leases));
        }
        join_all(revoked.keys().map(|network| self.leave_instance(id, network.as_str()))).await;
        join_all(revoked.keys().map(|network| self.kernel.claims().release(id, network))).await;
    }
}

fn claim(id: &str, container: &Container, config: &EndpointConfig, network: &NetworkId) -> Claim {
    Claim {
        container: id.to_owned(),
        network: network.clone(),
        name: container.name.clone(),
        hostname: container.hostname.clone(),
        aliases: config.aliases.clone(),
        addresses: config.fixed_addresses().collect(),
    }
}

pub(super) fn cannot_attach(network: &str, error: attachable::Error) -> Error {
    match error {
        attachable::Error::NotFound => Error::NoSuchNetwork(network.to_owned()),
        reason => Error::Overlay { network: network.to_owned(), reason },
    }
}
