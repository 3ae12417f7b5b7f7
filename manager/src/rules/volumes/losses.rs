//! Finds what a recovered swarm still lacks, and the tasks that wait for it.
//!
//! Invariant: no task gets a node while one of its volumes is lost.

use proto::model::{
    Cluster, Holder, Node, NodeId, NodeState, Recovery, SwarmImage, Task, TaskState, Volume, VolumeCopy,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::{disks, holds, listing};

#[derive(Clone, Copy)]
pub struct Losses<'a> {
    pub view: &'a Tables,
    pub recovery: &'a Recovery,
}

impl<'a> Losses<'a> {
    /// Returns `None` outside of a recovery.
    pub fn of(view: &'a Tables) -> Option<Self> {
        Some(Self { view, recovery: view.cluster()?.recovery.as_deref()? })
    }

    pub(crate) fn require(view: &'a Tables) -> Result<Self, Error> {
        Self::of(view).ok_or_else(|| Error::Precondition("this swarm is not being recovered".into()))
    }

    /// A node of the snapshot lists its volumes as soon as it returns.
    pub fn has_node(self, id: &NodeId) -> bool {
        self.recovery.former_nodes.contains_key(id)
            && self.view.node(id).is_none_or(|it| it.owes_inventory && it.status.state != NodeState::Ready)
    }

    /// The lost nodes that the store still has.
    pub(crate) fn nodes(self) -> impl Iterator<Item = &'a Node> {
        self.view.nodes().iter().map(|node| &**node).filter(move |node| self.has_node(&node.id))
    }

    pub(crate) fn has_copy(self, copy: &VolumeCopy) -> bool {
        self.has_node(disks::holder(self.view, copy).map_or(&copy.node, |node| &node.id))
    }

    /// No task waits for the data that a node had for itself.
    pub(super) fn has_volume(self, volume: &Volume) -> bool {
        holds_data(volume)
            && !volume.id.is_per_node()
            && volume.current.as_ref().is_some_and(|copy| self.has_copy(copy))
    }

    pub(crate) fn volumes(self) -> impl Iterator<Item = &'a Volume> {
        self.view.volumes().iter().map(|volume| &**volume).filter(move |volume| self.has_volume(volume))
    }

    pub(crate) fn has_image(self, image: &SwarmImage) -> bool {
        image.holders.iter().all(|(node, holder)| *holder != Holder::Has || self.has_node(node))
    }

    pub(crate) fn images(self) -> impl Iterator<Item = &'a SwarmImage> {
        self.view.swarm_images().iter().map(|image| &**image).filter(move |image| self.has_image(image))
    }

    pub(crate) fn volume_of(self, task: &Task) -> Option<&'a Volume> {
        // On its new node, a task of a global service would not meet the volumes of the lost one.
        let anywhere = Task { node: None, ..task.clone() };
        let mut lost = holds::volumes_of(self.view, &anywhere).into_iter().filter(|it| self.has_volume(it));

        // The project can replace a replica's copy of one of its files.
        lost.find(|volume| {
            affinity::slot_affinity(volume, &task.spec) != Affinity::Preferred
                || self.view.volume_operations().by_volume(&volume.id).next().is_some()
        })
    }
}

pub(crate) fn holds_data(volume: &Volume) -> bool {
    (volume.has_data() || volume.kind.is_in_place()) && !affinity::is_in_memory(volume)
}

/// Says why a recovery keeps the task from getting a node. The phrase completes "waits …".
pub fn wait_phrase(view: &Tables, task: &Task) -> Option<String> {
    let losses = Losses::of(view).filter(|_| task.status.state < TaskState::Assigned)?;
    let awaited = if losses.recovery.holds_all_tasks {
        "the swarm".into()
    } else {
        listing::subject(losses.volume_of(task)?)
    };
    Some(format!("for \"swarmctl backup recover\" to bring back {awaited}"))
}

/// Refuses to remove a lost node before the new machines could inherit its labels.
pub fn check_removal(view: &Tables, node: &Node) -> Result<(), Error> {
    if Losses::of(view).is_some_and(|losses| losses.recovery.holds_all_tasks && losses.has_node(&node.id)) {
        return Err(Error::Precondition(format!(
            "a new machine may take the place and the labels of node {}: let \"swarmctl backup recover\" finish first",
            node.name()
        )));
    }
    Ok(())
}

/// Replaces the record of the recovery.
pub(crate) fn record(tx: &mut Transaction, recovery: Option<Recovery>) {
    if let Some(cluster) = tx.cluster() {
        tx.update(Cluster { recovery: recovery.map(Box::new), ..Cluster::clone(cluster) });
    }
}
