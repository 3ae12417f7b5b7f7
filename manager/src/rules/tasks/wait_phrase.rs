//! Words what a task waits for, for services and jobs alike. Each phrase completes "waits …".

use std::time::SystemTime;

use proto::model::{NodeState, Task};
use raft_store::Tables;

pub(crate) fn for_restart(at: SystemTime, now: SystemTime) -> Option<String> {
    let seconds = at.duration_since(now).ok()?.as_millis().div_ceil(1000);
    Some(format!("for its restart in {seconds} s"))
}

pub(crate) fn for_stop(view: &Tables, stopping: &Task) -> Option<String> {
    let node = view.node(stopping.node.as_ref()?)?.hostname();
    for_node(view, stopping).or_else(|| Some(format!("for the previous task to stop on {node}")))
}

pub(crate) fn for_node(view: &Tables, task: &Task) -> Option<String> {
    let node = view.node(task.node.as_ref()?).filter(|node| node.status.state == NodeState::Disconnected)?;
    let may_be_locked =
        node.manager.is_some() && view.cluster().is_some_and(|cluster| cluster.spec.auto_lock_managers);
    let remedy = if may_be_locked { "start or unlock it" } else { "start it" };
    Some(format!("for swarmd on {}, which does not answer: {remedy}", node.hostname()))
}
