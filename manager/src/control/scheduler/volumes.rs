//! Keeps the placements of volumes: finds the node to which a task must go back, and records that of a new volume.

use std::collections::HashMap;

use proto::model::template::Context;
use proto::model::{
    MountType, Node, NodeId, NodeState, ServiceSpec, Task, TaskState, Volume, VolumeCopy, VolumeKind,
    VolumeName, clean_path,
};
use raft_store::{Tables, Transaction};

use crate::features::copies::remedy;
use crate::features::copies::state::choice;
use crate::features::copies::state::standbys::records::awaits_promotion;
use crate::rules::availability::accepts_tasks;
use crate::rules::placement::filter::no_suitable_node;
use crate::rules::placement::reach::own_copies;
use crate::rules::tasks::slot::may_still_run;
use crate::rules::volumes::affinity::slot_copies::OwnCopy;
use crate::rules::volumes::affinity::{self, Affinity, Claim};
use crate::rules::volumes::{disks, edit, holds};

/// The placements as they will be when the plan so far is committed.
pub struct Placements<'a> {
    view: &'a Tables,
    /// `None` stands for a placement that the plan removes.
    planned: HashMap<VolumeName, Option<&'a NodeId>>,
}

/// A volume of a task that has a node.
pub struct PlacedVolume<'a> {
    pub name: VolumeName,
    pub is_required: bool,
    pub node: &'a NodeId,
    /// `None` if only this plan has placed it.
    copy: Option<&'a VolumeCopy>,
}

/// The other services with volumes in the stack of a task whose volumes are new.
#[derive(Default)]
pub struct Companions<'a> {
    /// The nodes that have their volumes.
    pub nodes: Vec<&'a NodeId>,
    /// Those that must run on the task's node.
    pub of_group: Vec<&'a ServiceSpec>,
    pub all: Vec<&'a ServiceSpec>,
}

impl<'a> Placements<'a> {
    pub fn new(view: &'a Tables) -> Self {
        Self { view, planned: HashMap::new() }
    }

    /// The task's volumes that have a node, the required ones first.
    pub fn of(&self, task: &Task) -> Vec<PlacedVolume<'a>> {
        let placed =
            affinity::of(self.view, task).into_iter().filter_map(|Claim { name, affinity, .. }| {
                let node = match self.planned.get(&name) {
                    Some(planned) => (*planned)?,
                    None => {
                        stored_node(self.view, &name).or_else(|| self.node_before_affinity(task, &name))?
                    }
                };
                let copy = self.view.volumes().get(&name).and_then(|volume| volume.current.as_ref());
                Some(PlacedVolume {
                    is_required: holds(self.view, task, &name, affinity, node),
                    name,
                    node,
                    copy,
                })
            });
        let own = own_copies(self.view, task).into_iter().map(|OwnCopy { volume, place, affinity }| {
            let node = disks::holder(self.view, place).map_or(&place.node, |node| &node.id);
            let is_required = holds(self.view, task, &volume.id, affinity, node);
            PlacedVolume { name: volume.id.clone(), is_required, node, copy: Some(place) }
        });

