//! Waits until the tasks of a group run again after a switch. Other replicas of their services do not count.

use std::time::{Duration, SystemTime};

use proto::model::{ServiceId, Slot, Task, TaskState, VolumeOperation};
use raft_store::{Store, Tables, View};
use tokio::time::timeout;

use super::failure::Failure;
use crate::features::copies::state::group;
use crate::infra::store_wait::until_found;
use crate::rules::tasks::restart;
use crate::rules::tasks::slot::{SlotTasks, cause, is_alive};
use crate::rules::volumes::affinity;

const START_TIMEOUT: Duration = Duration::from_mins(15);

/// An application may well fail once or twice while its database starts.
const MAX_FAILED_TASKS: usize = 3;

/// The worst comes last. The texts name the service and the cause.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Startup {
    Complete,
    Pending(String),
    Failed(String),
}

/// `operation` is as its switch has left it.
pub(crate) async fn wait(store: &Store, operation: &VolumeOperation) -> Result<(), Failure> {
    // The tasks may need other lost volumes too, so a recovery waits for them itself.
    if store.view().cluster().is_some_and(|cluster| cluster.recovery.is_some()) {
        return Ok(());
    }

    let group = operation.volumes.iter().find_map(|name| group::of_volume(&store.view(), name).ok());
    let slots = group.map(|group| group.slots).unwrap_or_default();
    let judge = |view: &View| {
        let verdicts =
            slots.iter().map(|(service, slot)| of_slot(view, service, *slot, operation.meta.updated_at));
        verdicts.max().unwrap_or(Startup::Complete)
    };

    let decided =
        until_found(store, |view| Some(judge(view)).filter(|it| !matches!(it, Startup::Pending(_))));
    match timeout(START_TIMEOUT, decided).await.unwrap_or_else(|_| judge(&store.view())) {
        Startup::Complete => Ok(()),
        Startup::Pending(reason) | Startup::Failed(reason) => Err(Failure::Permanent(format!(
            "the new copy is current, but {reason}; \"swarmctl volume revert\" returns to the previous data"
        ))),
    }
}

fn of_slot(view: &Tables, service: &ServiceId, slot: Slot, since: SystemTime) -> Startup {
    let Some(service) = view.service(service) else { return Startup::Complete };
    let tasks = SlotTasks::read(view, service, slot);
    let is_expected =
        !service.is_stopped() && !service.spec.mode.is_job() && affinity::has_slot(&service.spec, slot);
    let Some(last) = tasks.not_removed().next_back().filter(|_| is_expected) else {
        return Startup::Complete;
    };
    if tasks.live().any(is_alive) {
        return Startup::Complete;
    }

    let has_failed = |task: &&Task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected) && task.status.since() >= since
    };
    let failed = Vec::from_iter(tasks.not_removed().filter(has_failed));
    let is_restarted = restart::is_allowed(&tasks, &service.spec.task.restart);
    let reason = |task| format!("service {} does not run ({})", service.name(), cause(task));

    match failed.last() {
        Some(task) if !is_restarted || failed.len() >= MAX_FAILED_TASKS => Startup::Failed(reason(task)),
        Some(task) => Startup::Pending(reason(task)),
        None if is_restarted => Startup::Pending(reason(last)),
        None => Startup::Complete,
    }
}
