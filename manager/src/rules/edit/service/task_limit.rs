//! Refuses more tasks than the managers have memory for.
//!
//! Every manager keeps all tasks in memory, each with its spec. The tasks that all services ask for may take half of the
//! memory of the smallest manager. An order that needs no more than before is always accepted, so a swarm that is above
//! the limit can be scaled down.

use proto::model::{Mode, Service, ServiceSpec};
use proto::units;
use raft_store::{Tables, TaskMemory};

use crate::error::Error;

/// `current` is the service before an update.
pub(super) fn check(tables: &Tables, spec: &ServiceSpec, current: Option<&Service>) -> Result<(), Error> {
    let nodes = tables.nodes().len();
    let needed = TaskMemory::of(spec).bytes(nodes);
    let before = current.map_or(0, |current| TaskMemory::of(&current.spec).bytes(nodes));
    if needed <= before {
        return Ok(());
    }
    let memories = tables
        .nodes()
        .managers()
        .filter_map(|node| Some((node.description.as_ref()?.memory_bytes, node.name())));
    let Some((memory, manager)) = memories.filter(|(bytes, _)| *bytes > 0).min() else { return Ok(()) };
    let others = tables.services().task_memory().bytes(nodes) - before;
    let free = u128::from(memory / 2 / tasks_per_slot(tables)).saturating_sub(others);
    if needed <= free {
        return Ok(());
    }
    let (field, slots) = slots(tables, spec);
    let remedy = format!(
        "the managers have memory for at most {} tasks of this service, since manager {manager} has {}: ask for fewer, \
         scale other services down, or give the managers more memory",
        free / u128::from(TaskMemory::task_bytes(spec)),
        units::bytes(memory),
    );
    Err(Error::invalid(format!("spec.mode.{field}"), slots, remedy))
}

/// A slot has its live task and its history. Even without a history, an update needs room for a second task. Few slots fill
/// a history that is longer than the default of five.
fn tasks_per_slot(tables: &Tables) -> u64 {
    let history = tables.cluster().map(|cluster| cluster.spec.orchestration.task_history_retention_limit);
    1 + history.unwrap_or(u64::MAX).clamp(1, 5)
}

/// The number of slots, and the field that sets it.
fn slots(tables: &Tables, spec: &ServiceSpec) -> (&'static str, u64) {
    match spec.mode {
        Mode::Replicated { replicas } => {
            ("replicated.replicas", spec.autoscale.as_ref().map_or(replicas, |it| it.replicas.max))
        }
        Mode::ReplicatedJob { completions, .. } => ("replicated_job.total_completions", completions),
        Mode::Global => ("global", tables.nodes().len() as u64),
        Mode::GlobalJob => ("global_job", tables.nodes().len() as u64),
    }
}
