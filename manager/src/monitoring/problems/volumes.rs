//! Finds data that no task reads, because tasks use another copy of the volume.
//!
//! A service that waits for its volume has a problem of its own.

use std::path::Path;

use proto::model::{Volume, VolumeKind};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::monitoring::condition::{sentence, warning};
use crate::volumes::{disks, listing};

/// By the Filesystem Hierarchy Standard, programs must cope with the loss of what they keep here.
const CACHE_ROOTS: [&str; 5] = ["/var/cache", "/tmp", "/var/tmp", "/run", "/var/run"];
const CACHE_FOLDERS: [&str; 3] = ["cache", ".cache", "tmp"];

pub(super) fn left_behind(view: &Tables, volume: &Volume) -> Option<Condition> {
    if volume.former.is_empty() {
        return None;
    }

    let (reason, remedy) = match &volume.kind {
        VolumeKind::Unnamed(mount) if is_cache(Path::new(&mount.path)) => return None,
        VolumeKind::Unnamed(_) => listing::failover(view, volume)?,
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } => other_copies(view, volume)?,
        // The swarm deletes no host path, so no command could end such a problem.
        VolumeKind::HostPath { .. } | VolumeKind::SlotPath(_) => return None,
    };
    Some(warning(ProblemCode::DataLeftBehind, "left behind", &reason, &sentence(&remedy)))
}

fn is_cache(path: &Path) -> bool {
    CACHE_ROOTS.iter().any(|root| path.starts_with(root))
        || CACHE_FOLDERS.iter().any(|name| path.ends_with(name))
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
