//! Holds a socket on each port that a user's sandbox publishes, so that neither a program nor the swarm takes it unnoticed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use netdriver::{PortForward, SandboxKey};
use parking_lot::Mutex;
use proto::with_causes;
use tokio::task::JoinSet;

use super::error::Error;
use crate::kernel::Kernel;
use crate::network_config::NetworkConfig;
use crate::owner::Owner;

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(60));

/// The ports of one sandbox, each with its target and the task that has its socket.
type Held = BTreeMap<PortForward, (SocketAddr, JoinSet<()>)>;

pub(super) struct PortSockets {
    kernel: Arc<dyn Kernel>,
    held: Mutex<BTreeMap<SandboxKey, Held>>,
}

impl PortSockets {
    pub fn new(kernel: Arc<dyn Kernel>) -> Self {
        Self { kernel, held: Mutex::default() }
    }

    /// Binds the sandbox's ports, and frees those that it no longer has. If a new port is taken, nothing changes.
    pub async fn hold(&self, sandbox: &SandboxKey, network: &NetworkConfig) -> Result<(), Error> {
        let (wanted, mut bound) = (targets(network), Held::new());
        for (port, target) in &wanted {
            if self.held.lock().get(sandbox).is_some_and(|held| held.contains_key(port)) {
                continue;
            }
            match self.bind(*port, *target).await {
                Ok(relay) => drop(bound.insert(*port, (*target, relay))),
                Err(error) => {
                    close(bound).await;
                    return Err(error);
                }
            }
        }
        let mut before = self.held.lock().remove(sandbox).unwrap_or_default();
        bound.extend(before.extract_if(.., |port, (target, _)| wanted.get(port) == Some(target)));
        close(before).await;
        self.complete(sandbox, wanted, bound);
        Ok(())
    }

    /// Binds the ports of a sandbox that the kernel publishes already, as soon as that is possible.
    pub fn adopt(&self, sandbox: &SandboxKey, network: &NetworkConfig) {
        let held = self.held.lock().remove(sandbox).unwrap_or_default();
        self.complete(sandbox, targets(network), held);
    }

    /// Returns when the sockets of the sandbox are closed.
    pub async fn release(&self, sandbox: &SandboxKey) {
        let held = self.held.lock().remove(sandbox);
        close(held.unwrap_or_default()).await;
    }

    pub async fn release_all(&self, owner: Owner) {
        let all = Vec::from_iter(self.held.lock().extract_if(.., |key, _| owner.has(key.as_str())));
        for (_, held) in all {
            close(held).await;
        }
    }

    async fn bind(&self, port: PortForward, target: SocketAddr) -> Result<JoinSet<()>, Error> {
        if self.kernel.is_published_for_tasks(port) {
            return Err(Error::PortInUse { port, holder: "a service of the swarm".to_owned() });
        }
        let socket = self.kernel.bind_port(port).await.map_err(|error| match error {
            netdriver::Error::PortTaken { port, holder } => Error::PortInUse { port, holder },
            error => Error::Kernel(with_causes(&error)),
        })?;
        let mut relay = JoinSet::new();
        relay.spawn(socket.relay(target));
        Ok(relay)
    }

    fn complete(&self, sandbox: &SandboxKey, wanted: BTreeMap<PortForward, SocketAddr>, mut held: Held) {
        for (port, target) in wanted {
            held.entry(port).or_insert_with(|| {
                let mut relay = JoinSet::new();
                relay.spawn(bind_and_relay(self.kernel.clone(), port, target));
                (target, relay)
            });
        }
        if !held.is_empty() {
            self.held.lock().insert(sandbox.clone(), held);
        }
    }
}

async fn bind_and_relay(kernel: Arc<dyn Kernel>, port: PortForward, target: SocketAddr) {
    let mut pauses = RETRY.build();
    loop {
        match kernel.bind_port(port).await {
            Ok(socket) => return socket.relay(target).await,
            Err(error) => tracing::warn!(%error, "cannot hold the published port of a container yet"),
        }
        backoff::sleep(&mut pauses).await;
    }
}

async fn close(held: Held) {
    for (_, mut relay) in held.into_values() {
        relay.shutdown().await;
    }
}

fn targets(network: &NetworkConfig) -> BTreeMap<PortForward, SocketAddr> {
    let attachments = network.local_attachments();
    attachments.flat_map(|of| of.ports.iter().filter_map(|port| Some((*port, of.target(port)?)))).collect()
}
