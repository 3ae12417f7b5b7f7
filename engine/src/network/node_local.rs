//! The way from the sandboxes of tasks to the node-local drivers, which `local` has. See `docs/guides/local-networks.md`.

use std::sync::Arc;

use netdriver::SandboxKey;

use super::Error;
use crate::network_config::{Attachment, LocalAttachment};

/// The `attachments` are all of a task, in the order of its interfaces. Those to overlays are passed over.
#[compile_once::async_trait]
pub(crate) trait NodeLocalDrivers: Send + Sync {
    /// Creates the endpoints of a task, and returns its interfaces. After an error or a cancellation, the caller has to disconnect it.
    async fn connect_task(
        self: Arc<Self>,
        task: &SandboxKey,
        attachments: &[Attachment],
    ) -> Result<Vec<LocalAttachment>, Error>;

    /// Returns the interfaces that an earlier process has given to a task.
    fn adopt_task(&self, task: &SandboxKey, attachments: &[Attachment]) -> Vec<LocalAttachment>;

    /// Removes the endpoints of tasks that were neither adopted nor connected.
    fn finish_task_adoption(self: Arc<Self>);

    /// Call this when the task's sandbox is removed.
    async fn disconnect_task(self: Arc<Self>, task: &SandboxKey);

    async fn disconnect_all_tasks(self: Arc<Self>);
}
