//! Plans a service that the user has stopped: its tasks end, and it gets no others.
//!
//! The tasks stay in their slots as history, so their output can be read and a start fills the same slots. As in Compose,
//! a service stops after those that depend on it.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::model::{Service, ServiceId, TaskState};
use raft_store::{Change, Tables};

use super::job;
use super::service_plan::ServicePlan;
use crate::rules::tasks::restart;
use crate::rules::tasks::slot::may_still_run;

pub(super) fn plan(view: &Tables, service: &Service, now: SystemTime) -> ServicePlan {
    let mut plan = ServicePlan::default();
    let deadline = dependents_deadline(view, service).filter(|at| *at > now);
    deadline.into_iter().for_each(|at| plan.wake_up_at(at));

    for task in view.tasks().by_service(&service.id).filter(|task| task.desired <= TaskState::Running) {
        let serves_dependents = deadline.is_some() && task.has_process();
        if !serves_dependents {
            job::end(task, &mut plan);
        }
    }
    plan
}

/// The stopped services that may have waited for the end of this task.
pub(super) fn affected(change: &Change, view: &Tables) -> Vec<ServiceId> {
    let ended = change.object().as_task().filter(|task| task.status.state.is_terminal());
    let Some(dependent) = ended.and_then(|task| view.service(&task.service)) else { return Vec::new() };

    let names = dependent.spec.dependencies.iter().map(|dependency| &dependency.service);
    let needed =
        names.chain(dependent.spec.task.namespace_owner()).filter_map(|name| view.services().by_name(name));
    needed.filter(|service| service.is_stopped()).map(|service| service.id.clone()).collect()
}

/// The time until which the service waits for the tasks of its stopped dependents. `None` if these have ended.
///
/// A dependent begins to stop only after its own dependents. So the limit leaves each of them its time in turn, and does not
/// shrink while they end.
fn dependents_deadline(view: &Tables, service: &Service) -> Option<SystemTime> {
    let mut direct = stopped_dependents(view, service).flat_map(|it| view.tasks().by_service(&it.id));
    direct.find(|task| may_still_run(view, task))?;

    let mut seen = BTreeSet::from([&service.id]);
    let mut unread = vec![service];
    let mut deadline = service.stopped_at?;
    while let Some(needed) = unread.pop() {
        for dependent in stopped_dependents(view, needed).filter(|it| seen.insert(&it.id)) {
            let tasks = view.tasks().by_service(&dependent.id);
            deadline += tasks.map(|task| restart::time_to_stop(task)).max().unwrap_or_default();
            unread.push(dependent);
        }
    }
    Some(deadline)
}

fn stopped_dependents<'a>(view: &'a Tables, service: &'a Service) -> impl Iterator<Item = &'a Service> {
    let dependents = view.services().dependents(service.name()).filter_map(|id| view.service(id));
    dependents.map(|dependent| &**dependent).filter(|dependent| dependent.is_stopped())
}
