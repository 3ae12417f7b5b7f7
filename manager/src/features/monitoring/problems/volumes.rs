//! Finds volumes that wait for a choice, data that no task reads because tasks use another copy, and moves that fail.
//!
//! A service that waits for its volume has a problem of its own.

use std::time::{Duration, SystemTime};

use proto::model::{
    CopyPurpose, Expiry, OperationKind, OperationState, SideCopy, Volume, VolumeKind, VolumeOperation,
    is_cache,
};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::features::copies::operations::{describe, queue};
use crate::features::copies::state::{choice, side_copies};
use crate::rules::condition::{critical, sentence, warning};
use crate::rules::volumes::{disks, listing};

/// An election or a daemon's restart causes fewer failures than this.
const MIN_FAILURES: u32 = 4;
const FAILURE_SHOWN_FOR: Duration = Duration::from_hours(24);

pub(super) fn undecided(view: &Tables, volume: &Volume) -> Option<Condition> {
    volume.is_undecided().then(|| {
        let remedy = sentence(&choice::remedy(view, volume));
        critical(ProblemCode::CopyUndecided, "choose a copy", &choice::facts(view, volume), &remedy)
    })
}

pub(super) fn left_behind(view: &Tables, volume: &Volume) -> Option<Condition> {
    if volume.former.is_empty() || volume.is_undecided() {
        return None;
    }

    let (reason, remedy) = match &volume.kind {
        VolumeKind::Unnamed(mount) if is_cache(&mount.path) => return None,
        VolumeKind::Unnamed(_) => listing::failover(view, volume)?,
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } => other_copies(view, volume)?,
        // The swarm deletes no host path, so no command could end such a problem.
        VolumeKind::HostPath { .. } | VolumeKind::SlotPath(_) => return None,
    };
    Some(warning(ProblemCode::DataLeftBehind, "left behind", &reason, &sentence(&remedy)))
}

fn other_copies(view: &Tables, volume: &Volume) -> Option<(String, String)> {
    if volume.former.iter().all(|copy| disks::holder(view, copy).is_none()) {
        return None;
    }

    let node = disks::hostname(view, volume.current.as_ref()?);
    let (fact, remedy) = listing::left_behind(view, volume)?;
    Some((format!("tasks use the copy on {node}, and {fact}"), remedy))
}

pub(super) fn found_copy(view: &Tables, volume: &Volume) -> Option<Condition> {
    if volume.is_undecided() {
        return None;
    }

    let found =
        volume.side_copies.iter().filter(|it| it.purpose == CopyPurpose::Found && it.expiry == Expiry::Never);
    let copy =
        found.filter(|copy| !side_copies::is_superseded(volume, copy)).max_by_key(|copy| copy.taken_at)?;
    let name = &volume.id;
    let node = disks::hostname(view, &copy.place);
    let arguments = format!("{name} {}", copy.id);

    let mut remedy = format!("`swarmctl volume history {name}` lists all copies with their times");
    let subject = if is_incomplete(view, copy) {
        "an incomplete copy".into()
    } else {
        remedy.push_str(&format!(
            ". It may be older than the present data, or have writes that no other copy has. To put it in place of the \
             present data: `swarmctl volume revert {arguments}`"
        ));
        format!("a copy from {}", side_copies::time_of(copy))
    };
    if listing::is_current_certain(view, volume) {
        remedy.push_str(&format!(". To delete it: `swarmctl volume copy rm {arguments}`"));
    }

    let reason = format!("the restored swarm has found {subject} on node {node}, which no task uses");
    Some(warning(ProblemCode::DataLeftBehind, "copy found", &reason, &remedy))
}

/// Returns whether the node has listed the found copy without a generation.
fn is_incomplete(view: &Tables, copy: &SideCopy) -> bool {
    let has_listed = view.node(copy.node()).is_some_and(|node| !node.owes_inventory);
    has_listed && copy.generation == 0 && !copy.may_be_live()
}

/// Backups and standbys have problems of their own.
pub(super) fn failing_move(view: &Tables, operation: &VolumeOperation, now: SystemTime) -> Option<Condition> {
    let is_move = |it: &VolumeOperation| matches!(it.kind, OperationKind::Move(_) | OperationKind::Revert(_));
    let supersedes = |later: &VolumeOperation| {
        let switches =
            is_move(later) || matches!(later.kind, OperationKind::Promotion(_) | OperationKind::Restore(_));
        switches
            && later.meta.created_at > operation.meta.created_at
            && later.volumes.iter().any(|name| operation.volumes.contains(name))
    };
    let still_exists =
        |volume: &Volume| volume.has_data() && volume.meta.created_at <= operation.meta.updated_at;
    if !is_move(operation) {
        return None;
    }

    let (state, remedy) = match operation.state {
        OperationState::Failed
            if now < operation.meta.updated_at + FAILURE_SHOWN_FOR
                && side_copies::stored(view, &operation.volumes).any(still_exists)
                && !view.volume_operations().iter().any(|later| supersedes(later)) =>
        {
            ("failed", "Fix the cause, and repeat the command.")
        }
        _ if queue::is_paused(operation) => ("is paused", "Fix the cause, and repeat the drain."),
        OperationState::Queued | OperationState::Switching if operation.failures >= MIN_FAILURES => {
            ("keeps failing", "Fix the cause. The managers keep trying: `swarmctl volume operation ls`")
        }
        _ => return None,
    };
    let reason = format!("the {} {state}: {}", describe::title(view, operation), operation.error);
    Some(warning(ProblemCode::MoveFailed, state, &reason, remedy))
}
