//! Starts a backup, and saves each of its groups in an operation. The `finisher` then ends the backup.
//!
//! Invariant: the snapshots of a group are recorded together, and come from one generation of its shadows.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::{StreamExt as _, stream};
use proto::backup::restic_command::Kind;
use proto::backup::{self as wire, Done, Upload};
use proto::copy::{Copied, SideCopyRef, outcome};
use proto::model::{
    Backup, BackupId, BackupOrigin, BackupPart, BackupScope, BackupSnapshot, BackupState, CopyPurpose, Meta,
    OperationId, OperationKind, PartState, VolumeName,
};
use proto::units::rounded_bytes;
use raft_store::Transaction;

use super::repositories::{Access, Locks};
use super::{coverage, records, targets};
use crate::error::Error;
use crate::volumes::group::Group;
use crate::volumes::listing;
use crate::volumes::operations::attempt::Attempt;
use crate::volumes::operations::describe::volume_names;
use crate::volumes::operations::failure::Failure;
use crate::volumes::operations::lifecycle;
use crate::volumes::side_copies::{self, CopySet};

/// Somebody waits for a manual backup, so it gives up after half a minute. A scheduled one outlasts a reboot.
const MANUAL_RETRIES: u32 = 5;
/// Each derives a key, which takes a core and 60 MiB.
const INITS_AT_ONCE: usize = 4;

/// A backup without parts, for [`start`].
pub(super) fn draft(id: BackupId, scope: BackupScope, target: &str, now: SystemTime) -> Backup {
    Backup {
        id,
        meta: Meta::default(),
        target: target.into(),
        scope,
        origin: BackupOrigin::Manual,
        state: BackupState::Running,
        started_at: now,
        parts: Vec::new(),
        error: None,
        verification: None,
    }
}

/// Writes nothing if it fails.
pub(super) fn start(tx: &mut Transaction, mut backup: Backup) -> Result<Backup, Error> {
    let target = targets::find_writable(tx, &backup.target)?.clone();
    let coverage = coverage::plan(tx, &backup.scope)?;
    tx.expect_unchanged(&target.id);
    backup.target = target.name;

    for group in &coverage.groups {
        let (operation, state) = match start_group(tx, &backup, group) {
            Ok(operation) => (Some(operation), PartState::Pending),
            Err(error) => (None, PartState::Failed(error.to_string())),
        };
        let parts = group.volumes.iter().map(|name| coverage::part(tx, name, state.clone()));
        backup.parts.extend(parts.map(|part| BackupPart { operation: operation.clone(), ..part }));
    }

    backup.parts.extend(coverage.omissions);
    tx.create(backup.clone());
    Ok(backup)
}

fn start_group(tx: &mut Transaction, backup: &Backup, group: &Group) -> Result<OperationId, Error> {
    let outage = side_copies::stored(tx, &group.volumes).find_map(|volume| listing::outage(tx, volume));
    match outage {
        Some(outage) if backup.origin == BackupOrigin::Manual => Err(Error::Precondition(outage)),
        _ => lifecycle::start_on(tx, group, OperationKind::Backup(backup.id.clone())),
    }
}

pub async fn run(attempt: &Attempt<'_>, locks: &Locks, id: &BackupId) -> Result<(), Failure> {
    let backup = records::find(&attempt.view(), id.as_str())?.clone();
    let access = Access::of(&attempt.view(), targets::find_writable(&attempt.view(), &backup.target)?)?;
    let shadows = attempt.side_copies(&attempt.source()?, CopyPurpose::Shadow).await?;

    let is_last_attempt =
        backup.origin == BackupOrigin::Manual && attempt.operation.failures >= MANUAL_RETRIES;
    let saving = Saving { attempt, locks, backup, access, shadows };
    match saving.run().await {
        Err(Failure::Transient(reason)) if is_last_attempt => Err(Failure::Permanent(reason)),
        result => result,
    }
}

struct Saving<'a> {
    attempt: &'a Attempt<'a>,
    locks: &'a Locks,
    backup: Backup,
    access: Access,
    shadows: CopySet,
}

impl Saving<'_> {
    async fn run(&self) -> Result<(), Failure> {
        let copied = Box::pin(self.prepare()).await?;

        let mut snapshots = BTreeMap::new();
        let shadows = self.shadows.refs(&self.attempt.view());
        for shadow in shadows {
            let volume = VolumeName::from(shadow.volume_name());
            snapshots.insert(volume, self.upload(shadow, &copied).await?);
        }

        failpoint::reached("backup: uploaded");
        let record = |backup: &mut Backup| {
            for part in &mut backup.parts {
                if let Some(snapshot) = snapshots.get(&part.volume) {
                    part.state = PartState::Saved(snapshot.clone());
                }
            }
        };
        self.attempt.finish(&self.outcome(&snapshots), |tx| records::edit(tx, &self.backup.id, record)).await
    }

    /// Provides the repositories, and brings the shadows up to date.
    async fn prepare(&self) -> Result<Copied, Failure> {
        if self.expects_repositories() {
            // This takes no time, and spares the tasks a pause while the storage is away.
            self.init_all().await?;
            return self.attempt.copy(&self.shadows).await;
        }

        // A failed copy must not interrupt `init`, which could leave half a repository.
        let (initialized, copied) = tokio::join!(self.init_all(), self.attempt.copy(&self.shadows));
        initialized.and(copied)
    }

    fn expects_repositories(&self) -> bool {
        let view = self.attempt.view();
        let was_saved = |name| {
            view.backups().iter().any(|it| it.target == self.backup.target && it.snapshot(name).is_some())
        };
        self.attempt.operation.failures > 0 || self.shadows.volumes.iter().all(was_saved)
    }

    async fn init_all(&self) -> Result<(), Failure> {
        let inits = Vec::from_iter(
            self.shadows.volumes.iter().map(|name| self.send(name.as_str(), Kind::Init(Done {}))),
        );
        let results: Vec<_> = stream::iter(inits).buffered(INITS_AT_ONCE).collect().await;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    async fn upload(&self, shadow: SideCopyRef, copied: &Copied) -> Result<BackupSnapshot, Failure> {
        let volume = shadow.volume_name().to_owned();
        self.attempt.announce(format!("uploading {volume} to {}", self.backup.target));

        let upload = Upload {
            copy: Some(shadow),
            generation: copied.generation,
            backup_id: self.backup.id.to_string(),
        };
        let Some(outcome::Kind::Uploaded(snapshot)) = self.send(&volume, Kind::Upload(upload)).await? else {
            return Err(Failure::Permanent("the node has reported no snapshot".into()));
        };

        // restic counts holes too, for which a restore needs no room.
        let size_bytes = copied.size_bytes.get(&volume).copied().unwrap_or(snapshot.size_bytes);
        let snapshot = wire::Snapshot { taken_at: copied.taken_at, size_bytes, ..snapshot };
        Ok(BackupSnapshot::try_from(snapshot).map_err(Error::from)?)
    }

    async fn send(&self, volume: &str, kind: Kind) -> Result<Option<outcome::Kind>, Failure> {
        let repository = restic::volume_repository(volume);
        let _lock = self.locks.lock(&self.backup.target, &repository).await;
        self.attempt.link.call(&self.shadows.node, self.access.command(&repository, kind)).await
    }

    fn outcome(&self, snapshots: &BTreeMap<VolumeName, BackupSnapshot>) -> String {
        let added = rounded_bytes(snapshots.values().map(|snapshot| snapshot.added_bytes as f32).sum());
        format!(
            "Saved {} to {}, with {added} of new data.",
            volume_names(&self.shadows.volumes),
            self.backup.target
        )
    }
}
