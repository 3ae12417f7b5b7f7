//! Runs the relay between the address families for each task with published ports.

use std::collections::BTreeMap;
use std::sync::Arc;

use netdriver::SandboxKey;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::kernel::Kernel;
use crate::network_config::NetworkConfig;
use crate::owner::Owner;

#[derive(Clone)]
pub(super) struct Relays {
    kernel: Arc<dyn Kernel>,
    running: Arc<Mutex<BTreeMap<SandboxKey, JoinSet<()>>>>,
}

impl Relays {
    pub fn new(kernel: Arc<dyn Kernel>) -> Self {
        Self { kernel, running: Arc::default() }
    }

    /// Starts the relay of a task whose sandbox exists, unless it runs or the task has no published port.
    pub fn start(&self, sandbox: &SandboxKey, network: &NetworkConfig) {
        if network.ingress.is_none() && network.host_ports.is_empty() {
            return;
        }
        let (kernel, sandbox) = (self.kernel.clone(), sandbox.clone());
        self.running.lock().entry(sandbox.clone()).or_insert_with(|| {
            let mut relay = JoinSet::new();
            relay.spawn(async move {
                if let Err(error) = kernel.relay(&sandbox).await {
                    tracing::warn!(task = %sandbox, %error, "the task's ports are reached only in the address families that it listens on");
                }
            });
            relay
        });
    }

    /// Returns when the sockets of the task's relay are closed.
    pub async fn stop(&self, sandbox: &SandboxKey) {
        let relay = self.running.lock().remove(sandbox);
        if let Some(mut relay) = relay {
            relay.shutdown().await;
        }
    }

    pub async fn stop_all(&self, owner: Owner) {
        let relays = Vec::from_iter(self.running.lock().extract_if(.., |key, _| owner.has(key.as_str())));
        for (_, mut relay) in relays {
            relay.shutdown().await;
        }
    }
}
