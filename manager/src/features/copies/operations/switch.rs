//! Makes a side copy the current one. Moves, reverts, restores and promotions all end with this switch.
//!
//! 1. [`Switch::prepare`] records that the copy [may be live](ActivationState), and the place for any data that it displaces.
//! 2. The node activates one *generation* of the copy, which is the result of one complete pass of copying.
//! 3. [`Switch::commit`] makes it current, turns the old data into a side copy, and lets the tasks start.
//! 4. The janitor has the old node set its data aside, as soon as that node is ready.
//!
//! If the node refuses the first attempt at step 2, [`Switch::abandon`] takes step 1 back. Without an answer, the copy
//! may be live until a later attempt commits, or the janitor retires it.
//!
//! Each attempt has an *epoch*, by which a node orders activations and retirements that arrive late. A volume's own
//! epoch is something else: it counts the changes of its current copy.
//!
//! Invariant: the store records each place where the data may end up before the node hears of it, and only
//! [`Switch::commit`] changes which copy is current.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::copy::{Activate, Activation, SetAside, SideCopyRef};
use proto::model::{
    ActivationState, CopyId, CopyPurpose, Expiry, Node, NodeId, NodeState, OperationKind, OperationState,
    STACK_LABEL, SideCopy, Volume, VolumeCopy, VolumeKind, VolumeOperation,
};
use raft_store::{Tables, Transaction};

use super::{describe, lifecycle};
use crate::features::copies::state::group;
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::features::copies::state::standbys::records;
use crate::rules::volumes::{edit, holds};

pub(super) struct Switch<'a> {
    pub operation: &'a VolumeOperation,
    pub copies: &'a CopySet,
    pub generation: u64,
    pub old: OldData,
    /// The epoch for the nodes: the swarm's time in microseconds. Unlike a volume's epoch, it differs for each
    /// attempt, and grows even if the volume is forgotten or the store is restored.
    pub epoch: u64,
}

