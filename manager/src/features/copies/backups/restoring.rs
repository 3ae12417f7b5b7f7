//! Restores one group from a backup.
//!
//! 1. Record the incoming copies, check their node, and pull the images there.
//! 2. Have restic fill the copies while the tasks run. After a permanent failure they are discarded.
//! 3. Hold the volumes, which stops the tasks. Those on a lost node are not waited for.
//! 4. [Switch](crate::features::copies::operations::switch).
//!
//! An attempt that finds that the copies may be live continues with step 3.
//!
//! Invariant: nothing stops and nothing is replaced until all copies are complete.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::backup::{Download, restic_command};
use proto::copy::outcome;
use proto::model::{
    Backup, BackupId, BackupPart, BackupSnapshot, CopyId, CopyPurpose, NodeId, NodeState, OperationId,
    OperationKind, PartState, Restore, Volume, VolumeCopy, VolumeKind, VolumeName,
};
use proto::printable::abridged_to;
use raft_store::{Tables, Transaction};

use super::inspection::{self, Inspector};
use super::repositories::{Access, Locks, RepositoryId};
use super::{records, targets};
use crate::error::Error;
use crate::features::copies::operations::attempt::Attempt;
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::{lifecycle, preflight, reverting};
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::per_node;
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::rules::volumes::{disks, edit, listing};

/// Limits a node's text before it is stored.
const MAX_DAMAGE_BYTES: usize = 600;

/// Why copies could not be filled.
pub enum DownloadError {
    /// The repository has not given the data back, which is the backup's fault.
    Damaged(String),
    Other(Failure),
}

