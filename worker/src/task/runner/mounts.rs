//! The parts of a runner that tell the managers which mounts of its task hold data.

use std::convert::Infallible;

use proto::model::template::Context;

use super::Runner;
use crate::task::step::Container;

impl Runner {
    /// The task must have a container.
    pub(super) async fn observe_mounts(&mut self) {
        let Some(disk) = &self.context.disk else { return };
        let task = &self.assigned.task;
        let node = &self.context.node;
        let context = Context { task, node: &node.node_id, description: &node.description };
        let Ok(mounts) = context.expand_container(&task.spec.container).map(|spec| spec.mounts) else {
            return;
        };

        let has_ended = matches!(self.progress.container, Container::Exited(_));
        self.mounted = Box::pin(disk.mounted_data(task, &mounts, has_ended)).await;
    }

    /// Reports the first write to each blank mount at once, so that the task waits if its node fails after that.
    pub(super) async fn report_writes(&self) -> Infallible {
        let Some(disk) = &self.context.disk else { return std::future::pending().await };
        loop {
            disk.until_written(&self.mounted).await;
            self.context.statuses.report_mounts(self.id(), self.mounted.facts());
        }
    }

    pub(super) async fn remove_blank_volumes(&self) {
        if let Some(disk) = self.context.disk.as_ref().filter(|_| !self.mounted.kept.is_empty()) {
            Box::pin(disk.remove_blank_volumes(&self.assigned.task)).await;
        }
    }
}
