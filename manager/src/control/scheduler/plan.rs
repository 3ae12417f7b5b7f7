//! Plans which waiting task goes to which node.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::SystemTime;

use proto::model::{Node, NodeState, ServiceId, ServiceSpec, Slot, Task, TaskCause};
use raft_store::Tables;

use super::volumes::{self, Placements};
use super::{Action, INPUT_STATE, namespace_owner, slot_runs};
use crate::features::copies::recovery::restored;
use crate::features::copies::state::choice;
use crate::infra::reconcile::Plan;
use crate::rules::placement::filter::{self, Requirements};
use crate::rules::placement::node_set::{NodeInfo, NodeSet};
use crate::rules::placement::rank::Ranking;
use crate::rules::placement::{is_eligible, missing_paths, one_node, predecessor};
use crate::rules::volumes::{affinity, disks, holds, listing, losses};

/// Places all waiting tasks. Takes O(groups × nodes + waiting tasks × log nodes) steps.
pub fn plan(view: &Tables, now: SystemTime) -> Plan<(), Action> {
    let waiting: Vec<&Task> = view.tasks().waiting().in_state(INPUT_STATE).map(|task| &**task).collect();
    if waiting.is_empty() {
        return Plan::default();
    }
    let (held, waiting): (Vec<_>, Vec<_>) = waiting
        .into_iter()
        .partition(|task| holds::holder(view, task).is_some() || losses::wait_phrase(view, task).is_some());
    let groups = group_by_requirements(view, waiting);
    let services: HashSet<&ServiceId> = groups.iter().map(|tasks| &tasks[0].service).collect();
    let mut nodes = NodeSet::new(view, &services, now);
    groups.iter().flatten().for_each(|task| nodes.discount_predecessor(task));
    let mut planner = Planner {
        view,
        nodes,
        placements: Placements::new(view),
        awaited_node: disks::awaited_node(view),
        stack_nodes: HashMap::new(),
        actions: Vec::new(),
        handovers: Vec::new(),
    };
    // An error would count against an update, so `wait_reason` explains a hold instead.
    held.iter().for_each(|task| planner.set_reason(task, ""));

    let mut groups: Vec<_> =
        groups.into_iter().map(|tasks| (Requirements::of(tasks[0], view, now), tasks)).collect();
    // Tasks that can run on one node only come first, so that no other task takes their room.
    for (requirements, tasks) in &mut groups {
        tasks.retain(|task| !planner.place_if_bound(task, requirements));
    }
    for (requirements, tasks) in groups.iter().filter(|(_, tasks)| !tasks.is_empty()) {
        let first_action = planner.actions.len();
        planner.place_on_best_nodes(tasks, requirements);
        if affinity::of(view, tasks[0]).is_empty() {
            slot_runs::arrange(&mut planner.actions[first_action..]);
        }
    }
    planner.actions.append(&mut planner.handovers);

    let retries = groups.iter().filter_map(|(requirements, _)| requirements.missing_paths.next_retry(now));
    Plan { actions: planner.actions, wake_ups: retries.map(|at| (at, ())).collect() }
}

/// Groups tasks with the same requirements. Groups whose tasks already have a node come first, then the one that has
/// waited longest.
fn group_by_requirements<'a>(view: &Tables, waiting: Vec<&'a Task>) -> Vec<Vec<&'a Task>> {
    let mut groups: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for task in waiting {
        let lacks_path = |slot: &Slot| {
            view.tasks().by_slot(&task.service, *slot).any(|task| task.status.is_missing_path())
        };
        let own_paths = missing_paths::slot_of(task).filter(lacks_path);
        let key = (task.node.is_none(), &task.service, task.spec_version, own_paths);
        groups.entry(key).or_default().push(task);
    }
    let mut groups: Vec<Vec<&Task>> = groups.into_values().collect();
    for group in &mut groups {
        group.sort_by_key(|task| (task.slot, &task.id));
    }
    let waits_since = |group: &Vec<&Task>| group.iter().map(|task| task.meta.created_at).min();
    groups.sort_by_cached_key(|group| (group[0].node.is_none(), waits_since(group)));
    groups
}

fn is_avoided(requirements: &Requirements<'_>, info: &NodeInfo<'_>) -> bool {
    info.is_avoided || requirements.missing_paths.retry_at(&info.node.id).is_some()
}

