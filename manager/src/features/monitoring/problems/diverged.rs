//! Finds the writes that a failover, a restore, a release or a removal has left on only one node.
//!
//! Invariant: a diverged copy is listed whatever becomes of its node, since its disk must not be wiped unseen.
//! Only the machines that the user has written off in a recovery are left out, until they return.

use std::time::{Duration, SystemTime};

use proto::model::{CopyPurpose, Expiry, Node, NodeState, OperationKind, OperationState, SideCopy, Volume};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::error::enumerate;
use crate::features::copies::state::side_copies;
use crate::rules::condition::warning;
use crate::rules::volumes::disks;

/// The swarm deletes no host path, so no command could end its problem.
const HOST_PATH_SHOWN_FOR: Duration = Duration::from_hours(24);

pub(super) fn problems(view: &Tables, volume: &Volume, now: SystemTime) -> Vec<Condition> {
    let listed = copies(volume).filter(|copy| !is_written_off(view, copy));
    listed.map(|copy| judge(view, volume, copy)).chain(of_host_path(view, volume, now)).collect()
}

/// Advises against giving up a machine with writes that the swarm does without, or is about to.
pub(super) fn caution(view: &Tables, node: &Node) -> Option<String> {
    let has_writes = |volume: &Volume| {
        (volume.has_standby() && volume.has_data_on(&node.id))
            || copies(volume).any(|it| *it.node() == node.id)
    };
    let volumes = view.volumes().with_side_copies().filter(|volume| has_writes(volume));
    let names = Vec::from_iter(volumes.map(|volume| volume.id.to_string()));

    (!names.is_empty())
        .then(|| format!("Keep its disk, which may have the only copy of writes to {}.", enumerate(&names)))
}

/// A copy gets an expiry when a revert makes its writes live.
fn copies(volume: &Volume) -> impl Iterator<Item = &SideCopy> {
    side_copies::kept(volume)
        .filter(|copy| copy.purpose == CopyPurpose::Diverged && copy.expiry == Expiry::Never)
}

/// A node that returns sets its data aside at once.
fn is_written_off(view: &Tables, copy: &SideCopy) -> bool {
    let is_ready = disks::holder(view, &copy.place).is_some_and(|node| node.status.state == NodeState::Ready);
    side_copies::was_lost_with_swarm(copy) && copy.may_be_live() && !is_ready
}

fn judge(view: &Tables, volume: &Volume, copy: &SideCopy) -> Condition {
    let id = &copy.id;
    let name = &volume.id;
    let time = side_copies::time_of(copy);
    let node = disks::hostname(view, &copy.place);

    let holder = disks::holder(view, &copy.place).filter(|holder| !holder.has_left());
    let absent = || format!("{node}, which {}", disks::condition(view, &copy.place));
    let (place, access) = match holder.map(|holder| holder.status.state) {
        Some(NodeState::Ready) => (
            node.to_owned(),
            format!("Look at it in the data root of {node}: `ls volumes/.copies/{id}-*/data`."),
        ),
        Some(_) => (absent(), format!("Bring {node} back with its disk to reach the data.")),
        None => (absent(), format!("Let {node} join again with its disk to reach the data.")),
    };

    let is_removed = volume.copies().all(|copy| !copy.has_data);
    let was_current = copy.place.has_data;
    let (state, reason) = if is_removed && side_copies::newest_kept(volume) == Some(copy) {
        (
            "last",
            format!("the volume was removed or released, and its last state, from {time}, is on {place}"),
        )
    } else if side_copies::was_lost_with_swarm(copy) {
        ("diverged", format!("it was recovered from a backup; later writes are only on {place}"))
    } else if was_current {
        let cause = format!("it has used older data since its node was given up at {time}");
        ("diverged", format!("{cause}; later writes are only on {place}"))
    } else {
        ("diverged", format!("a former standby has its data from {time}, which no task uses, on {place}"))
    };

    let remedy = format!(
        "{access} Return to it: `swarmctl volume revert {name} {id}`. Give it up for good: `swarmctl volume copy \
         rm {name} {id}`"
    );
    warning(ProblemCode::DataDiverged, &format!("{state} copy {id}"), &reason, &remedy)
}

/// The old files of a host path stay in place, and become no side copy.
fn of_host_path(view: &Tables, volume: &Volume, now: SystemTime) -> Option<Condition> {
    let path = volume.kind.host_path().filter(|_| !volume.former.is_empty())?;
    let promotions = view.volume_operations().iter().filter(|operation| {
        matches!(operation.kind, OperationKind::Promotion(_))
            && matches!(operation.state, OperationState::Switched | OperationState::Done)
            && operation.volumes.contains(&volume.id)
    });
    let at = promotions.map(|it| it.meta.created_at).max().filter(|at| now < *at + HOST_PATH_SHOWN_FOR)?;

    let time = humantime::format_rfc3339_seconds(at);
    let nodes = Vec::from_iter(volume.former.iter().map(|copy| disks::hostname(view, copy))).join(" or ");
    let reason = format!("it failed over to older data at {time}; later writes are only on {nodes}");
    let remedy = format!("Save what you need from {path} there. This warning ends after a day.");
    Some(warning(ProblemCode::DataDiverged, "diverged", &reason, &remedy))
}
