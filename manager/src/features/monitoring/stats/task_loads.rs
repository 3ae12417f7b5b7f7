//! The latest CPU and memory use of the tasks that share a node with others of their service.

use proto::model::{NodeId, TaskId};
use proto::stats::{Resources, ServiceReport};
use raft_store::Tables;

pub(super) struct TaskLoads(Box<[(TaskId, Resources)]>);

impl TaskLoads {
    /// Keeps only plausible figures of the node's own tasks.
    pub fn new(tables: &Tables, node: &NodeId, services: &[ServiceReport]) -> Self {
        let reported = services.iter().flat_map(|service| &service.task_loads);
        let accepted = reported.filter_map(|(id, load)| {
            let task = tables.task(&id.as_str().into()).filter(|task| task.node.as_ref() == Some(node))?;
            let is_plausible = [load.cpus, load.memory_bytes].iter().all(|it| (0.0..f32::MAX).contains(it));
            is_plausible.then(|| (task.id.clone(), *load))
        });
        Self(accepted.collect())
    }

    pub fn get(&self, task: &TaskId) -> Option<Resources> {
        self.0.iter().find(|(id, _)| id == task).map(|(_, load)| *load)
    }
}