struct Planner<'a> {
    view: &'a Tables,
    nodes: NodeSet<'a>,
    placements: Placements<'a>,
    /// A node that has not listed its volumes since a restore.
    awaited_node: Option<&'a Node>,
    /// For each stack that runs on one node: the index of that node, unless the stack has yet to get one.
    stack_nodes: HashMap<&'a str, Option<usize>>,
    actions: Vec<Action>,
    /// The assignments to the room of a predecessor, which `slot_runs` must not give to other slots.
    handovers: Vec<Action>,
}

impl<'a> Planner<'a> {
    /// Decides about a task that can run on one node only. Returns false for others.
    fn place_if_bound(&mut self, task: &'a Task, requirements: &Requirements<'_>) -> bool {
        let draining = volumes::draining_node(self.view, task).and_then(|node| self.nodes.index_of(node));
        let closed = draining.filter(|index| !self.nodes.info(*index).accepts_tasks);

        closed.into_iter().for_each(|index| self.nodes.set_accepts_tasks(index, true));
        let is_decided =
            self.place_on_own_node(task, requirements) || self.place_at_volumes(task, requirements);
        closed.into_iter().for_each(|index| self.nodes.set_accepts_tasks(index, false));
        is_decided
    }

    /// Decides about a task that was created for a node, as in a global service, or that joins a
    /// namespace of another task. Returns false for others.
    fn place_on_own_node(&mut self, task: &'a Task, requirements: &Requirements<'_>) -> bool {
        let owner = namespace_owner::of(self.view, task);
        let Some(node) = &owner.unwrap_or(task).node else {
            let Some(service) = task.spec.namespace_owner() else { return false };
            self.set_reason(task, &format!("no task of {service} runs, whose namespace it shares"));
            return true;
        };
        // If the node was removed, the orchestrator removes the task.
        let Some(index) = self.nodes.index_of(node) else { return true };
        if filter::fits(requirements, &self.nodes, index) {
            self.nodes.place(index, task);
            self.assign(task, index);
        } else if !self.place_at_predecessor(task, requirements, Some(index)) {
            let refusal = filter::refusal(requirements, &self.nodes, std::iter::once(index));
            self.set_cause(task, refusal.cause, &filter::no_suitable_node(&refusal.reasons));
        }
        true
    }

    /// Decides about a task whose volumes have a node. Returns false if the task may go to any node.
    fn place_at_volumes(&mut self, task: &'a Task, requirements: &Requirements<'_>) -> bool {
        if let Some(reason) = self.doubt_about_data(task) {
            self.set_reason(task, &reason);
            return true;
        }

        if let Some(writer) = volumes::removed_writer(self.view, task) {
            self.wait_for_writer(task, writer);
            return true;
        }

        let unused = self.placements.release_unused(task);
        self.actions.extend(unused.into_iter().map(|volume| Action::Release { volume }));
        let volumes = self.placements.of(task);
        if volumes.first().is_none_or(|first| !first.is_required)
            && self.place_on_stack_node(task, requirements)
        {
            return true;
        }
        let Some(first) = volumes.first() else { return false };
        if let Some(other) = volumes.iter().find(|other| other.is_required && other.node != first.node) {
            self.set_reason(task, &self.placements.explain(&[first, other], Vec::new()));
            return true;
        }

        let is_usable = |info: &NodeInfo<'_>| info.accepts_tasks && (first.is_required || !info.is_avoided);
        let index = self.nodes.index_of(first.node).filter(|index| is_usable(self.nodes.info(*index)));
        match index {
            Some(index) if filter::fits(requirements, &self.nodes, index) => {
                if let Some(writer) = volumes::previous_writer(self.view, task, first.node) {
                    self.wait_for_writer(task, writer);
                    return true;
                }
                self.nodes.place(index, task);
                self.assign(task, index);
            }
            Some(index) if self.place_at_predecessor(task, requirements, Some(index)) => {}
            _ if first.is_required
                || index.is_some_and(|index| self.gets_room(task, requirements, index)) =>
            {
                let refusal = filter::refusal(requirements, &self.nodes, index.into_iter());
                self.set_cause(task, refusal.cause, &self.placements.explain(&[first], refusal.reasons));
            }
            _ => return false,
        }
        true
    }

