//! Finds the node of a stack whose services all run on one. See "One node" in `docs/internals/stacks.md`.

use std::collections::BTreeSet;

use proto::model::{Node, NodeId, Service, StackSpec, Task, TaskSpec, TaskState};
use raft_store::Tables;

use crate::rules::availability::accepts_tasks;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::disks;

/// Returns the current revision of the stack, if that runs on one node.
pub fn spec_of<'a>(view: &'a Tables, stack: &str) -> Option<&'a StackSpec> {
    let stack = view.stacks().by_name(stack)?;
    let revision = view.revisions().get(&stack.revision_id(stack.revision()))?;
    revision.spec.home.is_some().then_some(&revision.spec)
}

/// Returns whether such a stack holds tasks with this spec. Constraints that were added by hand come first.
pub fn binds(task: &TaskSpec) -> bool {
    task.placement.constraints.is_empty() && task.placement.max_replicas == 0
}

/// The node for the stack's next task. `None` if the stack has no data, and has lost its node.
pub fn node<'a>(view: &'a Tables, spec: &'a StackSpec) -> Option<&'a Node> {
    let is_usable = |node: &&Node| accepts_tasks(view, node);
    let is_home = |node: &Node| Some(&node.id) == spec.home.as_ref();

    let with_data = nodes_with_data(view, spec).into_iter().filter_map(|id| view.node(id)).map(|it| &**it);
    if let Some(node) = with_data.max_by_key(|node| (is_usable(node), is_home(node))) {
        return Some(node);
    }

    let services = spec.services.iter().filter_map(|wanted| view.services().by_name(wanted.name()));
    let tasks = services.flat_map(|service| bound_tasks(view, service));
    let with_tasks = tasks.filter_map(|task| view.node(task.node.as_ref()?)).map(|node| &**node);
    // A node that is only paused keeps its tasks, so the others wait for it.
    let with_tasks = with_tasks.filter(|node| !disks::is_down_or_drained(view, Some(node)));
    let home = || view.node(spec.home.as_ref()?).map(|node| &**node).filter(is_usable);
    with_tasks.max_by_key(|node| is_home(node)).or_else(home)
}

/// The nodes with data that the stack's tasks do not leave.
pub fn nodes_with_data<'a>(view: &'a Tables, spec: &StackSpec) -> BTreeSet<&'a NodeId> {
    let mut nodes = BTreeSet::new();
    for service in spec.services.iter().map(|wanted| &wanted.spec).filter(|it| !it.mode.is_global()) {
        let shared = service.volume_group.iter().filter_map(|name| view.volumes().get(name));
        let shared =
            shared.filter(|it| !affinity::is_in_memory(it)).map(|it| (&**it, affinity::of_volume(it)));
        let own =
            affinity::in_slots_of(view, service).map(|it| (it, affinity::slot_affinity(it, &service.task)));

        for (volume, affinity) in shared.chain(own).filter(|(volume, _)| volume.has_data()) {
            let Some(node) = disks::node_of(view, volume) else { continue };
            let holds_tasks = match affinity {
                Affinity::Required => true,
                Affinity::WhileInUse => !disks::is_down_or_drained(view, Some(node)),
                Affinity::Preferred => false,
            };
            nodes.extend(holds_tasks.then_some(&node.id));
        }
    }
    nodes
}

/// The tasks of the service that run on another node than the stack's, and that no volume holds there.
pub fn strays<'a>(view: &'a Tables, service: &Service, home: &NodeId) -> impl Iterator<Item = &'a Task> {
    let is_held = |task: &Task| {
        affinity::of(view, task).iter().any(|claim| {
            let volume = view.volumes().get(&claim.name).filter(|volume| volume.has_data());
            claim.affinity != Affinity::Preferred && volume.is_some_and(|it| it.node() == task.node.as_ref())
        })
    };
    let tasks = bound_tasks(view, service).filter(|task| task.job_iteration == 0);
    tasks.filter(move |task| task.node.as_ref() != Some(home) && !is_held(task))
}

fn bound_tasks<'a>(view: &'a Tables, service: &Service) -> impl Iterator<Item = &'a Task> + use<'a> {
    let is_bound = !service.spec.mode.is_global() && binds(&service.spec.task);
    let tasks = view.tasks().by_service(&service.id).map(|task| &**task);
    tasks.filter(move |task| is_bound && task.desired <= TaskState::Running && task.is_placed())
}
