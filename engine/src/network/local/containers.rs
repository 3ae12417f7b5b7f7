//! The changes to the networking of one container. Each is complete even if its caller is cancelled.
//!
//! The stored endpoints are the truth. A lease without an endpoint, which a crash may leave, is released at the next adoption.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use netdriver::SandboxKey;
use proto::with_causes;
use tokio::sync::OwnedMutexGuard;

use super::container::{Container, ContainerNetworking, EndpointConfig, Leases};
use super::endpoint_rules::{self, canonical};
use super::network::{BRIDGE, HOST};
use super::sandbox::{Layout, Sandbox};
use super::state::Slot;
use super::{Error, LocalNetworks, Shared};
use crate::Owner;

const HOST_IS_FINAL: &str = "container cannot be disconnected from host network or connected to host network";

impl LocalNetworks {
    /// Checks and stores the networking of a new container, and claims its fixed addresses. As in Docker, a network has to exist only
    /// when the container starts.
    pub async fn add_container(&self, id: &str, networking: ContainerNetworking) -> Result<(), Error> {
        let ContainerNetworking { name, hostname, endpoints, ports, nameservers, resolver } = networking;
        let mut container = Container { name, hostname, endpoints: Vec::new(), ports, nameservers, resolver };
        for mut config in endpoints {
            if self.shared.kernel.claims().has_session()
                && let Ok(name) = self.shared.name_of_network(&config.network).await
            {
                config.network = name;
            }
            self.shared.add_endpoint(&mut container, config)?;
        }
        self.complete(id, |shared, id| async move { shared.store(&id, container).await }).await
    }

    /// Creates the sandbox, unless it exists. After an error the container is stopped, unless it was started before.
    pub async fn start_container(&self, id: &str) -> Result<Sandbox, Error> {
        self.complete(id, |shared, id| async move { shared.start(&id).await }).await?;
        self.sandbox(id).ok_or_else(|| Error::NoSuchContainer(id.to_owned()))
    }

    /// Gives the host its address on the default bridge, even if no container is on it.
    pub async fn use_default_bridge(&self) -> Result<(), Error> {
        self.complete(BRIDGE, |shared, _| async move { shared.use_default_bridge().await }).await
    }

    /// Succeeds if the container is not started, or not known.
    pub async fn stop_container(&self, id: &str) -> Result<(), Error> {
        self.complete(id, |shared, id| async move { shared.stop(&id, false).await }).await
    }

    /// Succeeds if the container is not known.
    pub async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.complete(id, |shared, id| async move { shared.stop(&id, true).await }).await
    }

    /// Succeeds if the container is not known.
    pub async fn rename_container(&self, id: &str, name: &str) -> Result<(), Error> {
        let name = name.to_owned();
        self.complete(id, |shared, id| async move { shared.rename(&id, name).await }).await
    }

    /// Adds a network to a container, which may be running.
    pub async fn connect(&self, id: &str, config: EndpointConfig) -> Result<(), Error> {
        self.complete(id, |shared, id| async move { shared.connect(&id, config).await }).await
    }

    pub async fn disconnect(&self, id: &str, network: &str) -> Result<(), Error> {
        let network = network.to_owned();
        self.complete(id, |shared, id| async move { shared.disconnect(&id, &network).await }).await
    }

    /// Call this once, before any other change. The sandboxes of `started` stay as they are, those of other containers are removed, and
    /// containers that are not `known` are forgotten.
    pub async fn adopt(&self, known: &BTreeSet<String>, started: &BTreeSet<String>) {
        let shared = &self.shared;
        let slots = shared.state.lock().containers.clone();
        let running = slots.iter().filter(|(id, _)| known.contains(*id) && started.contains(*id));
        let running = Vec::from_iter(
            running.filter_map(|(id, slot)| Some((id, &*slot.container, slot.leases.as_deref()?))),
        );
        running.iter().for_each(|(id, _, leases)| shared.adopt_members(id, leases));
        // No name server may start before all names are known.
        running.iter().for_each(|(id, container, leases)| shared.publish_names(id, container, leases));
        for (id, container, leases) in running.iter().filter(|(_, container, _)| !container.is_on(HOST)) {
            let config = Layout::new(&shared.state.lock(), container, leases).to_config();
            shared.kernel.adopt(SandboxKey::new(id), config);
        }
        shared.restore_networks().await;
        shared.kernel.finish_adoption();

        let settle = |(id, slot): (String, Slot)| async move {
            let has_surplus = slot.leases.as_ref().is_some_and(|leases| {
                leases.networks.keys().any(|network| !leases.is_needed(&slot.container, network))
            });
            let settled = match (known.contains(&id), started.contains(&id)) {
                (true, true) if has_surplus => shared.start(&id).await,
                (true, true) => Ok(()),
                (is_known, _) => shared.stop(&id, !is_known).await,
            };
            if let Err(error) = settled {
                tracing::warn!(
                    container = id,
                    error = with_causes(&error),
                    "cannot clean up the networking of a container"
                );
            }
        };
        join_all(slots.clone().into_iter().map(settle)).await;
        shared.remove_stray_members(Owner::User).await;
        shared.changes.spawn(shared.clone().follow_revocations());
    }
}

impl Shared {
    /// Waits until no other change is made to the container. None if there is no such container.
    pub(super) async fn turn(&self, id: &str) -> Option<(OwnedMutexGuard<()>, Slot)> {
        let turn = self.state.lock().containers.get(id)?.turn.clone();
        let guard = turn.lock_owned().await;
        Some((guard, self.state.lock().containers.get(id)?.clone()))
    }