    /// Decides about a task whose stack runs on one node. Returns false if the task may go to any node.
    fn place_on_stack_node(&mut self, task: &'a Task, requirements: &Requirements<'_>) -> bool {
        let Some(stack) = task.service_annotations.stack().filter(|_| one_node::binds(&task.spec)) else {
            return false;
        };
        let Some(spec) = one_node::spec_of(self.view, stack) else { return false };
        let find = || self.nodes.index_of(&one_node::node(self.view, spec)?.id);
        let Some(index) = *self.stack_nodes.entry(stack).or_insert_with(find) else { return false };

        if filter::fits(requirements, &self.nodes, index) {
            self.nodes.place(index, task);
            self.assign(task, index);
        } else if !self.place_at_predecessor(task, requirements, Some(index)) {
            let mut refusal = filter::refusal(requirements, &self.nodes, std::iter::once(index));
            refusal.reasons.push(format!("stack {stack} runs on one node"));
            self.set_cause(task, refusal.cause, &filter::no_suitable_node(&refusal.reasons));
        }
        true
    }

    /// Gives a task the room of the task that it replaces. Returns false if that room is not enough, or is
    /// not on the `required` node.
    fn place_at_predecessor(
        &mut self,
        task: &'a Task,
        requirements: &Requirements<'_>,
        required: Option<usize>,
    ) -> bool {
        let Some(old) = predecessor::sharing_room_with(self.view, task) else { return false };
        let node = old.node.as_ref().filter(|node| volumes::outdated_on(self.view, task, node).is_none());
        let index = node.and_then(|node| self.nodes.index_of(node));
        let Some(index) = index.filter(|_| required.is_none() || required == index) else { return false };

        self.nodes.without(index, old, |nodes| {
            let fits = filter::fits(requirements, nodes, index);
            if fits {
                nodes.place(index, task);
                self.handovers.push(assignment(nodes, &mut self.placements, task, index));
            }
            fits
        })
    }

    /// Says why a restored swarm does not know yet where the task's data is.
    fn doubt_about_data(&self, task: &Task) -> Option<String> {
        if let Some(node) = self.awaited_node.filter(|_| restored::concerns(self.view, task)) {
            return Some(format!(
                "the swarm was restored, and node {} has not listed its volumes yet: the task starts once it \
                 has, or is down or drained",
                node.hostname()
            ));
        }
        choice::awaited_by(self.view, task).map(|volume| choice::question(self.view, volume))
    }

