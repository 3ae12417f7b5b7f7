//! Reads and writes the records of side copies, for all volumes of a group at once.
//!
//! Invariant: a side copy is recorded before a node creates it, and stays recorded until it is deleted.

use std::time::Duration;

use proto::copy::SideCopyRef;
use proto::model::{
    CopyId, CopyOptions, CopyPurpose, CopySettings, Expiry, NodeId, SideCopy, Stack, Volume, VolumeName,
};
use raft_store::{Tables, Transaction};
use ring::digest::{SHA256, digest};

use crate::error::Error;
use crate::rules::volumes::edit;

/// The side copies that were made together: one for each volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopySet {
    pub id: CopyId,
    pub node: NodeId,
    pub volumes: Vec<VolumeName>,
}

/// The fate of the current data when a side copy takes its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldData {
    Replaced { keep: Duration },
    Diverged,
}

impl CopySet {
    pub fn new(node: &NodeId, volumes: &[VolumeName]) -> Self {
        Self { id: CopyId::from_random(rand::random()), node: node.clone(), volumes: volumes.to_vec() }
    }

    /// Finds copies on the node that all volumes have, and that were not discarded.
    pub fn find(view: &Tables, volumes: &[VolumeName], node: &NodeId, purpose: CopyPurpose) -> Option<Self> {
        let of_first = view.volumes().get(volumes.first()?)?.side_copies.iter();
        of_first
            .filter(|copy| copy.node() == node && copy.purpose == purpose && !copy.is_discarded())
            .map(|copy| Self { id: copy.id.clone(), node: node.clone(), volumes: volumes.to_vec() })
            .find(|copies| copies.records(view).count() == volumes.len())
    }

    pub fn by_id(view: &Tables, id: &CopyId) -> Option<Self> {
        let volumes =
            Vec::from_iter(view.volumes().with_side_copies().filter(|it| it.side_copy(id).is_some()));
        let node = volumes.first()?.side_copy(id)?.node().clone();
        Some(Self { id: id.clone(), node, volumes: volumes.iter().map(|volume| volume.id.clone()).collect() })
    }

    pub fn records<'a>(&self, view: &'a Tables) -> impl Iterator<Item = &'a SideCopy> {
        stored(view, &self.volumes).filter_map(|volume| volume.side_copy(&self.id))
    }

    pub fn has_purpose(&self, view: &Tables, purpose: CopyPurpose) -> bool {
        self.records(view).any(|copy| copy.purpose == purpose)
    }

    pub fn refs(&self, view: &Tables) -> Vec<SideCopyRef> {
        stored(view, &self.volumes).map(|volume| SideCopyRef::new(volume, &self.id)).collect()
    }

    /// Adds the records that are missing.
    pub fn record(&self, tx: &mut Transaction, purpose: CopyPurpose) {
        let Some(node) = tx.node(&self.node).cloned() else { return };
        for name in &self.volumes {
            edit::change(tx, name, |volume| {
                if volume.side_copy(&self.id).is_none() {
                    volume.side_copies.push(SideCopy::new(self.id.clone(), &node, purpose));
                }
            });
        }
    }

    pub fn edit(&self, tx: &mut Transaction, change: impl Fn(&mut SideCopy)) {
        for name in &self.volumes {
            edit::change(tx, name, |volume| {
                volume.side_copies.iter_mut().filter(|copy| copy.id == self.id).for_each(&change);
            });
        }
    }

    /// Has the janitor delete the copies, and then their records.
    pub fn discard(&self, tx: &mut Transaction) {
        self.edit(tx, |copy| copy.expiry = Expiry::Discarded);
    }

    /// Drops the records of copies that their node does not have.
    pub fn forget(&self, tx: &mut Transaction) {
        for name in &self.volumes {
            edit::change(tx, name, |volume| volume.side_copies.retain(|copy| copy.id != self.id));
        }
    }
}

/// An id at which a repeated step arrives again.
pub fn derived_id(origin: &str) -> CopyId {
    let hash = digest(&SHA256, origin.as_bytes());
    CopyId::from_random(hash.as_ref().iter().take(16).fold(0, |bits, byte| (bits << 8) | u128::from(*byte)))
}

pub fn stored<'a>(view: &'a Tables, names: &[VolumeName]) -> impl Iterator<Item = &'a Volume> {
    names.iter().filter_map(|name| view.volumes().get(name)).map(|volume| &**volume)
}

/// The copies to which a user can return.
pub fn kept(volume: &Volume) -> impl Iterator<Item = &SideCopy> {
    volume.side_copies.iter().filter(|copy| copy.purpose.is_kept() && !copy.is_discarded())
}

pub fn newest_kept(volume: &Volume) -> Option<&SideCopy> {
    kept(volume).max_by_key(|copy| copy.taken_at)
}

/// The instant that the copy shows, for messages.
pub fn time_of(copy: &SideCopy) -> String {
    copy.taken_at
        .map_or_else(|| "an unknown time".into(), |at| humantime::format_rfc3339_seconds(at).to_string())
}

/// Returns whether the copy is the data that a recovery has replaced with a backup.
pub fn was_lost_with_swarm(copy: &SideCopy) -> bool {
    copy.purpose == CopyPurpose::Diverged && copy.place.has_data && copy.taken_at.is_none()
}

/// Returns whether the copy lies beside the last data of a machine that was lost with its swarm. That data is newer,
/// so the choice to make is about it.
pub fn is_superseded(volume: &Volume, copy: &SideCopy) -> bool {
    kept(volume).any(|last| was_lost_with_swarm(last) && last.node() == copy.node() && last.id != copy.id)
}

/// Keeps the histories of stacks from offering a checkpoint that has lost one of its copies.
pub fn expire_checkpoints(tx: &mut Transaction, is_lost: impl Fn(&Tables, &CopyId) -> bool) {
    let now = tx.now();
    for stored in Vec::from_iter(tx.stacks().iter().cloned()) {
        let mut stack = Stack::clone(&stored);
        for checkpoint in stack.history.iter_mut().filter_map(|status| status.checkpoint.as_mut()) {
            if checkpoint.copies.iter().any(|id| is_lost(tx, id)) {
                checkpoint.expires_at = checkpoint.expires_at.min(now);
            }
        }
        if stack != *stored {
            tx.update(stack);
        }
    }
}

pub fn options(view: &Tables, volumes: &[VolumeName]) -> Result<CopyOptions, Error> {
    CopyOptions::of_group(stored(view, volumes).map(|volume| &volume.copy_settings.options))
        .map_err(|conflict| Error::Precondition(conflict.to_string()))
}

/// The longest time for which one of the volumes wants its replaced data kept.
pub fn keep_time(view: &Tables, volumes: &[VolumeName]) -> Duration {
    let times = stored(view, volumes).filter_map(|volume| volume.copy_settings.keep);
    times.max().unwrap_or(CopySettings::DEFAULT_KEEP)
}

/// The lowest limit that one of the volumes has, or 0.
pub fn bytes_per_second(view: &Tables, volumes: &[VolumeName]) -> u64 {
    let limits = stored(view, volumes).map(|volume| volume.copy_settings.bytes_per_second);
    limits.filter(|limit| *limit > 0).min().unwrap_or(0)
}