    async fn turn_of_known(&self, id: &str) -> Result<(OwnedMutexGuard<()>, Slot), Error> {
        self.turn(id).await.ok_or_else(|| Error::NoSuchContainer(id.to_owned()))
    }

    /// Returns the name of the network.
    fn add_endpoint(&self, container: &mut Container, config: EndpointConfig) -> Result<String, Error> {
        let state = self.state.lock();
        let entry = match state.find(canonical(&config.network)) {
            Err(Error::NoSuchNetwork(_)) => None,
            found => Some(found?),
        };
        let name = entry.map_or(config.network.as_str(), |entry| entry.network.name()).to_owned();
        endpoint_rules::add(container, config, entry).map(|()| name)
    }

    async fn store(&self, id: &str, container: Container) -> Result<(), Error> {
        self.container_records.save(id, &container).await?;
        self.state.lock().set_container(id, Arc::new(container));
        Ok(())
    }

    async fn start(&self, id: &str) -> Result<(), Error> {
        let (_turn, Slot { container, leases: before, .. }) = self.turn_of_known(id).await?;
        let mut leases = before.as_deref().cloned().unwrap_or_default();
        let started = self.converge(id, &container, &mut leases).await;
        if started.is_err() && before.is_none() {
            match self.tear_down(id, &container, &leases).await {
                Ok(()) => return started,
                Err(error) => {
                    tracing::warn!(container = id, error = with_causes(&error), "cannot remove a sandbox");
                }
            }
        }
        self.commit(id, Some(leases));
        started
    }

    async fn stop(&self, id: &str, is_removed: bool) -> Result<(), Error> {
        let Some((_turn, Slot { container, leases, .. })) = self.turn(id).await else { return Ok(()) };
        if let Some(leases) = leases {
            self.tear_down(id, &container, &leases).await?;
        }
        if is_removed {
            self.container_records.remove(id).await?;
            self.state.lock().remove_container(id);
        }
        Ok(())
    }

    async fn rename(&self, id: &str, name: String) -> Result<(), Error> {
        let Some((_turn, slot)) = self.turn(id).await else { return Ok(()) };
        let container = Container { name, ..Container::clone(&slot.container) };
        self.store(id, container.clone()).await?;
        slot.leases.inspect(|leases| self.publish_names(id, &container, leases));
        self.kernel.claims().rename(id, &container.name);
        Ok(())
    }

    async fn connect(&self, id: &str, mut config: EndpointConfig) -> Result<(), Error> {
        let (_turn, slot) = self.turn_of_known(id).await?;
        let mut container = Container::clone(&slot.container);
        config.network = self.name_of_network(&config.network).await?;
        if config.network == HOST {
            return Err(Error::Forbidden(HOST_IS_FINAL.to_owned()));
        }
        // The new interface must not get the name of the gateway's.
        container.endpoints.extend(slot.leases.as_ref().and_then(|leases| leases.gateway.clone()));
        let network = self.add_endpoint(&mut container, config)?;
        container.endpoints.retain(|it| it.network() == network || slot.container.is_on(it.network()));
        if slot.leases.is_some() && slot.container.is_on(&network) {
            return Err(endpoint_rules::exists(&container, &network));
        }
        self.change(id, &slot, container).await
    }

    /// The network may have been removed already.
    async fn disconnect(&self, id: &str, network: &str) -> Result<(), Error> {
        let (_turn, slot) = self.turn_of_known(id).await?;
        let mut container = Container::clone(&slot.container);
        let network = match container.is_on(network) {
            true => network.to_owned(),
            false => self.name_of_network(network).await?,
        };
        if !container.is_on(&network) {
            return Err(Error::Forbidden(format!(
                "container {} is not connected to network {network}",
                container.name
            )));
        }
        if network == HOST {
            return Err(Error::Forbidden(HOST_IS_FINAL.to_owned()));
        }
        container.endpoints.retain(|endpoint| endpoint.network() != network);
        self.change(id, &slot, container).await
    }

    /// Gives a container other endpoints. After an error it has the old ones.
    async fn change(&self, id: &str, old: &Slot, new: Container) -> Result<(), Error> {
        let Some(mut leases) = old.leases.as_deref().cloned() else { return self.store(id, new).await };
        // At no moment may a stored endpoint lack its lease.
        let changed = if new.endpoints.len() < old.container.endpoints.len() {
            self.store_and_converge(id, new, &mut leases).await
        } else {
            self.converge_and_store(id, new, &mut leases).await
        };
        if changed.is_err() {
            let restored = self.converge_and_store(id, Container::clone(&old.container), &mut leases).await;
            if let Err(error) = restored {
                tracing::warn!(
                    container = id,
                    error = with_causes(&error),
                    "cannot restore the networks of a container"
                );
            }
        }
        self.commit(id, Some(leases));
        changed
    }

    async fn store_and_converge(
        &self,
        id: &str,
        container: Container,
        leases: &mut Leases,
    ) -> Result<(), Error> {
        self.store(id, container.clone()).await?;
        self.converge(id, &container, leases).await
    }

    async fn converge_and_store(
        &self,
        id: &str,
        container: Container,
        leases: &mut Leases,
    ) -> Result<(), Error> {
        self.converge(id, &container, leases).await?;
        self.store(id, container).await
    }
}
