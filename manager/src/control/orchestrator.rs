//! Decides which tasks a service has, and their desired states.
//!
//! One plan covers all of a service, so that scaling, restarts and updates never disagree about a slot.
//!
//! - `replicated` chooses the slots to add or give up, and `stopped` empties a service that was stopped.
//! - `update` orders the replacement of outdated tasks, and `handover` picks the moment when each one stops.
//! - `rollback` takes a failed update back.
//! - `rebalance` moves tasks to other nodes, and `eviction` paces those that `slot::may_keep` sends off a drained node.
//! - `job` plans the services that run to an end.
//!
//! The rules in [`crate::rules::tasks`] say when a slot's next task may start. Addresses are left to the allocator,
//! nodes to the scheduler, and ended tasks to the reaper.
//!
//! A desired state is only ever raised. Nothing is kept but the objects themselves: delays and counts are derived
//! from the tasks of a slot, so a new leader continues where the old one stopped.

mod action;
mod eviction;
mod handover;
mod incremental;
mod job;
mod large_update;
mod plan;
mod rebalance;
mod replicated;
mod rollback;
mod service_plan;
mod slot_index;
mod stopped;
mod task_id;
mod update;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use proto::model::{Node, NodeState, ServiceId, Task, TaskState};
use raft_store::{Change, Object, Tables, Transaction};

pub use self::action::Action;
pub use self::incremental::IncrementalOrchestrator;
pub use self::rollback::Cause;
use self::service_plan::ServicePlan;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::placement::filter::waits_for_path;
use crate::rules::tasks::slot;

/// Reads all slots of each service that it plans. The leader runs an [`IncrementalOrchestrator`] instead.
pub struct Orchestrator;

/// The part in which the two orchestrators differ.
trait ServicePlanner: Send + Sync + 'static {
    /// `now` is ahead of the wall clock by `lead`.
    fn plan_service(&self, view: &Tables, id: &ServiceId, now: SystemTime, lead: Duration) -> ServicePlan;

    fn forget_removed_services(&self, _: &Tables) {}
}

impl ServicePlanner for Orchestrator {
    fn plan_service(&self, view: &Tables, id: &ServiceId, now: SystemTime, lead: Duration) -> ServicePlan {
        plan::service(view, id, now, lead)
    }
}

impl<P: ServicePlanner> Reconciler for P {
    const NAME: &'static str = "orchestrator";
    type Item = ServiceId;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<ServiceId> {
        let mut services = match change.object() {
            Object::Service(service) if service_matters(change) => vec![service.id.clone()],
            Object::Task(task) if task_matters(change) || is_stale_assignment(change, view) => {
                vec![task.service.clone()]
            }
            Object::Node(node) if node_matters(change) => services_on(node, view),
            _ => Vec::new(),
        };
        services.extend(affected_dependents(change, view));
        services.extend(stopped::affected(change, view));
        services
    }

    fn plan(&self, view: &Tables, items: &WorkItems<ServiceId>, now: SystemTime) -> Plan<ServiceId, Action> {
        self.plan_with_lead(view, items, now, Duration::ZERO)
    }

    fn plan_with_lead(
        &self,
        view: &Tables,
        items: &WorkItems<ServiceId>,
        now: SystemTime,
        lead: Duration,
    ) -> Plan<ServiceId, Action> {
        let services: BTreeSet<&ServiceId> = match items {
            WorkItems::All => {
                self.forget_removed_services(view);
                // Services that were removed may have left tasks behind.
                view.services().iter().map(|service| &service.id).chain(view.tasks().service_ids()).collect()
            }
            WorkItems::Only(services) => services.iter().collect(),
        };

        let mut plan = Plan::default();
        for service in services {
            let of_service = self.plan_service(view, service, now, lead);
            plan.actions.extend(of_service.actions);
            plan.wake_ups.extend(of_service.wake_up.map(|at| (at, service.clone())));
        }
        plan
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        action::apply(action, now, tx);
    }
}

fn service_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_service) else { return true };
    before.spec_version != after.spec_version
        || before.update_status != after.update_status
        || before.job_status != after.job_status
        || before.rebalance_status != after.rebalance_status
        || before.stopped_at != after.stopped_at
        || before.one_off != after.one_off
}

/// The states on the way to `Running` change no decision, except `Ready` for a task that is held there. That
/// a task has to wait does, but most changes of the reason do not.
fn task_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_task) else { return true };
    let is_held = after.job_iteration > 0 || after.desired == TaskState::Ready;
    let first_state = if is_held { TaskState::Ready } else { TaskState::Running };
    before.desired != after.desired
        || (after.desired == TaskState::Ready
            && after.job_iteration == 0
            && !before.is_placed()
            && after.is_placed())
        || (before.status.state != after.status.state && after.status.state >= first_state)
        || (before.status.err != after.status.err
            && (before.status.err.is_empty() || waits_for_path(after) || slot::is_refused_move(after)))
}

/// The scheduler may commit an assignment just after the node has failed or was drained. The node's own change came too early
/// to concern the task's service.
fn is_stale_assignment(change: &Change, view: &Tables) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_task) else { return false };
    !before.is_placed() && after.is_placed() && !slot::is_viable(view, after)
}

/// A new session changes only the message of the status.
fn node_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_node) else { return true };
    before.status.state != after.status.state
        || before.status.addr != after.status.addr
        || before.status.rebooted_at != after.status.rebooted_at
        || before.spec != after.spec
        || before.role != after.role
        || before.description != after.description
}

/// The services with a task on the node, and those that may want one there.
fn services_on(node: &Node, view: &Tables) -> Vec<ServiceId> {
    let with_task = view.tasks().by_node(&node.id).map(|task| &task.service);
    let services: BTreeSet<&ServiceId> = view.services().following_nodes().chain(with_task).collect();
    services.into_iter().cloned().collect()
}

/// The services whose dependencies the change may meet, or whose tasks it may leave without a network namespace.
fn affected_dependents(change: &Change, view: &Tables) -> Vec<ServiceId> {
    if !view.services().has_dependents() {
        return Vec::new();
    }
    let progress = |task: &Task| (task.desired, task.status.state, task.has_process());
    let names = match (change.object(), versions(change, Object::as_task)) {
        (_, (Some(before), Some(after))) if progress(before) == progress(after) => Vec::new(),
        (Object::Task(task), _) => vec![task.service_annotations.name.as_str()],
        (Object::Service(service), _) => vec![service.name()],
        (Object::Node(node), _) if node.status.state == NodeState::Ready => {
            view.tasks().by_node(&node.id).map(|task| task.service_annotations.name.as_str()).collect()
        }
        _ => Vec::new(),
    };
    names.into_iter().flat_map(|name| view.services().dependents(name)).cloned().collect()
}
