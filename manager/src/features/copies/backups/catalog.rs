//! The list of backups that a target holds, so that another swarm can find them.
//!
//! Each swarm lists only its own backups, and tags its catalog with its own id of the target.

use std::collections::BTreeSet;
use std::time::SystemTime;

use prost::Message as _;
use proto::backup::Catalog;
use proto::model::{Backup, BackupId, BackupOrigin, BackupState, BackupTarget, Meta, PartState};
use raft_store::{Store, Tables, Transaction};
use restic::{CATALOG_FILE, CATALOG_TAG_PREFIX, Repository, SWARM_REPOSITORY, Snapshot};

use super::repositories::{Access, Locks};
use super::{records, targets};
use crate::error::Error;

/// A backup counts as soon as all its parts have ended, because writing the catalog is its last step.
pub(super) fn of(view: &Tables, target: &BackupTarget) -> Catalog {
    let is_listed = |backup: &&Backup| {
        backup.target == target.name
            && backup.origin != BackupOrigin::Imported
            && backup.state != BackupState::Removing
            && backup.parts.iter().all(|part| part.state != PartState::Pending)
    };
    let listed = view.backups().newest_first().into_iter().filter(is_listed);
    Catalog { backups: listed.map(|backup| records::dated(view, backup)).collect() }
}

pub(super) async fn write(
    repository: &Repository,
    target: &BackupTarget,
    catalog: &Catalog,
    now: SystemTime,
) -> Result<(), restic::Error> {
    // restic refuses empty input, which a catalog without backups would be but for its length.
    let bytes = catalog.encode_length_delimited_to_vec();
    Box::pin(repository.backup_bytes(CATALOG_FILE, &bytes, &[&tag(target), &restic::order_tag(now)])).await?;
    Ok(())
}

/// Rewrites the catalog between two backups, unless the target is read-only.
pub async fn refresh(store: &Store, locks: &Locks, target: &str) -> Result<(), Error> {
    let target = targets::find(&store.view(), target)?.clone();
    let _lock = locks.lock(&target, SWARM_REPOSITORY).await;
    let view = store.view();
    let target = targets::find(&view, &target.name)?;
    if !target.is_read_only {
        let repository = Access::of(&view, target)?.open(SWARM_REPOSITORY);
        write(&repository, target, &of(&view, target), store.clock().now()).await?;
    }
    Ok(())
}

/// Reads this swarm's newest catalog, which may know more than a recovered state.
pub async fn read_own(view: &Tables, target: &str) -> Result<Vec<Backup>, Error> {
    let target = targets::find(view, target)?;
    let repository = Access::of(view, target)?.open(SWARM_REPOSITORY);
    let newest = repository.snapshots().await?.into_iter().find(|snapshot| is_own(snapshot, target));

    match newest {
        Some(snapshot) => read(&repository, &snapshot, target).await,
        None => Ok(Vec::new()),
    }
}

/// Looks for these backups in this swarm's catalogs. The newest one lacks those that the store had forgotten by then.
pub(super) async fn find_own(
    repository: &Repository,
    snapshots: &[Snapshot],
    target: &BackupTarget,
    mut wanted: BTreeSet<BackupId>,
) -> Result<Vec<Backup>, Error> {
    let mut found = Vec::new();
    for snapshot in snapshots.iter().filter(|snapshot| is_own(snapshot, target)) {
        if wanted.is_empty() {
            break;
        }
        let listed = read(repository, snapshot, target).await?;
        found.extend(listed.into_iter().filter(|backup| wanted.remove(&backup.id)));
    }
    Ok(found)
}

/// The backups among `states` that the store does not know.
pub(super) fn unknown(view: &Tables, states: &BTreeSet<String>) -> BTreeSet<BackupId> {
    let ids = states.iter().map(|id| BackupId::from(id.as_str()));
    ids.filter(|id| view.backups().get(id).is_none()).collect()
}

/// Records backups that [`find_own`] has found.
pub(super) fn adopt(tx: &mut Transaction, backups: &[Backup]) {
    for backup in backups {
        if tx.backups().get(&backup.id).is_none() && tx.backups().len() < Backup::LIMIT {
            tx.create(backup.clone());
        }
    }
}

/// Reads the newest catalog of each swarm.
pub(super) async fn import(repository: &Repository, target: &BackupTarget) -> Result<Vec<Backup>, Error> {
    let mut writers = BTreeSet::new();
    let mut snapshots = repository.snapshots().await?;
    snapshots.retain(|snapshot| {
        snapshot.tags.iter().any(|tag| tag.starts_with(CATALOG_TAG_PREFIX) && writers.insert(tag.clone()))
    });

    let mut backups = Vec::new();
    for snapshot in snapshots {
        let listed = read(repository, &snapshot, target).await?;
        backups.extend(listed.into_iter().map(|backup| Backup { origin: BackupOrigin::Imported, ..backup }));
    }
    Ok(backups)
}

async fn read(
    repository: &Repository,
    snapshot: &Snapshot,
    target: &BackupTarget,
) -> Result<Vec<Backup>, Error> {
    let catalog = Catalog::decode_length_delimited(&*repository.dump(&snapshot.id, CATALOG_FILE).await?)
        .map_err(|error| Error::Precondition(format!("cannot read the target's list of backups: {error}")))?;

    let record = |listed| {
        Ok(Backup {
            meta: Meta::default(),
            target: target.name.clone(),
            state: BackupState::Finished,
            ..Backup::try_from(listed)?
        })
    };
    catalog.backups.into_iter().map(record).collect()
}

pub(super) fn is_own(snapshot: &Snapshot, target: &BackupTarget) -> bool {
    snapshot.has_tag(&tag(target))
}

fn tag(target: &BackupTarget) -> String {
    format!("{CATALOG_TAG_PREFIX}{}", target.id)
}
