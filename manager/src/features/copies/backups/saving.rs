//! Starts a backup, and saves each of its groups in an operation. The `finisher` then ends the backup.
//!
//! 1. Record the *shadows*: side copies on the group's own node, which stay for the next backup.
//! 2. Create the missing repositories, and bring the shadows to one instant of the data.
//! 3. Have the node upload each shadow with restic, while the tasks run.
//! 4. Record the snapshots, in the transaction that ends the operation. The group's parts go from `Pending` to `Saved`.
//!
//! Invariant: the snapshots of a group are recorded together, and come from one generation of its shadows.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::{StreamExt as _, stream};
use proto::backup::restic_command::Kind;
use proto::backup::{self as wire, Done, Upload};
use proto::copy::{Copied, SideCopyRef, outcome};
use proto::model::{
    Backup, BackupId, BackupOrigin, BackupPart, BackupScope, BackupSnapshot, BackupState, BackupTarget,
    CopyPurpose, Meta, OperationId, OperationKind, PartState, VolumeName,
};
use proto::units::rounded_bytes;
use raft_store::Transaction;

use super::inspection::{self, Inspector, Unprovided};
use super::repositories::{Access, Locks, RepositoryId};
use super::{coverage, lapses, losses, records, targets};
use crate::error::Error;
use crate::features::copies::operations::attempt::Attempt;
use crate::features::copies::operations::describe::volume_names;
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::state::group::Group;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::rules::volumes::listing;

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
        state_loss: None,
        removal_reason: None,
    }
}

/// Writes nothing if it fails.
pub(super) fn start(tx: &mut Transaction, mut backup: Backup) -> Result<Backup, Error> {
    let target = targets::find_writable(tx, &backup.target)?.clone();
    let coverage = coverage::plan(tx, &backup.scope)?;
    tx.expect_unchanged(&target.id);
    backup.target.clone_from(&target.name);

    for group in &coverage.groups {
        add_group(tx, &mut backup, &target, group);
    }

    backup.parts.extend(coverage.omissions);
    tx.create(backup.clone());
    Ok(backup)
}

/// Starts the operation that saves the group, and adds its parts. The caller stores the backup.
pub(super) fn add_group(tx: &mut Transaction, backup: &mut Backup, target: &BackupTarget, group: &Group) {
    let (operation, state) = match start_group(tx, backup, group) {
        Ok(operation) => (Some(operation), PartState::Pending),
        Err(error) => (None, PartState::Failed(error.to_string())),
    };
    let parts = group.volumes.iter().map(|name| coverage::part(tx, name, state.clone()));
    backup.parts.extend(parts.map(|part| BackupPart {
        operation: operation.clone(),
        repository: RepositoryId::current(target, &part.volume).number(),
        ..part
    }));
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
    let target = targets::find_writable(&attempt.view(), &backup.target)?.clone();
    let access = Access::of(&attempt.view(), &target)?;
    let shadows = attempt.side_copies(&attempt.source()?, CopyPurpose::Shadow).await?;

    let is_last_attempt =
        backup.origin == BackupOrigin::Manual && attempt.operation.failures >= MANUAL_RETRIES;
    let saving = Saving { attempt, locks, backup, target, access, shadows };
    match saving.run().await {
        Err(Failure::Transient(reason)) if is_last_attempt => Err(Failure::Permanent(reason)),
        result => result,
    }
}

type Repositories = BTreeMap<VolumeName, RepositoryId>;

struct Saving<'a> {
    attempt: &'a Attempt<'a>,
    locks: &'a Locks,
    backup: Backup,
    target: BackupTarget,
    access: Access,
    shadows: CopySet,
}

