//! Decides which tasks a service has, and their desired states.
//!
//! One plan covers all of a service, so that scaling, restarts and updates never disagree about a slot. `replicated`
//! and `global` decide which slots a service has, `restart` when a task that has ended is followed by another one, and
//! `update` in which order tasks of an earlier spec are replaced. The `reaper`, a separate loop, removes tasks that
//! have ended. Addresses and nodes are left to the allocator and the scheduler.
//!
//! A desired state is only ever raised. Nothing is kept but the objects themselves: delays and counts are derived
//! from the tasks of a slot, so a new leader continues where the old one stopped.

mod global;
mod plan;
mod reaper;
mod replicated;
mod restart;
mod slot;
mod update;
mod wait_reason;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{
    Annotations, Meta, Mode, Node, Service, ServiceId, Slot, Task, TaskId, TaskState, TaskStatus,
    UpdateStatus,
};
use raft_store::{Change, Object, Tables, Transaction};

pub use self::reaper::Reaper;
pub use self::slot::SlotId;
pub use self::wait_reason::wait_reasons;
use crate::reconcile::{Plan, Reconciler, WorkItems, versions};

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Creates a task of the service's spec. `desired` is `Ready` if it has to wait for another task, or for a delay.
    CreateTask {
        service: ServiceId,
        spec_version: u64,
        slot: SlotId,
        desired: TaskState,
    },
    RaiseDesiredState {
        task: TaskId,
        desired: TaskState,
    },
    /// Puts a note before the error of a task that has ended.
    AddToError {
        task: TaskId,
        note: String,
    },
    SetUpdateStatus {
        service: ServiceId,
        spec_version: u64,
        status: UpdateStatus,
    },
}

pub struct Orchestrator;

impl Reconciler for Orchestrator {
    const NAME: &'static str = "orchestrator";
    type Item = ServiceId;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<ServiceId> {
        match change.object() {
            Object::Service(service) if service_matters(change) => vec![service.id.clone()],
            Object::Task(task) if task_matters(change) => vec![task.service.clone()],
            Object::Node(node) if node_matters(change) => services_on(node, view),
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<ServiceId>, now: SystemTime) -> Plan<ServiceId, Action> {
        let services: BTreeSet<&ServiceId> = match items {
            WorkItems::All => {
                // Services that were removed may have left tasks behind.
                let of_tasks = view.tasks().map(|task| &task.service);
                view.services().map(|service| &service.id).chain(of_tasks).collect()
            }
            WorkItems::Only(services) => services.iter().collect(),
        };
        let mut plan = Plan::default();
        for service in services {
            let of_service = plan::service(view, service, now);
            plan.actions.extend(of_service.actions);
            plan.wake_ups.extend(of_service.wake_up.map(|at| (at, service.clone())));
        }
        plan
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::CreateTask { service, spec_version, slot, desired } => {
                let Some(service) = tx.service(service).filter(|s| s.spec_version == *spec_version).cloned()
                else {
                    return;
                };
                if may_create(tx, &service, slot) {
                    let task = new_task(tx, &service, slot, *desired, now);
                    tx.create(task);
                }
            }
            Action::RaiseDesiredState { task, desired } => {
                let Some(mut task) =
                    tx.task(task).filter(|task| task.desired < *desired).map(|t| Task::clone(t))
                else {
                    return;
                };
                task.desired = *desired;
                tx.update(task);
            }
            Action::AddToError { task, note } => {
                let is_noted = |task: &Task| task.status.err.starts_with(note);
                let Some(mut task) = tx.task(task).filter(|task| !is_noted(task)).map(|t| Task::clone(t))
                else {
                    return;
                };
                let separator = if task.status.err.is_empty() { "" } else { ": " };
                task.status.err = format!("{note}{separator}{}", task.status.err);
                tx.update(task);
            }
            Action::SetUpdateStatus { service, spec_version, status } => {
                let has_version = |service: &&Arc<Service>| service.spec_version == *spec_version;
                let Some(mut service) = tx.service(service).filter(has_version).map(|s| Service::clone(s))
                else {
                    return;
                };
                service.update_status = Some(status.clone());
                tx.update(service);
            }
        }
    }
}

/// Returns how many tasks the service should have now.
pub fn desired_tasks(view: &Tables, service: &Service) -> u64 {
    match service.spec.mode {
        Mode::Replicated { replicas } | Mode::ReplicatedJob { completions: replicas, .. } => replicas,
        Mode::Global | Mode::GlobalJob => global::desired_tasks(view, service) as u64,
    }
}

/// Returns whether the slot still lacks a task of this spec, and its node has not been removed meanwhile.
fn may_create(tables: &Tables, service: &Service, slot: &SlotId) -> bool {
    let fills_slot = |task: &Arc<Task>| {
        task.service == service.id
            && task.spec_version == service.spec_version
            && task.desired <= TaskState::Running
            && !task.status.state.is_terminal()
    };
    match slot {
        SlotId::Number(slot) => !tables.tasks_by_slot(&service.id, *slot).any(fills_slot),
        SlotId::Node(node) => tables.node(node).is_some() && !tables.tasks_by_node(node).any(fills_slot),
    }
}

fn new_task(tables: &Tables, service: &Service, slot: &SlotId, desired: TaskState, now: SystemTime) -> Task {
    let id = TaskId::from_random(rand::random());
    let (slot, node, slot_name) = match slot {
        SlotId::Number(slot) => (*slot, None, slot.0.to_string()),
        SlotId::Node(node) => (Slot(0), Some(node.clone()), node.to_string()),
    };
    let default_log_driver = || tables.cluster().and_then(|cluster| cluster.spec.default_log_driver.clone());
    Task {
        annotations: Annotations {
            name: format!("{}.{slot_name}.{id}", service.name()),
            ..Annotations::default()
        },
        id,
        meta: Meta::default(),
        spec: service.spec.task.clone(),
        spec_version: service.spec_version,
        service: service.id.clone(),
        slot,
        node,
        service_annotations: service.spec.annotations.clone(),
        status: TaskStatus::new(TaskState::New, "created", now),
        desired,
        attachments: Vec::new(),
        endpoint: None,
        log_driver: service.spec.task.log_driver.clone().or_else(default_log_driver),
        generic_resources: Default::default(),
        job_iteration: 0,
    }
}

fn service_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_service) else { return true };
    before.spec_version != after.spec_version || before.update_status != after.update_status
}

/// The states on the way to `Running` change no decision.
fn task_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_task) else { return true };
    before.desired != after.desired
        || (before.status.state != after.status.state && after.status.state >= TaskState::Running)
}

fn node_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_node) else { return true };
    before.status != after.status
        || before.spec != after.spec
        || before.role != after.role
        || before.description != after.description
}

/// The services with a task on the node, and the global ones, which may want one there.
fn services_on(node: &Node, view: &Tables) -> Vec<ServiceId> {
    let global =
        view.services().filter(|service| service.spec.mode == Mode::Global).map(|service| &service.id);
    let with_task = view.tasks_by_node(&node.id).map(|task| &task.service);
    let services: BTreeSet<&ServiceId> = global.chain(with_task).collect();
    services.into_iter().cloned().collect()
}
