//! Finds the remedy for a service whose tasks have nowhere to run.

use std::time::SystemTime;

use proto::model::{Availability, NodeState, Service, Task, TaskCause, TaskState};
use proto::stats::{Condition, ProblemCode, Rest, Severity};
use raft_store::Tables;

use super::failover;
use crate::features::copies::recovery::restored;
use crate::features::copies::remedy;
use crate::features::copies::state::choice;
use crate::rules::condition::{condition, explained, resting, sentence, warning};
use crate::rules::placement::one_node;
use crate::rules::tasks::global;
use crate::rules::tasks::slot::SlotTasks;
use crate::rules::volumes::affinity;
use crate::rules::volumes::disks;

/// Judges a service that should have no task at the moment.
pub(super) fn without_tasks(view: &Tables, service: &Service) -> Condition {
    if service.is_stopped() || !global::matches_no_node(view, service) {
        return resting(Rest::Stopped, condition(Severity::Idle, "stopped"));
    }

    let reason = global::mismatch(view, service);
    if global::may_be_parked(service) {
        return resting(Rest::Stopped, explained(Severity::Idle, "stopped", &reason));
    }

    let remedy = format!(
        "Add a node that fits, or relax the service's constraints. If it is meant to run nowhere: \
         `swarmctl service update --update-failure-action continue {}`",
        service.name()
    );
    warning(ProblemCode::TasksUnplaced, "no node", &reason, &remedy)
}

/// The reason why a task gets no address or no node, and the remedy.
pub(super) fn unplaced<'a>(
    view: &'a Tables,
    service: &Service,
    now: SystemTime,
) -> Option<(&'a str, String)> {
    let has_data_on_removed_node = |task: &Task| {
        remedy::required_copies(view, task).into_iter().any(|(_, copy)| disks::holder(view, copy).is_none())
    };
    let is_missed = |task: &Task| match task.desired {
        TaskState::Ready => {
            SlotTasks::read(view, service, task.slot).is_on_down_node(view) || has_data_on_removed_node(task)
        }
        desired => matches!(desired, TaskState::Running | TaskState::Complete),
    };
    let refused_in = |state| {
        view.tasks()
            .waiting()
            .by_service(&service.id, state)
            .find(|task| is_missed(task))
            .filter(|task| !task.status.err.is_empty())
    };

    if let Some(task) = refused_in(TaskState::New) {
        let remedy = "Scale services on this network down, or move them to a larger one.";
        return Some((&task.status.err, remedy.into()));
    }

    let task = refused_in(TaskState::Pending)?;
    let remedy = remedy_for_inventory(view, task)
        .or_else(|| choice::awaited_by(view, task).map(|volume| sentence(&choice::remedy(view, volume))))
        .or_else(|| remedy_for_data(view, task, now))
        .or_else(|| remedy_for_stack_node(view, task))
        .or_else(|| remedy_for_scattered_data(view, task))
        .unwrap_or_else(|| remedy_for_spec(service, task));
    Some((&task.status.err, remedy))
}

fn remedy_for_inventory(view: &Tables, task: &Task) -> Option<String> {
    let node = disks::awaited_node(view).filter(|_| restored::concerns(view, task))?;
    Some(format!(
        "Bring back node {}. To continue without the data that it may have: \
         `swarmctl node update --availability drain {}`",
        node.name(),
        node.id
    ))
}

/// A node names the volume that it lacks only in the error with which it rejects the task.
pub(super) fn remedy_for_missing_data(view: &Tables, task: &Task, now: SystemTime) -> Option<String> {
    let mut volumes = remedy::required_copies(view, task).into_iter().map(|(volume, _)| volume);
    let missing =
        volumes.find(|it| task.status.err.contains(&format!("volume {} has disappeared", it.id)))?;
    Some(remedy::for_lost_data(view, missing, remedy::Cause::Disappeared, now))
}

/// Another node does not help a task whose data are on an unavailable node.
fn remedy_for_data(view: &Tables, task: &Task, now: SystemTime) -> Option<String> {
    remedy::required_copies(view, task).into_iter().find_map(|(volume, copy)| {
        match disks::holder(view, copy) {
            Some(node)
                if node.status.state != NodeState::Down && node.spec.availability != Availability::Active =>
            {
                let command = format!("swarmctl node update --availability active {}", node.name());
                Some(format!("Activate the node that has its data: `{command}`"))
            }
            node if disks::is_down_or_drained(view, node) => {
                let handover = node.and_then(|node| disks::handover_advice(view, node));
                Some(handover.unwrap_or_else(|| failover::remedy_for_lost_source(view, volume, now)))
            }
            _ => None,
        }
    })
}

/// A task without data waits with the rest of a stack that runs on one node.
fn remedy_for_stack_node(view: &Tables, task: &Task) -> Option<String> {
    let stack = task.service_annotations.stack().filter(|_| one_node::binds(&task.spec))?;
    let node = one_node::node(view, one_node::spec_of(view, stack)?)?;
    let name = node.name();

    if node.status.state == NodeState::Down {
        return Some(format!("Bring back node {name}, on which its stack runs."));
    }
    (node.spec.availability != Availability::Active).then(|| {
        format!(
            "Activate the node on which its stack runs: `swarmctl node update --availability active {name}`"
        )
    })
}

fn remedy_for_scattered_data(view: &Tables, task: &Task) -> Option<String> {
    let volumes = affinity::of(view, task).into_iter().filter_map(|claim| view.volumes().get(&claim.name));
    let places =
        volumes.filter(|volume| volume.has_data()).filter_map(|volume| Some((&volume.id, volume.node()?)));
    let command = disks::reunion(view, &Vec::from_iter(places))?;
    Some(format!("Bring its volumes together, while both nodes are up: `{command}`"))
}

fn remedy_for_spec(service: &Service, task: &Task) -> String {
    let placement = &task.spec.placement;

    match task.status.cause {
        TaskCause::ReplicaLimit => {
            let limit = placement.max_replicas.saturating_add(1);
            let command =
                format!("swarmctl service update --replicas-max-per-node {limit} {}", service.name());
            format!("Add a node, scale the service down, or allow more replicas on a node: `{command}`")
        }
        TaskCause::UnmetConstraints => {
            let constraints = placement.constraints.join(", ");
            format!("Add a node that fits, or relax the service's constraints ({constraints}).")
        }
        TaskCause::MissingPath => "Create the path on a node that may run the service.".into(),
        _ => "Add a node that fits, or relax the service's constraints and reservations.".into(),
    }
}
