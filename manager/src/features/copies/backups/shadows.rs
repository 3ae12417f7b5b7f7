//! Finds the shadows that no schedule will use again. Each takes as much room as its volume.

use std::collections::BTreeSet;

use proto::model::{CopyPurpose, Expiry, SideCopy, Volume};
use raft_store::Tables;

use super::coverage;
use crate::features::copies::state::side_copies::CopySet;

pub(super) fn unneeded(view: &Tables) -> Vec<CopySet> {
    let scheduled = coverage::scheduled(view).into_iter();
    // A group's shadows share their id, so one scheduled volume keeps them all.
    let needed =
        BTreeSet::from_iter(scheduled.filter_map(|name| Some(&reusable(view.volumes().get(&name)?)?.id)));

    let idle = view
        .volumes()
        .with_side_copies()
        .filter(|volume| view.volume_operations().by_volume(&volume.id).next().is_none());
    let mut unneeded = Vec::new();
    for volume in idle {
        for shadow in shadows(volume).filter(|shadow| !needed.contains(&shadow.id)) {
            unneeded.push(CopySet {
                id: shadow.id.clone(),
                node: shadow.node().clone(),
                volumes: vec![volume.id.clone()],
            });
        }
    }
    unneeded
}

/// A shadow that was never complete may be what has filled the disk.
fn reusable(volume: &Volume) -> Option<&SideCopy> {
    shadows(volume).filter(|shadow| volume.node() == Some(shadow.node()) && shadow.generation != 0).last()
}

fn shadows(volume: &Volume) -> impl Iterator<Item = &SideCopy> {
    volume
        .side_copies
        .iter()
        .filter(|copy| copy.purpose == CopyPurpose::Shadow && copy.expiry == Expiry::Never)
}
