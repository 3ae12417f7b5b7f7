//! Decides whether the services of a group could run on another node, with the scheduler's filters.

use std::collections::HashSet;
use std::time::SystemTime;

use proto::capabilities::Capability;
use proto::model::{Availability, Node, NodeState, Service, Slot, Task, TaskCause};
use raft_store::Tables;

use super::group::Group;
use crate::error::Error;
use crate::rules::availability;
use crate::rules::placement::filter::{self, Requirements};
use crate::rules::placement::node_set::NodeSet;
use crate::rules::placement::one_node;
use crate::rules::tasks::future_task::future_task;
use crate::rules::volumes::{affinity, listing};

pub fn check(view: &Tables, group: &Group, node: &Node, now: SystemTime) -> Result<(), Error> {
    check_movable(view, group)?;
    let tasks = tasks_of(view, group);
    Trial::new(view, &tasks, now).place_all(node).map_err(Error::Precondition)
}

/// The other nodes that pass the [`check`]: first the one to which the rest of a stack on one node has moved, then
/// healthy ones, and then those with the fewest tasks.
pub fn candidates<'a>(view: &'a Tables, group: &Group, now: SystemTime) -> Vec<&'a Node> {
    if check_movable(view, group).is_err() {
        return Vec::new();
    }
    let tasks = tasks_of(view, group);
    let mut trial = Trial::new(view, &tasks, now);

    let others = view.nodes().iter().map(|node| &**node).filter(|node| node.id != group.node);
    let mut nodes = Vec::from_iter(others.filter(|node| trial.place_all(node).is_ok()));
    let stack = group.stack.as_ref().and_then(|stack| one_node::spec_of(view, stack.as_str()));
    let with_data = stack.map(|spec| one_node::nodes_with_data(view, spec)).unwrap_or_default();
    nodes.sort_by_cached_key(|node| {
        (
            !with_data.contains(&node.id),
            !node.conditions().is_empty(),
            view.tasks().load().on_node(&node.id).live_tasks,
        )
    });
    nodes
}

/// Refuses a group that no node could take.
fn check_movable(view: &Tables, group: &Group) -> Result<(), Error> {
    if let Some(name) = group.volumes.iter().find(|name| name.is_per_node()) {
        return Err(Error::Precondition(format!("{name} cannot leave its node: each node has its own")));
    }
    if let Some(anchor) = group.anchors.iter().find_map(|name| view.volumes().get(name)) {
        let reason = if anchor.kind.is_in_place() {
            "it belongs to a project that is deployed --in-place"
        } else {
            "it is a device, or belongs to a plugin"
        };
        return Err(Error::Precondition(format!(
            "{} cannot leave its node: {reason}",
            listing::subject(anchor)
        )));
    }

    for service in group.services.iter().filter_map(|id| view.service(id)) {
        let owner = service.spec.task.namespace_owner().and_then(|name| view.services().by_name(name));
        if let Some(owner) = owner.filter(|owner| !group.services.contains(&owner.id)) {
            return Err(Error::Precondition(format!(
                "service {} shares a namespace of {}, which would stay behind: keep its data in a named volume, \
                 which ties both",
                service.name(),
                owner.name()
            )));
        }
    }
    Ok(())
}

fn tasks_of(view: &Tables, group: &Group) -> Vec<Task> {
    let slots = group.slots.iter().filter_map(|(id, slot)| Some((view.service(id)?, *slot)));
    // A service without replicas must fit too, or it could never be scaled up again.
    let filled = slots.filter(|(service, slot)| *slot == Slot(1) || affinity::has_slot(&service.spec, *slot));
    filled.map(|(service, slot)| task_of(view, service, slot)).collect()
}

fn task_of(view: &Tables, service: &Service, slot: Slot) -> Task {
    let held_image = view.swarm_images().resolve(&service.spec.task.container.image);
    Task {
        endpoint: Some(service.endpoint.clone()),
        swarm_image: held_image.map(|image| image.id.clone()),
        ..future_task(service, &service.spec, slot)
    }
}

/// Hands out the room of nodes as the scheduler would. Each node may be tried once.
struct Trial<'a> {
    view: &'a Tables,
    nodes: NodeSet<'a>,
    tasks: Vec<(&'a Task, Requirements<'a>)>,
}

impl<'a> Trial<'a> {
    fn new(view: &'a Tables, tasks: &'a [Task], now: SystemTime) -> Self {
        let services = HashSet::from_iter(tasks.iter().map(|task| &task.service));
        let tasks = tasks.iter().map(|task| (task, Requirements::of(task, view, now))).collect();
        Self { view, nodes: NodeSet::new(view, &services, now), tasks }
    }

    fn place_all(&mut self, node: &Node) -> Result<(), String> {
        let name = node.name();
        let index = self.nodes.index_of(&node.id).filter(|_| availability::accepts_tasks(self.view, node));
        let index = index.ok_or_else(|| unavailable(node))?;
        if !node.can(Capability::VolumeCopies) {
            return Err(format!(
                "node {name} runs {}, which cannot copy volumes: upgrade it",
                node.software()
            ));
        }

        for (task, requirements) in &self.tasks {
            let mut refusal = filter::refusal(requirements, &self.nodes, [index].into_iter());
            if let Some(reason) = refusal.reasons.pop() {
                return Err(misfit(task, name, refusal.cause, &reason));
            }
            // A job needs its room only now and then.
            if self.view.service(&task.service).is_some_and(|service| !service.spec.mode.is_job()) {
                self.nodes.place(index, task);
                self.nodes.take_generic_resources(index, task);
            }
        }
        Ok(())
    }
}

fn unavailable(node: &Node) -> String {
    let name = node.name();
    let fact = format!("node {name} {}", availability::condition(node));
    if node.spec.availability == Availability::Active || node.status.state == NodeState::Down {
        return fact;
    }
    format!("{fact}, and takes tasks again after \"swarmctl node update --availability active {name}\"")
}

fn misfit(task: &Task, node: &str, cause: TaskCause, reason: &str) -> String {
    let service = &task.service_annotations.name;
    if cause != TaskCause::UnmetConstraints {
        return format!("service {service} cannot run on node {node} ({reason})");
    }

    let constraints = task.spec.placement.constraints.join(", ");
    format!(
        "the constraints of service {service} ({constraints}) rule out node {node}: allow both nodes first"
    )
}