        let mut placed = Vec::from_iter(placed.chain(own));
        placed.sort_by_key(|volume| !volume.is_required);
        placed
    }

    /// The node on which the last task of the slot had the volume, before that got an affinity.
    fn node_before_affinity(&self, task: &Task, name: &VolumeName) -> Option<&'a NodeId> {
        let earlier =
            self.view.tasks().by_slot(&task.service, task.slot).filter(|other| other.node.is_some());
        let last = earlier.max_by_key(|other| other.meta.created_at)?;
        let had_it = affinity::has_mount(last, name)
            && affinity::of(self.view, last).iter().all(|it| it.name != *name);
        let is_there = |id: &&NodeId| self.view.node(id).is_some_and(|node| accepts_tasks(self.view, node));
        last.node.as_ref().filter(|_| had_it).filter(is_there)
    }

    pub fn place(&mut self, task: &Task, node: &'a NodeId) {
        self.planned.extend(affinity::of(self.view, task).into_iter().map(|claim| (claim.name, Some(node))));
    }

    /// Returns none for a task without a group, such as a replica with a volume of its own.
    pub fn companions(&self, task: &Task) -> Option<Companions<'a>> {
        let own = &self.view.service(&task.service)?.spec.volume_group;
        let stack =
            self.view.stacks().by_name(task.service_annotations.stack()?).filter(|_| !own.is_empty())?;
        let revision = self.view.revisions().get(&stack.revision_id(stack.revision()))?;

        let mut companions = Companions::default();
        for spec in revision.spec.services.iter().map(|it| &it.spec).filter(|it| !it.volume_group.is_empty())
        {
            let node_of =
                |name| self.planned.get(name).copied().unwrap_or_else(|| stored_node(self.view, name));
            companions.nodes.extend(spec.volume_group.iter().filter_map(node_of));
            if spec.volume_group.iter().any(|name| own.contains(name)) {
                companions.of_group.push(spec);
            }
            companions.all.push(spec);
        }
        Some(companions)
    }

    /// Drops and returns the task's placements that an earlier task has made and never used, since its node could not
    /// start it. They would hold the slot on that node.
    pub fn release_unused(&mut self, task: &Task) -> Vec<VolumeName> {
        let is_unused = |name: &VolumeName| {
            let volume = self.view.volumes().get(name).filter(|_| !self.planned.contains_key(name));
            volume.is_some_and(|volume| is_unused(self.view, volume, task))
        };
        let names = affinity::of(self.view, task).into_iter().map(|claim| claim.name);
        let unused = Vec::from_iter(names.filter(is_unused));
        self.planned.extend(unused.iter().map(|name| (name.clone(), None)));
        unused
    }

    /// Words why a task waits that `volumes` hold on their nodes. `reasons` are those of the filters.
    pub fn explain(&self, volumes: &[&PlacedVolume<'_>], mut reasons: Vec<String>) -> String {
        for volume in volumes {
            let stored = self.view.volumes().get(&volume.name);
            let planned = self.view.node(volume.node).map(|node| VolumeCopy::on(node));
            let Some(copy) = planned.as_ref().or(volume.copy) else { continue };
            let subject = match stored.and_then(|stored| stored.kind.host_path()) {
                Some(path) => format!("path {path}"),
                None => format!("volume {}", volume.name),
            };
            let hostname = disks::hostname(self.view, copy);
            reasons.push(format!(
                "{subject} is on node {hostname}, which {}",
                disks::condition(self.view, copy)
            ));
        }

        let mut nodes = volumes.iter().filter_map(|volume| self.view.node(volume.node));
        if let Some(advice) = nodes.find_map(|node| disks::handover_advice(self.view, node)) {
            return format!("{}. {advice}", no_suitable_node(&reasons));
        }

        let mut stored = volumes.iter().filter_map(|volume| self.view.volumes().get(&volume.name));
        if let Some(offers) = stored.clone().find_map(|volume| remedy::for_waiting_task(self.view, volume)) {
            return format!("{}. {offers}", no_suitable_node(&reasons));
        }
        if let Some(name) = stored.find(|volume| awaits_promotion(self.view, volume)).map(|it| &it.id) {
            let advice = format!("\"swarmctl volume promote {name}\" starts the task on the standby");
            return format!("{}: {advice}", no_suitable_node(&reasons));
        }

        let places = Vec::from_iter(volumes.iter().map(|volume| (&volume.name, volume.node)));
        if let Some(command) = disks::reunion(self.view, &places) {
            return format!(
                "{}: \"{command}\" brings them together, while both nodes are up",
                no_suitable_node(&reasons)
            );
        }

        let name = volumes.last().map_or("", |volume| volume.name.as_str());
        let is_gone =
            |volume: &&PlacedVolume<'_>| self.view.node(volume.node).is_none_or(|node| node.has_left());
        let is_lost = |volume: &&PlacedVolume<'_>| {
            disks::is_down_or_drained(self.view, self.view.node(volume.node).map(|it| &**it))
        };
        let way_back = if volumes.iter().any(is_gone) {
            "it returns when that machine joins again; "
        } else if volumes.iter().any(is_lost) {
            "it starts when that node is ready and active again; "
        } else {
            ""
        };
        format!(
            "{}: {way_back}\"swarmctl volume release {name}\" lets the task start elsewhere, with an empty volume",
            no_suitable_node(&reasons)
        )
    }
}

