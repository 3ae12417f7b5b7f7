//! The actions of the orchestrator, and how each is written. One that no longer applies writes nothing.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{
    Annotations, Attachment, JobState, JobStatus, Meta, NodeId, RebalanceStatus, Service, ServiceId, Slot,
    Task, TaskId, TaskState, TaskStatus, UpdateStatus,
};
use raft_store::{Tables, Transaction};

use super::{rollback, task_id};
use crate::rules::tasks::slot::SlotId;
use crate::rules::tasks::status::{job_status, rebalance_started_at};
use crate::rules::tasks::stranded::is_stranded;
use crate::rules::tasks::{allocation, dependencies};

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Creates a task of the service's spec. `desired` is `Ready` if it has to wait for another task, or for a delay.
    CreateTask {
        service: ServiceId,
        spec_version: u64,
        slot: SlotId,
        desired: TaskState,
    },
    /// Creates a task for a run of a job, with the desired state `Ready`.
    CreateJobTask {
        service: ServiceId,
        spec_version: u64,
        iteration: u64,
        slot: SlotId,
        id: TaskId,
    },
    /// Creates a second task in the slot of `task`, on the node.
    MoveTask {
        service: ServiceId,
        spec_version: u64,
        task: TaskId,
        node: NodeId,
    },
    /// Creates a second task in the slot of `task`, for any node.
    CreateSuccessor {
        service: ServiceId,
        spec_version: u64,
        task: TaskId,
    },
    RaiseDesiredState {
        task: TaskId,
        desired: TaskState,
    },
    /// Records the addresses of a slot that is given up, for the day when it returns.
    KeepAddresses {
        service: ServiceId,
        slot: Slot,
        attachments: Vec<Attachment>,
    },
    /// Marks the last task of a slot whose restarts are used up, and puts a note before its error.
    GiveUp {
        task: TaskId,
        note: String,
    },
    SetUpdateStatus {
        service: ServiceId,
        spec_version: u64,
        status: UpdateStatus,
    },
    /// Takes a failed update back, or pauses it if that is not possible.
    RollBack {
        service: ServiceId,
        spec_version: u64,
        cause: rollback::Cause,
    },
    SetJobStatus {
        service: ServiceId,
        spec_version: u64,
        before: JobStatus,
        status: JobStatus,
    },
    SetRebalanceStatus {
        service: ServiceId,
        before: Option<RebalanceStatus>,
        status: RebalanceStatus,
    },
}

/// Returns `None` if the action no longer applies.
pub(super) fn apply(action: &Action, now: SystemTime, tx: &mut Transaction) -> Option<()> {
    match action {
        Action::CreateTask { service, spec_version, slot, desired } => {
            let service = find(tx, service, *spec_version).filter(|service| lacks_task(tx, service, slot))?;
            let task =
                new_task(tx.base(), &service, slot, task_id::random(&service.id, slot), *desired, now)?;
            tx.create(task);
        }
        Action::CreateJobTask { service, spec_version, iteration, slot, id } => {
            let service = find(tx, service, *spec_version).filter(|_| tx.task(id).is_none())?;
            service
                .job_status
                .as_ref()
                .filter(|run| run.iteration == *iteration && run.state == JobState::Running)?;
            let task = new_task(tx.base(), &service, slot, id.clone(), TaskState::Ready, now)?;
            tx.create(Task { job_iteration: *iteration, ..task });
        }
        Action::MoveTask { service, spec_version, task, node } => {
            let service = find(tx, service, *spec_version).filter(|s| rebalance_started_at(s).is_some())?;
            let task = second_task(tx, &service, task, now).filter(|_| tx.node(node).is_some())?;
            tx.create(Task { node: Some(node.clone()), ..task });
        }
        Action::CreateSuccessor { service, spec_version, task } => {
            let task = second_task(tx, &*find(tx, service, *spec_version)?, task, now)?;
            tx.create(task);
        }
        Action::RaiseDesiredState { task, desired } => {
            let task = Task::clone(tx.task(task).filter(|task| task.desired < *desired)?);
            tx.update(Task { desired: *desired, ..task });
        }
        Action::KeepAddresses { service, slot, attachments } => keep(tx, service, *slot, attachments)?,
        Action::GiveUp { task, note } => {
            let task = tx.task(task).filter(|task| !task.status.is_given_up)?;
            tx.update(given_up(task, note));
        }
        Action::SetUpdateStatus { service, spec_version, status } => {
            let service = Arc::unwrap_or_clone(find(tx, service, *spec_version)?);
            crate::infra::audit::rollout_results::record_update(tx, &service, status);
            tx.update(Service { update_status: Some(Box::new(status.clone())), ..service });
        }
        Action::RollBack { service, spec_version, cause } => {
            let service = Arc::unwrap_or_clone(find(tx, service, *spec_version)?);
            rollback::apply(tx, &service, cause, now);
        }
        Action::SetJobStatus { service, spec_version, before, status } => {
            let service =
                find(tx, service, *spec_version).filter(|service| job_status(service) == *before)?;
            tx.update(Service {
                job_status: Some(Box::new(status.clone())),
                ..Arc::unwrap_or_clone(service)
            });
        }
        Action::SetRebalanceStatus { service, before, status } => {
            let service = Service::clone(
                tx.service(service).filter(|s| s.rebalance_status.as_deref() == before.as_ref())?,
            );
            tx.update(Service { rebalance_status: Some(Box::new(status.clone())), ..service });
        }
    }
    Some(())
}

