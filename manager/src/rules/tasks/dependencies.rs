//! Decides whether the dependencies of a service are met, so that its tasks may start. Tasks that run are never stopped.
//!
//! After a power cut the store still shows the old tasks as running. So a task does not count if its node has rebooted since
//! its last report. And after a reboot of a manager or of one of the service's own nodes, older reports count again only when the
//! leader has had the time to find out which nodes are down.

use std::time::SystemTime;

use proto::model::{Condition, Dependency, JobState, NodeState, Service, ServiceId, Task, TaskState};
use raft_store::Tables;

use crate::rules::heartbeat;

/// The leader notices a silent node within this many heartbeat periods.
const PERIODS_OF_DOUBT: u32 = 4;

pub(crate) struct Unmet {
    /// It completes "waits …".
    pub phrase: String,
    /// The time at which the dependency may be met although nothing has changed.
    pub until: Option<SystemTime>,
}

/// Returns the first dependency that is not met.
pub(crate) fn unmet(view: &Tables, service: &Service, now: SystemTime) -> Option<Unmet> {
    if service.spec.dependencies.is_empty() {
        return None;
    }
    let doubt = heartbeat::period(view) * PERIODS_OF_DOUBT;
    let reboot = last_reboot(view, service).filter(|at| now < *at + doubt);
    let dependency = service.spec.dependencies.iter().find(|dependency| !is_met(view, dependency, reboot))?;
    let goal = match dependency.condition {
        _ if view.services().by_name(&dependency.service).is_none() => "be created",
        Condition::Started => "start",
        Condition::Healthy => "be healthy",
        Condition::Completed => "complete",
    };
    Some(Unmet {
        phrase: format!("for {} to {goal}", dependency.service),
        until: reboot.map(|at| at + doubt),
    })
}

/// The dependencies that must be healthy, and that the service's tasks reach through an overlay network.
pub(crate) fn to_reach(view: &Tables, service: &Service) -> Vec<ServiceId> {
    let is_overlay = |network| view.networks().get(network).is_some_and(|it| !it.spec.is_node_local());
    let shares_overlay = |other: &Service| {
        let mut own = service.spec.task.networks.iter().map(|config| &config.network);
        own.any(|network| {
            is_overlay(network) && other.spec.task.networks.iter().any(|it| it.network == *network)
        })
    };
    let healthy = service.spec.dependencies.iter().filter(|it| it.condition == Condition::Healthy);
    let others = healthy.filter_map(|dependency| view.services().by_name(&dependency.service));
    let has_tasks = |other: &Service| !other.spec.mode.is_job() && !is_switched_off(other);
    others.filter(|other| has_tasks(other) && shares_overlay(other)).map(|other| other.id.clone()).collect()
}

fn last_reboot(view: &Tables, service: &Service) -> Option<SystemTime> {
    let own = view.tasks().by_service(&service.id).filter_map(|task| view.node(task.node.as_ref()?));
    view.nodes().managers().chain(own).filter_map(|node| node.status.rebooted_at).max()
}

/// Reports from before `reboot` do not count.
fn is_met(view: &Tables, dependency: &Dependency, reboot: Option<SystemTime>) -> bool {
    let Some(service) = view.services().by_name(&dependency.service) else { return dependency.is_optional };
    let tasks = || view.tasks().by_service(&service.id);
    let is_met = match (dependency.condition, &service.job_status) {
        _ if is_switched_off(service) => true,
        (_, Some(job)) if job.has_completed || job.state == JobState::Complete => true,
        (Condition::Completed, Some(_)) => false,
        (Condition::Completed, None) => has_ended_well(view, service),
        (Condition::Healthy, _) => {
            tasks().any(|task| task.status.state == TaskState::Running && is_up(view, task, reboot))
        }
        (Condition::Started, _) => {
            tasks().any(|task| is_up(view, task, reboot)) || has_ended_well(view, service)
        }
    };
    let has_failed =
        || tasks().any(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    is_met || (dependency.is_optional && has_failed())
}

/// As in Compose, nobody waits for a service that is stopped or has no replicas. The work of a job must be done, however.
fn is_switched_off(service: &Service) -> bool {
    service.spec.mode.replicas() == Some(0) || (service.is_stopped() && !service.spec.mode.is_job())
}

fn is_up(view: &Tables, task: &Task, reboot: Option<SystemTime>) -> bool {
    let Some(node) = task.node.as_ref().and_then(|node| view.node(node)) else { return false };
    task.desired == TaskState::Running
        && task.has_process()
        && node.status.state == NodeState::Ready
        && reboot.max(node.status.rebooted_at).is_none_or(|at| task.status.since() >= at)
}

/// Returns whether the service's newest task has exited with 0, and no other one follows.
fn has_ended_well(view: &Tables, service: &Service) -> bool {
    let newest = view.tasks().by_service(&service.id).max_by_key(|task| task.meta.created_at);
    newest.is_some_and(|task| task.status.state == TaskState::Complete)
}
