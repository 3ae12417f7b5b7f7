//! The queues of the allocator and the scheduler, which spare them reading the tasks that already run.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{ServiceId, Task, TaskState};

use super::by_service::ServiceTasks;

#[derive(Clone, Default, PartialEq)]
pub struct WaitingTasks {
    /// The tasks that wait for addresses.
    new: ServiceTasks,
    /// The tasks that wait for a node.
    pending: ServiceTasks,
}

impl WaitingTasks {
    /// Tasks in `state` that were not told to stop. `New` tasks wait for addresses, and `Pending` ones for a node. Other
    /// states have none.
    pub fn in_state(&self, state: TaskState) -> impl Iterator<Item = &Arc<Task>> {
        self.queue(state).into_iter().flat_map(ServiceTasks::tasks)
    }

    /// The [waiting tasks](Self::in_state) of one service.
    pub fn by_service(
        &self,
        service: &ServiceId,
        state: TaskState,
    ) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let tasks = self.queue(state).and_then(|waiting| waiting.get(service));
        tasks.into_iter().flat_map(OrdMap::values).map(|task| &task.0)
    }

    /// The number of the service's tasks that wait for addresses or for a node.
    pub fn count(&self, service: &ServiceId) -> usize {
        [&self.new, &self.pending].iter().filter_map(|waiting| waiting.get(service)).map(OrdMap::len).sum()
    }

    fn queue(&self, state: TaskState) -> Option<&ServiceTasks> {
        match state {
            TaskState::New => Some(&self.new),
            TaskState::Pending => Some(&self.pending),
            _ => None,
        }
    }

    pub(super) fn replace(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        for (waiting, state) in [(&mut self.new, TaskState::New), (&mut self.pending, TaskState::Pending)] {
            let waits = |task: &&Arc<Task>| task.status.state == state && task.desired <= TaskState::Running;
            waiting.replace(before.filter(waits), after.filter(waits));
        }
    }
}