fn stored_node<'a>(view: &'a Tables, name: &VolumeName) -> Option<&'a NodeId> {
    let volume = view.volumes().get(name)?;
    let Some(copy) = &volume.current else { return node_until_deploy(view, volume) };
    Some(disks::holder(view, copy).map_or(&copy.node, |node| &node.id))
}

/// A project's folder is released so that the next deploy can give it another place. Until then, its tasks stay with it.
fn node_until_deploy<'a>(view: &'a Tables, volume: &Volume) -> Option<&'a NodeId> {
    let node = disks::holder(view, volume.released_copy()?)?;
    (volume.kind.is_in_place() && !disks::is_down_or_drained(view, Some(node))).then_some(&node.id)
}

/// Returns whether a volume on `node` keeps its task from running elsewhere.
fn holds(view: &Tables, task: &Task, name: &VolumeName, affinity: Affinity, node: &NodeId) -> bool {
    match affinity {
        Affinity::Required => true,
        _ if holds::awaits_move(view, name) => true,
        Affinity::WhileInUse => is_in_use(view, task, name, node),
        Affinity::Preferred => false,
    }
}

/// Some programs write only when they stop, so a volume is known to be blank only after its tasks have ended. The task
/// that `task` replaces counts once it is stopping, since the orchestrator may be waiting for `task` until then.
fn is_in_use(view: &Tables, task: &Task, name: &VolumeName, node: &NodeId) -> bool {
    let uses_it = |other: &Task| match (&other.service, other.slot) == (&task.service, task.slot) {
        true => other.desired > TaskState::Running,
        false => affinity::of(view, other).iter().any(|claim| claim.name == *name),
    };
    view.tasks().by_node(node).any(|other| may_still_run(view, other) && uses_it(other))
}

/// The drained node that takes this task all the same, because its volumes still wait there for their move.
pub fn draining_node<'a>(view: &'a Tables, task: &Task) -> Option<&'a NodeId> {
    let node = holds::draining_node(view, task)?;
    (node.status.state == NodeState::Ready && node.conditions().blocking().is_none()).then_some(&node.id)
}

/// Returns a task that is stopping on `node`, and still writes to a volume of `task`. It is that of the same slot after the node
/// was away, or one of a removed service.
pub fn previous_writer<'a>(view: &'a Tables, task: &Task, node: &NodeId) -> Option<&'a Task> {
    let is_predecessor = |other: &Task| {
        // Within a slot, the orchestrator lets a task that is only prepared wait.
        let is_of_slot =
            (&other.service, other.slot) == (&task.service, task.slot) && task.desired == TaskState::Running;
        is_of_slot || view.service(&other.service).is_none()
    };
    let is_stopping = |other: &Task| other.is_placed() && other.status.state.is_started();
    let claimed =
        affinity::of(view, task).into_iter().filter(|claim| claim.is_mounted).map(|claim| claim.name);
    let own = Vec::from_iter(claimed.chain(own_copies(view, task).iter().map(|it| it.volume.id.clone())));
    let shares_volume = |other: &Task| {
        let description = view.node(node).and_then(|node| node.description.as_ref());
        let expand =
            |text: &str| Context { task: other, node, description: description? }.expand("source", text).ok();

        let writable = other.spec.container.mounts.iter().filter(|mount| !mount.read_only);
        let sources = writable.filter_map(|mount| expand(mount.host_path().unwrap_or(&mount.source)));
        let names = sources.map(|source| VolumeName::from(clean_path(&source)));
        affinity::written(view, other).into_iter().chain(names).any(|name| own.contains(&name))
    };

    let mut others = view.tasks().by_node(node).map(|other| &**other);
    others.find(|other| {
        let is_ending = other.desired > TaskState::Running || view.service(&other.service).is_none();
        is_ending && is_stopping(other) && is_predecessor(other) && shares_volume(other)
    })
}