impl Saving<'_> {
    async fn run(&self) -> Result<(), Failure> {
        let lost_before = self.lost_backups();
        let (repositories, copied) = Box::pin(self.prepare()).await?;

        let mut snapshots = BTreeMap::<_, BackupSnapshot>::new();
        let shadows = self.shadows.refs(&self.attempt.view());
        for shadow in shadows {
            let volume = VolumeName::from(shadow.volume_name());
            let repository = repositories.get(&volume).ok_or_else(|| Error::not_found("volume", &volume))?;
            snapshots.insert(volume, self.upload(shadow, repository, &copied).await?);
        }

        failpoint::reached("backup: uploaded");
        let record = |backup: &mut Backup| {
            for part in &mut backup.parts {
                if let Some((snapshot, repository)) =
                    snapshots.get(&part.volume).zip(repositories.get(&part.volume))
                {
                    part.state = PartState::Saved(snapshot.clone());
                    part.repository = repository.number();
                }
            }
        };
        let outcome = self.outcome(&snapshots, self.lost_backups().saturating_sub(lost_before));
        self.attempt.finish(&outcome, |tx| records::edit(tx, &self.backup.id, record)).await
    }

    /// Provides the repositories, and brings the shadows up to date.
    async fn prepare(&self) -> Result<(Repositories, Copied), Failure> {
        if self.expects_repositories() {
            // This is quick, and spares the tasks a pause while the storage is away.
            let repositories = self.provide_all().await?;
            return Ok((repositories, self.attempt.copy(&self.shadows).await?));
        }

        // A failed copy must not interrupt `init`, which could leave half a repository.
        let (repositories, copied) = tokio::join!(self.provide_all(), self.attempt.copy(&self.shadows));
        Ok((repositories?, copied?))
    }

    fn expects_repositories(&self) -> bool {
        let view = self.attempt.view();
        let was_saved = |name: &VolumeName| {
            view.backups().iter().any(|it| {
                it.target == self.backup.target
                    && it.parts.iter().any(|part| part.volume == *name && part.recorded_snapshot().is_some())
            })
        };
        self.attempt.operation.failures > 0 || self.shadows.volumes.iter().all(was_saved)
    }

    async fn provide_all(&self) -> Result<Repositories, Failure> {
        let volumes = &self.shadows.volumes;
        let providing = Vec::from_iter(volumes.iter().map(|name| self.provide(name)));
        let results: Vec<_> = stream::iter(providing).buffered(INITS_AT_ONCE).collect().await;
        volumes.iter().zip(results).map(|(name, repository)| Ok((name.clone(), repository?))).collect()
    }

    async fn provide(&self, volume: &VolumeName) -> Result<RepositoryId, Failure> {
        let inspector = Inspector::new(self.attempt.store, self.attempt.term, self.locks, &self.target.name)?;
        if inspection::is_supported(&self.attempt.view()) {
            match Box::pin(inspector.provide(volume)).await {
                Ok(()) => {}
                Err(Unprovided::Refused(failure)) => return Err(failure),
                // The node may still reach the storage. The backup will be incomplete, but have the data.
                Err(Unprovided::Unknown(failure)) => {
                    tracing::warn!(%volume, %failure, "the leader cannot look at the volume's repository");
                }
            }
        }

        // This also shows that the node reaches the storage.
        let repository = RepositoryId::current(&inspector.stored_target(), volume);
        self.send(&repository, Kind::Init(Done {})).await?;
        Ok(repository)
    }

    /// Counts the backups that have lost one of the group's volumes.
    fn lost_backups(&self) -> usize {
        let is_lost = |part: &BackupPart| {
            matches!(part.state, PartState::Lost(_)) && self.shadows.volumes.contains(&part.volume)
        };
        losses::finished(&self.attempt.view(), &self.target.name)
            .filter(|it| it.parts.iter().any(is_lost))
            .count()
    }

    async fn upload(
        &self,
        shadow: SideCopyRef,
        repository: &RepositoryId,
        copied: &Copied,
    ) -> Result<BackupSnapshot, Failure> {
        let volume = shadow.volume_name().to_owned();
        self.attempt.announce(format!("uploading {volume} to {}", self.backup.target));

        let upload = Upload {
            copy: Some(shadow),
            generation: copied.generation,
            backup_id: self.backup.id.to_string(),
        };
        let Some(outcome::Kind::Uploaded(snapshot)) = self.send(repository, Kind::Upload(upload)).await?
        else {
            return Err(Failure::Permanent("the node has reported no snapshot".into()));
        };

        // restic counts holes too, for which a restore needs no room.
        let size_bytes = copied.size_bytes.get(&volume).copied().unwrap_or(snapshot.size_bytes);
        let snapshot = wire::Snapshot { taken_at: copied.taken_at, size_bytes, ..snapshot };
        Ok(BackupSnapshot::try_from(snapshot).map_err(Error::from)?)
    }

    async fn send(&self, repository: &RepositoryId, kind: Kind) -> Result<Option<outcome::Kind>, Failure> {
        let repository = repository.name();
        let _lock = self.locks.lock(&self.target, &repository).await;
        self.attempt.link.call(&self.shadows.node, self.access.command(&repository, kind)).await
    }

    fn outcome(&self, snapshots: &BTreeMap<VolumeName, BackupSnapshot>, newly_lost: usize) -> String {
        let added = rounded_bytes(snapshots.values().map(|snapshot| snapshot.added_bytes as f32).sum());
        let volumes = volume_names(&self.shadows.volumes);
        let mut sentences =
            vec![format!("Saved {volumes} to {}, with {added} of new data.", self.target.name)];

        if newly_lost > 0 {
            sentences.push(format!(
                "Warning: the storage has lost {newly_lost} of the earlier backups: see \"swarmctl status\"."
            ));
        }

        let view = self.attempt.view();
        let empty = snapshots.iter().filter(|(_, snapshot)| snapshot.size_bytes == 0);
        let emptied = empty.filter_map(|(volume, _)| lapses::newly_emptied(&view, volume));
        sentences.extend(emptied.map(|emptied| format!("Warning: {}.", emptied.fact())));
        sentences.join(" ")
    }
}
