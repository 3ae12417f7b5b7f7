//! Begins a recovery in the first transaction of the restored store, so that no task can start before it.

use proto::model::{
    BackupTarget, MountType, Node, NodeId, NodeState, Recovery, Task, Volume, VolumeKind, VolumeName,
};
use proto::recovery::Purpose;
use raft_store::{Tables, Transaction};

use super::rehearsal;
use crate::error::Error;
use crate::features::cluster::FirstNode;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::recovery::force_new_cluster;
use crate::infra::nodes::replaced;
use crate::rules::volumes::{edit, losses};

/// Returns the recovery that a restore of this snapshot begins, if any.
pub fn plan(snapshot: &Tables, passphrase: &str, purpose: Purpose) -> Result<Option<Recovery>, Error> {
    if purpose == Purpose::StateOnly {
        return Ok(None);
    }
    let unknown = || Error::Precondition("no backup target in the snapshot has this recovery key".into());

    Ok(Some(Recovery {
        target: target_of(snapshot, passphrase).ok_or_else(unknown)?.name.clone(),
        former_nodes: former_nodes(snapshot).map(|node| (node.clone(), None)).collect(),
        holds_all_tasks: true,
        is_rehearsal: purpose == Purpose::Rehearsal,
    }))
}

pub(super) fn target_of<'a>(snapshot: &'a Tables, recovery_key: &str) -> Option<&'a BackupTarget> {
    let mut targets = snapshot.backup_targets().iter().map(|target| &**target);
    targets.find(|target| target.recovery_key.expose() == recovery_key)
}

/// A volume may be on a node that was removed before the snapshot.
fn former_nodes(snapshot: &Tables) -> impl Iterator<Item = &NodeId> {
    snapshot.nodes().iter().map(|node| &node.id).chain(snapshot.volumes().node_ids())
}

/// Makes `first` the only manager. It takes no node's place until the other machines are known.
pub fn begin(tx: &mut Transaction, first: FirstNode, hostname: &str, recovery: Recovery) {
    for mut node in Vec::from_iter(tx.nodes().iter().map(|node| Node::clone(node))) {
        if node.status.state != NodeState::Down {
            node.status.state = NodeState::Unknown;
            tx.update(node);
        }
    }
    for operation in Vec::from_iter(tx.volume_operations().unfinished().cloned()) {
        lifecycle::cancel(tx, &operation, "the swarm was recovered from a backup");
    }
    record_loose_volumes(tx);
    replaced::forget_all(tx);

    // This is the first entry of a new store, so a failure leaves no swarm that the log could be wrong about.
    let reason = "the swarm is recovered from a backup";
    tracing::info!(
        reason,
        "demoting all former managers, and dropping their operations, leases and standbys"
    );
    if recovery.is_rehearsal {
        let reason = "a rehearsal must not reach what it shares with the original";
        tracing::info!(
            reason,
            "giving up all former nodes, closing the egress, and removing the notification targets"
        );
        rehearsal::isolate(tx);
    }
    force_new_cluster::replace_managers_for_recovery(tx, first, hostname);
    losses::record(tx, Some(recovery));
}

/// Records the volumes that only tasks name, so that their loss is noticed.
pub(super) fn record_loose_volumes(tx: &mut Transaction) {
    let has_run = |task: &Task| task.status.container.is_some() && !task.service.is_sandboxed();
    let mut tasks = Vec::from_iter(tx.tasks().iter().filter(|task| has_run(task)).cloned());
    tasks.sort_by_key(|task| task.meta.created_at);

    for task in tasks.iter().rev() {
        let Some(node) = task.node.as_ref().and_then(|id| tx.node(id)).cloned() else { continue };
        for name in written_volumes(tx, task) {
            let stored = tx.volumes().get(&name).map(|volume| Volume::clone(volume));
            let mut volume = stored.unwrap_or_else(|| Volume::new(name, VolumeKind::Named));
            if volume.epoch == 0 && volume.current.is_none() {
                volume.find_on(&node);
                edit::save(tx, volume);
            }
        }
    }
}

/// The named volumes on the task's node that it has written to, and that its service still mounts.
fn written_volumes(view: &Tables, task: &Task) -> Vec<VolumeName> {
    let Some(service) = view.service(&task.service) else { return Vec::new() };

    task.spec
        .container
        .mounts_of(MountType::Volume)
        .filter(|mount| mount.has_plain_name() && mount.is_on_disk_of_node() && !mount.read_only)
        .filter(|mount| {
            mount.affinity_label().is_none() && service.spec.task.container.mounts.contains(mount)
        })
        .map(|mount| mount.source.as_str().into())
        .collect()
}
