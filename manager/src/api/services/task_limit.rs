//! Refuses more tasks than the managers have memory for.
//!
//! Every manager keeps all tasks in memory, each with its spec. The tasks that all services ask for may take half of the
//! memory of the smallest manager. An order that needs no more than before is always accepted, so a swarm that is above
//! the limit can be scaled down.

use prost::Message as _;
use proto::model::{Mode, Service, ServiceSpec};
use proto::{units, wire};
use raft_store::Tables;

use crate::error::Error;

/// The memory of a task without its spec: the object, its entries in the indexes, and its part of a snapshot.
const TASK_BYTES: u64 = 4 << 10;

/// A slot has its live task, and by default five that have ended.
const TASKS_PER_SLOT: u64 = 6;

/// `current` is the service before an update.
pub(super) fn check(tables: &Tables, spec: &ServiceSpec, current: Option<&Service>) -> Result<(), Error> {
    let needed = |spec: &ServiceSpec| slots(tables, spec).1.max(1).saturating_mul(slot_bytes(spec));
    if current.is_some_and(|current| needed(spec) <= needed(&current.spec)) {
        return Ok(());
    }
    let memories =
        tables.managers().filter_map(|node| Some((node.description.as_ref()?.memory_bytes, node.name())));
    let Some((memory, manager)) = memories.filter(|(bytes, _)| *bytes > 0).min() else { return Ok(()) };
    let others = tables.services().filter(|other| current.is_none_or(|current| current.id != other.id));
    let free = others.fold(memory / 2, |free, other| free.saturating_sub(needed(&other.spec)));
    if needed(spec) <= free {
        return Ok(());
    }
    let (field, slots) = slots(tables, spec);
    let remedy = format!(
        "the managers have memory for at most {} tasks of this service, since manager {manager} has {}: ask for fewer, \
         scale other services down, or give the managers more memory",
        free / slot_bytes(spec),
        units::bytes(memory),
    );
    Err(Error::invalid(format!("spec.mode.{field}"), slots, remedy))
}

/// The number of slots, and the field that sets it. A job keeps the tasks that have completed.
fn slots(tables: &Tables, spec: &ServiceSpec) -> (&'static str, u64) {
    match spec.mode {
        Mode::Replicated { replicas } => ("replicated.replicas", replicas),
        Mode::ReplicatedJob { completions, .. } => ("replicated_job.total_completions", completions),
        Mode::Global => ("global", tables.nodes().len() as u64),
        Mode::GlobalJob => ("global_job", tables.nodes().len() as u64),
    }
}

/// A task has a copy of the spec and of the service's labels and ports, decoded and in the log.
fn slot_bytes(spec: &ServiceSpec) -> u64 {
    TASKS_PER_SLOT * (TASK_BYTES + 2 * wire::ServiceSpec::from(spec).encoded_len() as u64)
}