impl<E: Into<Failure>> From<E> for DownloadError {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

/// Each of `names` is a volume's name in the backup, and the name that it gets.
pub fn start(
    tx: &mut Transaction,
    backup: &Backup,
    names: &[(VolumeName, VolumeName)],
    node: &NodeId,
    keep: Option<Duration>,
) -> Result<OperationId, Error> {
    let sources = BTreeMap::from_iter(names.iter().map(|(source, name)| (name.clone(), source.clone())));
    let volumes = Vec::from_iter(sources.keys().cloned());
    groups(tx, &volumes).iter().for_each(|group| group.pin(tx));

    for (source, name) in names {
        let (part, _) = recorded(backup, source)?;
        if name.is_per_node() {
            // Whatever the node has under that name is set aside like any current data.
            let node = tx.node(node).cloned().ok_or_else(|| Error::not_found("node", node))?;
            per_node::record(tx, name, part.kind.host_path(), &node);
        } else if tx.volumes().get(name).is_none() {
            edit::save(tx, new_volume(part, name));
        }
    }

    // The pruner spares a backup only once it sees this operation.
    tx.expect_unchanged(&backup.id);
    let keep = keep.unwrap_or_else(|| side_copies::keep_time(tx, &volumes));
    let stack = reverting::stack_of(tx, &CopySet::new(node, &volumes));
    let restore = Restore { backup: backup.id.clone(), node: node.clone(), sources, keep };
    lifecycle::start(tx, stack, volumes, OperationKind::Restore(restore))
}

/// Under a new name, any part becomes a named volume, which stays in the stack if its name says so.
pub(super) fn new_volume(part: &BackupPart, name: &VolumeName) -> Volume {
    if *name == part.volume {
        return Volume { owner: part.stack.clone(), ..Volume::new(name.clone(), part.kind.clone()) };
    }
    let owner = part.stack.clone().filter(|stack| name.as_str().starts_with(&format!("{stack}_")));
    Volume { owner, ..Volume::new(name.clone(), VolumeKind::Named) }
}

/// The groups in which the volumes are now.
pub(super) fn groups(view: &Tables, volumes: &[VolumeName]) -> Vec<Group> {
    let mut groups = Vec::from_iter(volumes.iter().filter_map(|name| group::of_volume(view, name).ok()));
    groups.dedup();
    groups
}

/// Says why the present data of the volumes is out of reach, if they go to another node for that reason.
pub(super) fn outage(view: &Tables, volumes: &[VolumeName], node: &NodeId) -> Option<String> {
    let mut elsewhere = side_copies::stored(view, volumes).filter(|volume| volume.node() != Some(node));
    elsewhere.find_map(|volume| listing::outage(view, volume))
}

pub async fn run(attempt: &Attempt<'_>, locks: &Locks, restore: &Restore) -> Result<(), Failure> {
    let copies = attempt.side_copies(&restore.node, CopyPurpose::Incoming).await?;
    let may_be_live = copies.records(&attempt.view()).any(|copy| copy.may_be_live());
    if !may_be_live {
        let prepared = Box::pin(prepare(attempt, locks, restore, &copies)).await;
        if let Err(Failure::Permanent(_)) = prepared {
            attempt.save(|tx| copies.discard(tx)).await?;
        }
        prepared?;
    }

    failpoint::reached("restore: downloaded");
    let is_lost = outage(&attempt.view(), &copies.volumes, &restore.node).is_some();
    let old = if is_lost {
        // The lost node may have newer data than the backup, which must never expire unseen.
        attempt.hold_without_waiting().await?;
        OldData::Diverged
    } else {
        attempt.hold().await?;
        OldData::Replaced { keep: restore.keep }
    };
    attempt.switch_with(&copies, generation(&copies.id), old, |tx| pin(tx, restore)).await
}

async fn prepare(
    attempt: &Attempt<'_>,
    locks: &Locks,
    restore: &Restore,
    copies: &CopySet,
) -> Result<(), Failure> {
    let inspected = attempt.link.inspect(&copies.node, &copies.volumes).await?;
    preflight::check_restore(&attempt.view(), copies, &inspected)?;

    let mut arriving = groups(&attempt.view(), &copies.volumes);
    arriving.retain(|group| group.node != restore.node);

    // Tasks that still run should not stop for an image that the new node cannot get.
    let is_lost = outage(&attempt.view(), &copies.volumes, &restore.node).is_some();
    if !is_lost {
        for group in arriving {
            attempt.announce("pulling the images");
            attempt.link.pull_images(&restore.node, &group.services).await?;
        }
    }

    match download(attempt, locks, &restore.backup, &restore.sources, copies).await {
        Ok(_) => Ok(()),
        Err(DownloadError::Damaged(reason)) => Err(Failure::Permanent(reason)),
        Err(DownloadError::Other(failure)) => Err(failure),
    }
}

/// Fills the copies, and returns their generation. `sources` has each volume's name in the backup.
pub async fn download(
    attempt: &Attempt<'_>,
    locks: &Locks,
    backup: &BackupId,
    sources: &BTreeMap<VolumeName, VolumeName>,
    copies: &CopySet,
) -> Result<u64, DownloadError> {
    let backup = records::find(&attempt.view(), backup.as_str())?.clone();
    let target = targets::find(&attempt.view(), &backup.target)?.clone();
    let access = Access::of(&attempt.view(), &target)?;
    let generation = generation(&copies.id);

    let references = copies.refs(&attempt.view());
    for copy in references {
        let source =
            sources.get(copy.volume_name()).ok_or_else(|| Error::not_found("volume", copy.volume_name()))?;
        let (part, snapshot) = recorded(&backup, source)?;
        attempt.announce(format!("downloading {source} from {}", backup.target));

        let repository = RepositoryId::of(part).name();
        let download =
            Download { copy: Some(copy), generation, snapshot: Some(snapshot.into()), reports_damage: true };
        let command = access.command(&repository, restic_command::Kind::Download(download));
        let lock = locks.lock(&target, &repository).await;
        let answer = attempt.link.call(&copies.node, command).await;
        drop(lock);

        let result = match answer {
            Ok(Some(outcome::Kind::Damaged(damage))) => {
                Err(DownloadError::Damaged(abridged_to(&damage.message, MAX_DAMAGE_BYTES).into()))
            }
            answer => answer.map(drop).map_err(DownloadError::Other),
        };
        Box::pin(record(attempt, locks, &backup, part, result)).await?;
    }
    Ok(generation)
}

/// Brings the part's mark in line with its download. Returns `result`, with the loss as its cause if there is one.
async fn record(
    attempt: &Attempt<'_>,
    locks: &Locks,
    backup: &Backup,
    part: &BackupPart,
    result: Result<(), DownloadError>,
) -> Result<(), DownloadError> {
    let damage = match (&result, &part.state) {
        _ if !inspection::is_supported(&attempt.view()) => return result,
        (Ok(()), PartState::Lost(lost)) if lost.is_corrupt => {
            let clear = |part: &mut BackupPart| part.state = PartState::Saved(lost.snapshot.clone());
            return Ok(attempt.save(|tx| records::edit_part(tx, &backup.id, &part.volume, clear)).await?);
        }
        (Ok(()), PartState::Lost(_)) | (Err(DownloadError::Other(Failure::Permanent(_))), _) => None,
        (Err(DownloadError::Damaged(reason)), _) => Some(reason.clone()),
        _ => return result,
    };

    let inspector = Inspector::new(attempt.store, attempt.term, locks, &backup.target)?;
    if let Err(failure) = inspector.after_download(&backup.id, part, damage.as_deref()).await {
        tracing::warn!(volume = %part.volume, %failure, "the leader cannot look at the volume's repository");
    }

    let loss = match records::part(&attempt.view(), &backup.id, &part.volume).map(|part| &part.state) {
        Some(PartState::Lost(lost)) => {
            format!("backup {} has lost {}: {}", backup.id.short(), part.volume, lost.reason)
        }
        _ => return result,
    };
    result.map_err(|error| match error {
        DownloadError::Damaged(_) => DownloadError::Damaged(loss),
        // The mark was there before, so this failure may have another cause.
        DownloadError::Other(failure) if matches!(part.state, PartState::Lost(_)) => failure.into(),
        DownloadError::Other(_) => Failure::Permanent(loss).into(),
    })
}

/// Each attempt arrives at the same one, so a node skips the volumes that it has downloaded already.
fn generation(copy: &CopyId) -> u64 {
    copy.as_str().bytes().fold(0_u64, |bits, digit| bits.rotate_left(5) ^ u64::from(digit)).max(1)
}

/// Brings tasks to a restored volume that no stack would place for them.
fn pin(tx: &mut Transaction, restore: &Restore) {
    for (name, source) in restore.sources.iter().filter(|(name, _)| !name.is_per_node()) {
        edit::change(tx, name, |volume| {
            volume.is_pinned |=
                volume.kind == VolumeKind::Named && (volume.owner.is_none() || name != source);
        });
    }
    for source in restore.sources.iter().filter(|(name, _)| name.is_per_node()).map(|(_, source)| source) {
        lead_slots(tx, restore, source);
    }
}

/// The replicas that wait for a lost node's own data follow it to the node on which it was restored.
fn lead_slots(tx: &mut Transaction, restore: &Restore, source: &VolumeName) {
    let place = records::part(tx, &restore.backup, source).and_then(|part| part.place.clone());
    let is_lost =
        |place: &VolumeCopy| disks::holder(tx, place).is_none_or(|it| it.status.state == NodeState::Down);
    let Some((lost, node)) = place.filter(is_lost).zip(tx.node(&restore.node).cloned()) else { return };

    edit::change(tx, &source.local_name().into(), |volume| {
        for copy in volume.slot_copies.iter_mut().filter(|copy| copy.place.node == lost.node) {
            copy.place = VolumeCopy { has_data: true, ..VolumeCopy::on(&node) };
        }
    });
}

/// A lost part is tried all the same: its storage may be back, or the damage may have spared it.
fn recorded<'a>(
    backup: &'a Backup,
    volume: &VolumeName,
) -> Result<(&'a BackupPart, &'a BackupSnapshot), Error> {
    let part = backup.parts.iter().find(|part| part.volume == *volume);
    part.and_then(|part| Some((part, part.recorded_snapshot()?)))
        .ok_or_else(|| Error::Precondition(format!("backup {} lacks the volume {volume}", backup.id.short())))
}
