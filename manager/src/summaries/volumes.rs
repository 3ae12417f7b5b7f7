//! Judges volumes: data that tasks cannot reach, and data that a failover has left behind.

use proto::model::{Volume, VolumeKind};
use proto::stats::{Condition, Query, Severity};

use super::{Snapshot, problem};
use crate::volumes::affinity::{self, Affinity};
use crate::volumes::listing;

/// Returns only the volumes that have a problem. A service that waits for its volume has a problem of its own.
pub(super) fn judged<'a>(
    snapshot: &'a Snapshot,
    query: &'a Query,
) -> impl Iterator<Item = (&'a Volume, Condition)> {
    let view = &snapshot.tables;
    let chosen = view.volumes().filter(|volume| query.stack.is_empty() || volume.is_owned_by(&query.stack));
    chosen.filter_map(|volume| {
        let VolumeKind::Unnamed(mount) = &volume.kind else { return None };
        let service = view.service_by_name(&mount.service)?;
        if affinity::slot_affinity(volume, &service.spec.task) == Affinity::Preferred {
            return None;
        }
        let (fact, remedy) = listing::left_behind(view, volume)?;
        let reason = format!(
            "{}.{} has another volume at {} now, and its {fact}",
            mount.service, mount.slot.0, mount.path
        );
        Some((&**volume, problem(Severity::Warning, "left behind", &reason, &remedy)))
    })
}
