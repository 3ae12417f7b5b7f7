//! Keeps the placements of volumes: finds the node to which a task must go back, and records that of a new volume.

use std::collections::HashMap;

use proto::model::{Meta, Node, NodeId, Task, TaskState, VolumeName, VolumePlacement};
use raft_store::{Tables, Transaction};

use crate::placement::filter::no_suitable_node;
use crate::placement::{accepts_tasks, condition};
use crate::volume_affinity::{self, Affinity};

/// The placements as they will be when the plan so far is committed.
pub struct Placements<'a> {
    view: &'a Tables,
    /// `None` stands for a placement that the plan removes.
    planned: HashMap<VolumeName, Option<&'a NodeId>>,
}

/// A volume of a task that has a node.
pub struct PlacedVolume<'a> {
    pub name: VolumeName,
    pub affinity: Affinity,
    pub node: &'a NodeId,
}

impl<'a> Placements<'a> {
    pub fn new(view: &'a Tables) -> Self {
        Self { view, planned: HashMap::new() }
    }

    /// The task's volumes that have a node, the required ones first.
    pub fn of(&self, task: &Task) -> Vec<PlacedVolume<'a>> {
        let placed = volume_affinity::of(self.view, task).into_iter().filter_map(|(name, affinity)| {
            let stored = || self.view.volume_placement(&name).map(|placement| &placement.node);
            let known = || stored().or_else(|| self.node_before_affinity(task, &name));
            let node = self.planned.get(&name).copied().unwrap_or_else(known)?;
            Some(PlacedVolume { name, affinity, node })
        });
        let mut placed: Vec<PlacedVolume<'a>> = placed.collect();
        placed.sort_by_key(|volume| volume.affinity);
        placed
    }

    /// The node on which the last task of the slot had the volume, before that got an affinity.
    fn node_before_affinity(&self, task: &Task, name: &VolumeName) -> Option<&'a NodeId> {
        let earlier = self.view.tasks_by_slot(&task.service, task.slot).filter(|other| other.node.is_some());
        let last = earlier.max_by_key(|other| other.meta.created_at)?;
        let had_it = volume_affinity::has_mount(last, name)
            && !volume_affinity::mounted(self.view, last).contains(name);
        let is_there = |id: &&NodeId| self.view.node(id).is_some_and(|node| accepts_tasks(self.view, node));
        last.node.as_ref().filter(|_| had_it).filter(is_there)
    }

    pub fn place(&mut self, task: &Task, node: &'a NodeId) {
        self.planned
            .extend(volume_affinity::of(self.view, task).into_iter().map(|(name, _)| (name, Some(node))));
    }

    /// Drops and returns the task's placements that an earlier task has made and never used, since its node could not
    /// start it. They would hold the slot on that node.
    pub fn release_unused(&mut self, task: &Task) -> Vec<VolumeName> {
        let is_unused = |name: &VolumeName| {
            let placement = self.view.volume_placement(name).filter(|_| !self.planned.contains_key(name));
            placement.is_some_and(|placement| is_unused(self.view, placement, task))
        };
        let unused: Vec<VolumeName> = volume_affinity::of(self.view, task)
            .into_iter()
            .map(|(name, _)| name)
            .filter(is_unused)
            .collect();
        self.planned.extend(unused.iter().map(|name| (name.clone(), None)));
        unused
    }

    /// Words why a task waits that `volumes` hold on their nodes. `reasons` are those of the filters.
    pub fn explain(&self, volumes: &[&PlacedVolume<'_>], mut reasons: Vec<String>) -> String {
        for volume in volumes {
            let node = self.view.node(volume.node).map(|node| &**node);
            let last_name =
                || self.view.volume_placement(&volume.name).map(|placed| placed.hostname.as_str());
            let hostname = node.map(Node::hostname).or_else(last_name).unwrap_or_default();
            let state = node.map_or("was removed", condition);
            reasons.push(format!("volume {} is on node {hostname}, which {state}", volume.name));
        }
        let name = volumes.last().map_or("", |volume| volume.name.as_str());
        let reasons = no_suitable_node(&reasons);
        format!(
            "{reasons}: \"swarmctl volume release {name}\" lets the task start elsewhere, with an empty volume"
        )
    }
}

/// Returns whether the placement came with a task in the slot of `waiting` that the node has refused, and no other task
/// there has the volume.
fn is_unused(view: &Tables, placement: &VolumePlacement, waiting: &Task) -> bool {
    let was_refused = |task: &Task| {
        task.status.state == TaskState::Rejected
            && (task.status.is_missing_path() || task.status.is_node_fault())
    };
    let has_volume =
        |task: &Task| volume_affinity::of(view, task).iter().any(|(name, _)| *name == placement.id);
    let has_placed_it = |task: &Task| {
        was_refused(task)
            && task.node.as_ref() == Some(&placement.node)
            && (task.meta.created_at..=task.status.since()).contains(&placement.meta.updated_at)
            && has_volume(task)
    };
    !placement.is_created
        && view.tasks_by_slot(&waiting.service, waiting.slot).any(|task| has_placed_it(task))
        && view.tasks_by_node(&placement.node).all(|task| was_refused(task) || !has_volume(task))
}

/// Makes `node` the placement of the task's volumes. Writes nothing and returns false if one is required elsewhere.
pub fn record(tx: &mut Transaction, task: &Task, node: &Node) -> bool {
    let volumes = volume_affinity::of(tx.base(), task);
    let is_required_elsewhere = |(name, affinity): &(VolumeName, Affinity)| {
        *affinity == Affinity::Required
            && tx.volume_placement(name).is_some_and(|placed| placed.node != node.id)
    };
    if volumes.iter().any(is_required_elsewhere) {
        return false;
    }
    for (id, _) in volumes {
        let before = tx.volume_placement(&id).map(|placed| (placed.node == node.id, placed.meta));
        let placement = VolumePlacement {
            id,
            meta: Meta::default(),
            node: node.id.clone(),
            hostname: node.hostname().into(),
            is_created: false,
        };
        match before {
            None => tx.create(placement),
            Some((false, meta)) => tx.update(VolumePlacement { meta, ..placement }),
            Some((true, _)) => {}
        }
    }
    true
}
