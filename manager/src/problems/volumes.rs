//! Finds data that no task reads, because tasks use another copy of the volume.
//!
//! A service that waits for its volume has a problem of its own.

use proto::model::{Volume, VolumeKind};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::condition::warning;
use crate::volumes::{disks, listing};

pub(super) fn left_behind(view: &Tables, volume: &Volume) -> Option<Condition> {
    let (reason, remedy) = match volume.kind {
        VolumeKind::Unnamed(_) => listing::failover(view, volume)?,
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } => other_copies(view, volume)?,
        // The swarm deletes no host path, so no command could end such a problem.
        VolumeKind::HostPath { .. } | VolumeKind::SlotPath(_) => return None,
    };
    Some(warning(ProblemCode::DataLeftBehind, "left behind", &reason, &remedy))
}

/// A restored swarm chooses one of the copies that it finds, which may be the wrong one.
fn other_copies(view: &Tables, volume: &Volume) -> Option<(String, String)> {
    if volume.former.iter().all(|copy| disks::holder(view, copy).is_none()) {
        return None;
    }

    let node = disks::hostname(view, volume.current.as_ref()?);
    let (fact, remedy) = listing::left_behind(view, volume)?;
    Some((format!("tasks use the copy on {node}, and {fact}"), remedy))
}