impl Switch<'_> {
    /// Returns whether the activation itself replaces current data, and so cannot be ignored afterwards.
    pub fn is_in_place(&self, view: &Tables) -> bool {
        side_copies::stored(view, &self.copies.volumes).any(|volume| volume.node() == Some(&self.copies.node))
    }

    pub fn prepare(&self, tx: &mut Transaction) {
        if self.is_in_place(tx) {
            lifecycle::edit(tx, &self.operation.id, |operation| operation.state = OperationState::Switching);
        }
        self.displaced(tx).record(tx, CopyPurpose::Replaced);
        self.copies.edit(tx, |copy| {
            copy.generation = self.generation;
            copy.activation = ActivationState::MayBeLive { retire_before: self.epoch + 1 };
        });
    }

    pub fn command(&self, view: &Tables) -> Activate {
        let displaced = self.displaced(view);
        let activation = |volume: &Volume| Activation {
            copy: Some(SideCopyRef::new(volume, &self.copies.id)),
            generation: self.generation,
            epoch: self.epoch,
            set_aside_as: volume.side_copy(&displaced.id).map(|copy| copy.id.to_string()).unwrap_or_default(),
            labels: labels(volume),
        };
        Activate { volumes: side_copies::stored(view, &self.copies.volumes).map(activation).collect() }
    }

    /// Takes [`prepare`](Self::prepare) back after the node has refused its first activation.
    pub fn abandon(&self, tx: &mut Transaction) {
        self.displaced(tx).forget(tx);
        self.copies.edit(tx, |copy| copy.activation = ActivationState::SetAside);
    }

    /// Writes nothing and returns false if a volume or the node was removed meanwhile.
    pub fn commit(&self, tx: &mut Transaction, set_aside: &SetAside) -> bool {
        let node = tx.node(&self.copies.node).filter(|_| holds::is_imposed(tx, self.operation)).cloned();
        let Some(node) = node else { return false };
        let outcome = self.outcome(tx, &node);

        let group = self.copies.volumes.iter().find_map(|name| group::of_volume(tx, name).ok());
        for name in
            group.iter().flat_map(|group| &group.followers).filter(|it| !self.copies.volumes.contains(it))
        {
            edit::change(tx, name, |volume| {
                volume.current.take_if(|copy| copy.node != node.id);
                volume.place_on(&node);
            });
        }

        let now = tx.now();
        for mut volume in Vec::from_iter(side_copies::stored(tx, &self.copies.volumes).cloned()) {
            self.make_current(tx, &mut volume, &node, set_aside, now);
            edit::save(tx, volume);
        }
        records::follow_switch(tx, self.operation);
        holds::lift(tx, self.operation);
        lifecycle::edit(tx, &self.operation.id, |operation| {
            operation.state = OperationState::Switched;
            operation.outcome = outcome;
        });
        true
    }

    fn make_current(
        &self,
        view: &Tables,
        volume: &mut Volume,
        node: &Node,
        set_aside: &SetAside,
        now: SystemTime,
    ) {
        let displaced = self.id_of_old_data(&node.id);
        let reference = Some(SideCopyRef::new(volume, &displaced));
        let was_displaced = set_aside.copies.iter().any(|state| state.copy == reference);
        volume
            .side_copies
            .retain(|copy| copy.id != self.copies.id && (copy.id != displaced || was_displaced));

        let source = volume.node().cloned();
        for copy in volume.slot_copies.iter_mut().filter(|copy| Some(&copy.place.node) == source.as_ref()) {
            copy.place = VolumeCopy { has_data: true, ..VolumeCopy::on(node) };
        }

        match volume.current.take() {
            Some(old) if old.node == node.id => {
                if let Some(record) = volume.side_copies.iter_mut().find(|copy| copy.id == displaced) {
                    *record = self.kept(view, old, now);
                }
            }
            // Other programs of the machine may need the folder.
            Some(old) if volume.kind.host_path().is_some() => volume.former.push(old),
            // The machine may belong to another swarm by now.
            Some(old) if view.node(&old.node).is_none() && self.old != OldData::Diverged => {
                volume.former.push(old);
            }
            Some(old) => {
                let activation = ActivationState::MayBeLive { retire_before: self.epoch };
                volume.side_copies.push(SideCopy { activation, ..self.kept(view, old, now) });
            }
            None => {}
        }
        volume.find_on(node);
    }

    fn kept(&self, view: &Tables, old: VolumeCopy, now: SystemTime) -> SideCopy {
        let expiry = self.keep_time(view, &old.node).map_or(Expiry::Never, |keep| Expiry::At(now + keep));
        let purpose = match self.old {
            OldData::Replaced { .. } => CopyPurpose::Replaced,
            OldData::Diverged => CopyPurpose::Diverged,
        };
        let taken_at = match self.old {
            // Nobody knows how long the machine has outlived the backup.
            OldData::Diverged if is_of_lost_swarm(view, &old.node) => None,
            _ => Some(lost_at(view, &old.node).unwrap_or(now)),
        };
        SideCopy { taken_at, expiry, ..SideCopy::at(self.id_of_old_data(&old.node), old, purpose) }
    }

    /// Data on a node that is down does not expire, since nobody has had a chance to look at it.
    fn keep_time(&self, view: &Tables, node: &NodeId) -> Option<Duration> {
        let OldData::Replaced { keep } = self.old else { return None };
        (view.node(node)?.status.state != NodeState::Down).then_some(keep)
    }

    /// The current or former data that the activation sets aside. Former data gets no expiry.
    fn displaced(&self, view: &Tables) -> CopySet {
        let node = &self.copies.node;
        let volumes = side_copies::stored(view, &self.copies.volumes);
        let present = volumes.filter(|volume| volume.copies().any(|copy| copy.node == *node));
        CopySet {
            id: self.id_of_old_data(node),
            node: node.clone(),
            volumes: present.map(|volume| volume.id.clone()).collect(),
        }
    }

    /// A repeated activation arrives at the same id.
    fn id_of_old_data(&self, node: &NodeId) -> CopyId {
        side_copies::derived_id(&format!("{}/{}/{node}", self.operation.id, self.generation))
    }

    fn outcome(&self, view: &Tables, node: &Node) -> String {
        let names = describe::volume_names(&self.copies.volumes);
        let done = format!(
            "The {} is complete: the data of {names} is on {}.",
            self.operation.kind.name(),
            node.name()
        );

        let volumes = Vec::from_iter(side_copies::stored(view, &self.copies.volumes));
        let Some(old) = volumes.iter().find_map(|volume| view.node(volume.node()?)) else { return done };
        let paths =
            Vec::from_iter(volumes.iter().filter_map(|it| it.kind.host_path()).filter(|_| old.id != node.id));

        let mut sentences = vec![done];
        if paths.len() < volumes.len() {
            let time = match self.keep_time(view, &old.id) {
                Some(keep) => format!("for {}", proto::units::duration(keep)),
                None => "until you remove it".into(),
            };
            sentences.push(format!("{} keeps the previous data {time}.", old.name()));
        }
        let undoable = volumes.iter().find(|volume| old.id == node.id || volume.kind.host_path().is_none());
        if let Some(volume) = undoable.filter(|_| matches!(self.operation.kind, OperationKind::Revert(_))) {
            let copy = self.id_of_old_data(&old.id);
            sentences.push(format!("\"swarmctl volume revert {} {copy}\" undoes this.", volume.id));
        } else if let Some(volume) = volumes.iter().find(|it| has_history_on(it, &node.id)) {
            sentences.push(format!("\"swarmctl volume history {}\" lists the earlier states.", volume.id));
        }
        if !paths.is_empty() {
            sentences.push(format!("The old files in {} stay on {}.", paths.join(", "), old.name()));
        }
        sentences.join(" ")
    }
}

fn has_history_on(volume: &Volume, node: &NodeId) -> bool {
    side_copies::kept(volume).any(|copy| copy.purpose == CopyPurpose::History && copy.node() == node)
}

/// The time at which the managers gave up the node. Without a lease, its last change comes closest.
fn lost_at(view: &Tables, node: &NodeId) -> Option<SystemTime> {
    let leases = view.leases().iter().filter(|lease| lease.holder == *node);
    let down = view.node(node).filter(|node| node.status.state == NodeState::Down);
    leases.filter_map(|lease| lease.lost_at).chain(down.map(|node| node.meta.updated_at)).min()
}

fn is_of_lost_swarm(view: &Tables, node: &NodeId) -> bool {
    let recovery = view.cluster().and_then(|cluster| cluster.recovery.as_ref());
    recovery.is_some_and(|recovery| recovery.former_nodes.contains_key(node))
}

/// The labels of a volume that has never had data. Any other one keeps its own.
fn labels(volume: &Volume) -> BTreeMap<String, String> {
    let owner = volume.owner.iter().filter(|_| volume.epoch == 0 && volume.kind == VolumeKind::Named);
    owner.map(|stack| (STACK_LABEL.to_owned(), stack.to_string())).collect()
}
