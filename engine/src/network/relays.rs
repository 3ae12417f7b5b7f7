//! Runs the relay between the address families for each task with published ports.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::model::TaskId;
use tokio::task::JoinSet;

use crate::kernel::Kernel;
use crate::task_network::{TaskNetwork, sandbox_key};

#[derive(Clone)]
pub(super) struct Relays {
    kernel: Arc<dyn Kernel>,
    running: Arc<Mutex<BTreeMap<TaskId, JoinSet<()>>>>,
}

impl Relays {
    pub fn new(kernel: Arc<dyn Kernel>) -> Self {
        Self { kernel, running: Arc::default() }
    }

    /// Starts the relay of a task whose sandbox exists, unless it runs or the task has no published port.
    pub fn start(&self, task: &TaskId, network: &TaskNetwork) {
        if network.ingress.is_none() && network.host_ports.is_empty() {
            return;
        }
        let (kernel, sandbox) = (self.kernel.clone(), sandbox_key(task));
        self.running.lock().entry(task.clone()).or_insert_with(|| {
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
    pub async fn stop(&self, task: &TaskId) {
        let relay = self.running.lock().remove(task);
        if let Some(mut relay) = relay {
            relay.shutdown().await;
        }
    }

    pub async fn stop_all(&self) {
        let relays = std::mem::take(&mut *self.running.lock());
        for mut relay in relays.into_values() {
            relay.shutdown().await;
        }
    }
}