/// Returns a volume of the task whose old data `node` has yet to set aside. The task would start with that data, or lose
/// its volume before it starts.
pub fn outdated_on<'a>(view: &'a Tables, task: &Task, node: &NodeId) -> Option<&'a Volume> {
    let is_outdated = |volume: &&Volume| volume.node() != Some(node) && disks::may_be_live_on(volume, node);
    holds::volumes_of(view, task).into_iter().find(is_outdated)
}

/// Returns a task of a removed service that may still write to a volume of `task`, on any node. On shared storage, a node that
/// is down proves no end.
pub fn removed_writer<'a>(view: &'a Tables, task: &Task) -> Option<&'a Task> {
    let named =
        task.spec.container.mounts_of(MountType::Volume).filter(|it| it.has_plain_name() && !it.read_only);
    let writers = named.flat_map(|mount| {
        let name = VolumeName::from(mount.source.as_str());
        let removed = view.tasks().by_volume(&mount.source).filter(|it| view.service(&it.service).is_none());
        removed.filter(move |other| affinity::written(view, other).contains(&name))
    });
    let may_write = |other: &&Task| {
        let has_node = other.node.as_ref().is_some_and(|node| view.node(node).is_some());
        may_still_run(view, other) || (other.writes_to_shared_storage() && other.is_placed() && has_node)
    };
    writers.map(|other| &**other).filter(|other| other.status.state.is_started()).find(may_write)
}

/// Returns whether the placement came with a task in the slot of `waiting` that the node has refused, and no other task
/// there has the volume.
fn is_unused(view: &Tables, volume: &Volume, waiting: &Task) -> bool {
    let Some(copy) = volume.current.as_ref().filter(|copy| !copy.has_data) else { return false };
    let was_refused = |task: &Task| {
        task.status.state == TaskState::Rejected
            && (task.status.is_missing_path() || task.status.is_node_fault())
    };
    let has_volume = |task: &Task| affinity::of(view, task).iter().any(|claim| claim.name == volume.id);
    let has_placed_it = |task: &Task| {
        was_refused(task)
            && task.node.as_ref() == Some(&copy.node)
            && (task.meta.created_at..=task.status.since()).contains(&volume.meta.updated_at)
            && has_volume(task)
    };
    view.tasks().by_slot(&waiting.service, waiting.slot).any(|task| has_placed_it(task))
        && view.tasks().by_node(&copy.node).all(|task| was_refused(task) || !has_volume(task))
}

/// Makes `node` the placement of the task's volumes. Writes nothing and returns false if one is held,
/// undecided or required elsewhere.
pub fn record(tx: &mut Transaction, task: &Task, node: &Node) -> bool {
    let claims = affinity::of(tx.base(), task);
    let is_required_elsewhere = |claim: &Claim| {
        stored_node(tx, &claim.name)
            .is_some_and(|own| *own != node.id && holds(tx, task, &claim.name, claim.affinity, own))
    };
    let must_wait = holds::holder(tx.base(), task).is_some() || choice::awaited_by(tx.base(), task).is_some();
    let has_data_elsewhere =
        |own: &OwnCopy<'_>| own.affinity == Affinity::Required && !disks::is_on(tx, own.place, &node.id);
    if must_wait
        || claims.iter().any(is_required_elsewhere)
        || own_copies(tx.base(), task).iter().any(has_data_elsewhere)
    {
        return false;
    }

    // A hold may be imposed at this very moment.
    for name in Vec::from_iter(holds::volumes_of(tx.base(), task).iter().map(|volume| volume.id.clone())) {
        tx.expect_unchanged(name);
    }

    for Claim { name, .. } in claims {
        let stored = tx
            .volumes()
            .get(&name)
            .map(|stored| disks::follow(tx, stored).unwrap_or_else(|| Volume::clone(stored)));
        let mut volume = stored.unwrap_or_else(|| {
            let owner = affinity::owner_of(task, &name).map(Into::into);
            Volume { owner, ..Volume::new(name, VolumeKind::Named) }
        });
        if node_until_deploy(tx, &volume).is_some() {
            continue;
        }
        volume.place_on(node);
        // Its files have ended with their last mount.
        if affinity::is_in_memory(&volume) {
            volume.former.clear();
        }
        edit::save(tx, volume);
    }
    true
}
