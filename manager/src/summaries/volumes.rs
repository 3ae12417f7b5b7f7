//! Judges volumes: data that tasks cannot reach, and data that a failover has left behind.

use proto::model::Volume;
use proto::stats::{Condition, Query, Severity};

use super::{Snapshot, problem};
use crate::volumes::listing;

/// Returns only the volumes that have a problem. A service that waits for its volume has a problem of its own.
pub(super) fn judged<'a>(
    snapshot: &'a Snapshot,
    query: &'a Query,
) -> impl Iterator<Item = (&'a Volume, Condition)> {
    let view = &snapshot.tables;
    let chosen =
        view.volumes().filter(|volume| query.covers(volume.owner.as_ref().map(|owner| owner.as_str())));
    chosen.filter_map(|volume| {
        let (reason, remedy) = listing::failover(view, volume)?;
        Some((&**volume, problem(Severity::Warning, "left behind", &reason, &remedy)))
    })
}