fn keep(tx: &mut Transaction, service: &ServiceId, slot: Slot, attachments: &[Attachment]) -> Option<()> {
    let mut service = Service::clone(tx.service(service)?);
    service.kept_attachments.retain(|(other, _)| *other != slot);
    service.kept_attachments.extend(attachments.iter().map(|attachment| (slot, attachment.clone())));
    tx.update(service);
    Some(())
}

fn given_up(task: &Task, note: &str) -> Task {
    let separator = if task.status.err.is_empty() { "" } else { ": " };

    let mut task = task.clone();
    task.status.err = format!("{note}{separator}{}", task.status.err);
    task.status.is_given_up = true;
    task
}

fn find(tx: &Transaction, id: &ServiceId, spec_version: u64) -> Option<Arc<Service>> {
    tx.service(id).filter(|service| service.spec_version == spec_version).cloned()
}

fn is_live(task: &Task) -> bool {
    task.desired <= TaskState::Running && !task.status.state.is_terminal()
}

/// Returns `None` if the slot of `first` has a second task already.
fn second_task(tables: &Tables, service: &Service, first: &TaskId, now: SystemTime) -> Option<Task> {
    let slot = SlotId::Number(tables.task(first).filter(|task| is_alone(tables, task))?.slot);
    new_task(tables, service, &slot, task_id::random(&service.id, &slot), TaskState::Running, now)
}

/// Returns whether the task is the only live one of its slot.
fn is_alone(tables: &Tables, task: &Task) -> bool {
    tables.tasks().by_slot(&task.service, task.slot).all(|other| is_live(other) == (other.id == task.id))
}

/// Returns whether the slot still lacks a task of this spec. A plan creates at most one task in a slot, so only the
/// tasks from before the transaction count.
fn lacks_task(tx: &Transaction, service: &Service, slot: &SlotId) -> bool {
    let fills_slot = |task: &Arc<Task>| {
        task.service == service.id
            && task.spec_version == service.spec_version
            && tx.task(&task.id).is_some_and(|task| is_live(task) && !is_stranded(tx, service, task))
    };
    match slot {
        SlotId::Number(slot) => !tx.base().tasks().by_slot(&service.id, *slot).any(fills_slot),
        SlotId::Node(node) => !tx.base().tasks().by_node(node).any(fills_slot),
    }
}

/// Returns `None` if the node of the slot was removed meanwhile.
fn new_task(
    tables: &Tables,
    service: &Service,
    slot: &SlotId,
    id: TaskId,
    desired: TaskState,
    now: SystemTime,
) -> Option<Task> {
    let name = format!("{}.{slot}.{id}", service.name());
    let (slot, node) = match slot {
        SlotId::Number(slot) => (*slot, None),
        SlotId::Node(node) => (Slot(0), Some(tables.node(node)?.id.clone())),
    };
    let default_log_driver = || tables.cluster().and_then(|cluster| cluster.spec.default_log_driver.clone());
    let mut task = Task {
        annotations: Annotations { name, ..Annotations::default() },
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
        generic_resources: Vec::new(),
        job_iteration: 0,
        namespace_owner: None,
        healthy_dependencies: dependencies::to_reach(tables, service),
        swarm_image: tables
            .swarm_images()
            .resolve(&service.spec.task.container.image)
            .map(|it| it.id.clone()),
    };
    allocation::skip_if_unattached(&mut task, service, now);
    Some(task)
}