    /// Keeps the volumes of a stack together, so that a later service can mount several of them. Returns false if the task
    /// has no group, or if no node suits the whole group.
    fn place_with_stack(&mut self, task: &'a Task, requirements: &Requirements<'_>) -> bool {
        let Some(companions) = self.placements.companions(task) else { return false };
        let view = self.view;
        let suits = |specs: &[&ServiceSpec], info: &NodeInfo<'_>| {
            specs.iter().all(|it| is_eligible(view, &it.task, info.node))
        };
        let choices: [&dyn Fn(&NodeInfo<'_>) -> bool; 3] = [
            &|info| companions.nodes.contains(&&info.node.id) && suits(&companions.of_group, info),
            &|info| suits(&companions.all, info),
            &|info| suits(&companions.of_group, info),
        ];

        for is_chosen in choices {
            let is_candidate = |info: &NodeInfo<'_>| {
                info.accepts_tasks && !is_avoided(requirements, info) && is_chosen(info)
            };
            let is_well = |info: &NodeInfo<'_>| is_candidate(info) && info.conditions.is_empty();
            let mut place_among = |is_among: &dyn Fn(&NodeInfo<'_>) -> bool| {
                Ranking::new(requirements, &self.nodes, 1, is_among).place(
                    requirements,
                    &mut self.nodes,
                    task,
                )
            };
            if let Some(index) = place_among(&is_well).or_else(|| place_among(&is_candidate)) {
                self.assign(task, index);
                return true;
            }
        }
        false
    }

    /// Returns whether the node lacks only room, while the task that `task` replaces is still there. Leaving then would
    /// lose a preferred volume with each update.
    fn gets_room(&self, task: &Task, requirements: &Requirements<'_>, index: usize) -> bool {
        let node = Some(&self.nodes.info(index).node.id);
        // The predecessor's room was not enough. More may come only from the handover of another replica.
        let is_settled = self.nodes.tasks_of(&task.service, index).starting == 0;
        let tried = predecessor::sharing_room_with(self.view, task).filter(|_| is_settled);
        let mut of_slot = self
            .view
            .tasks()
            .by_slot(&task.service, task.slot)
            .filter(|other| tried.is_none_or(|old| old.id != other.id));

        filter::lacks_only_room(requirements, &self.nodes, index)
            && of_slot.any(|other| other.is_placed() && other.node.as_ref() == node)
    }

    fn place_on_best_nodes(&mut self, group: &[&'a Task], requirements: &Requirements<'_>) {
        let is_avoided = |info: &NodeInfo<'_>| is_avoided(requirements, info) || !info.conditions.is_empty();
        let mut sound = Ranking::new(requirements, &self.nodes, group.len(), |info| {
            info.accepts_tasks && !is_avoided(info)
        });
        let (mut avoided, mut reason) = (None, None);
        for task in group {
            // This plan may have placed one of the task's volumes with another task meanwhile.
            if self.place_at_volumes(task, requirements) || self.place_with_stack(task, requirements) {
                continue;
            }

            let index = sound.place(requirements, &mut self.nodes, task);
            if index.is_none() && self.place_at_predecessor(task, requirements, None) {
                continue;
            }

            let nodes = &mut self.nodes;
            let index = index.or_else(|| {
                let avoided =
                    avoided.get_or_insert_with(|| Ranking::new(requirements, nodes, group.len(), is_avoided));
                avoided.place(requirements, nodes, task)
            });
            match index {
                Some(index) => self.assign(task, index),
                None => {
                    let (cause, reason) = reason.get_or_insert_with(|| {
                        let refusal = filter::refusal(requirements, nodes, 0..nodes.len());
                        (refusal.cause, filter::no_suitable_node(&refusal.reasons))
                    });
                    self.set_cause(task, *cause, reason);
                }
            }
        }
    }

    /// Assigns a task that `nodes` counts already.
    fn assign(&mut self, task: &'a Task, index: usize) {
        let node = self.nodes.info(index).node;
        if let Some(volume) = volumes::outdated_on(self.view, task, &node.id) {
            let subject = listing::subject(volume);
            let reason = format!("waits until node {} has set aside its old data of {subject}", node.name());
            return self.set_reason(task, &reason);
        }

        let stack = task.service_annotations.stack().filter(|_| one_node::binds(&task.spec));
        if let Some(node) = stack.and_then(|stack| self.stack_nodes.get_mut(stack)) {
            node.get_or_insert(index);
        }
        self.actions.push(assignment(&mut self.nodes, &mut self.placements, task, index));
    }

    fn wait_for_writer(&mut self, task: &Task, writer: &Task) {
        let name = &writer.annotations.name;
        let mut reason = format!("waits until task {name} has stopped, which writes to the same volume");

        let node = writer.node.as_ref().and_then(|id| self.view.node(id));
        if let Some(node) = node.filter(|node| node.status.state == NodeState::Down).map(|it| it.hostname()) {
            reason.push_str(&format!(
                ": bring node {node} back, or make sure that it is off and run \"swarmctl node rm {node}\""
            ));
        }
        self.set_reason(task, &reason);
    }

    fn set_reason(&mut self, task: &Task, reason: &str) {
        self.set_cause(task, TaskCause::Other, reason);
    }

    fn set_cause(&mut self, task: &Task, cause: TaskCause, reason: &str) {
        if task.status.err != reason || task.status.cause != cause {
            self.actions.push(Action::SetReason { task: task.id.clone(), cause, reason: reason.into() });
        }
    }
}

/// Gives the task its volumes, ports and generic resources on the node.
fn assignment<'a>(
    nodes: &mut NodeSet<'a>,
    placements: &mut Placements<'a>,
    task: &'a Task,
    index: usize,
) -> Action {
    let node = &nodes.info(index).node.id;
    placements.place(task, node);
    Action::Assign {
        task: task.id.clone(),
        node: node.clone(),
        ports: nodes.take_ports(index, task),
        generic_resources: nodes.take_generic_resources(index, task),
    }
}
