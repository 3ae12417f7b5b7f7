//! Looks at a target's repositories on the leader, and records what `losses` makes of that.
//!
//! The regular check, a backup and a restore all look in this one way.
//!
//! Invariant: a finding judges only the backups that had finished before the look began. A storage that does not
//! answer is a failure, and never a finding.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    Backup, BackupId, BackupPart, BackupState, BackupTarget, LostSnapshot, PartState, VolumeName,
};
use raft_store::{Actor, Store, Tables, Term, Transaction};

use super::losses::{self, Finding};
use super::repositories::{Access, Locks, RepositoryId};
use super::{catalog, records, targets};
use crate::features::copies::backups::swarm_state::whole_states;
use crate::features::copies::operations::failure::Failure;
use crate::infra::operation::Cancelled;
use crate::rules::capabilities;

/// If more repositories than these are damaged one after the other, the cause is not in them.
const MAX_DAMAGED_IN_A_ROW: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// Lists the snapshots, which downloads nothing.
    Listing,
    /// Also has restic check that all their files are there.
    Examination,
}

pub(super) struct Inspector<'a> {
    store: &'a Store,
    term: Term,
    locks: &'a Locks,
    target: BackupTarget,
    access: Access,
}

/// Why a volume has no repository to which it could be saved.
pub(super) enum Unprovided {
    /// The storage is known not to take it.
    Refused(Failure),
    /// The leader could not find out.
    Unknown(Failure),
}

/// An earlier manager would drop the marks.
pub(super) fn is_supported(view: &Tables) -> bool {
    capabilities::obstacle(view, Capability::CheckedBackups).is_none()
}

/// A recovery begins with the lost swarm's address of the storage, and needs the backups whatever is found there.
pub(super) fn checks_run(view: &Tables) -> bool {
    is_supported(view) && view.cluster().is_some_and(|cluster| cluster.recovery.is_none())
}

/// Lists the repositories of these volumes on any manager, and describes a loss that the backup's record lacks. It
/// leaves a storage that does not answer to the nodes.
pub(super) async fn unrecorded_loss(
    view: &Tables,
    backup: &Backup,
    volumes: &[&VolumeName],
) -> Option<String> {
    let access = Access::of(view, targets::find(view, &backup.target).ok()?).ok()?;
    for (part, _) in backup.saved().filter(|(part, _)| volumes.contains(&&part.volume)) {
        let repository = RepositoryId::of(part);
        let listed = access.open(&repository.name()).snapshot_ids().await;
        let finding =
            listed.map(|ids| Finding::Listed(ids.into_iter().collect())).or_else(finding_in).ok()?;

        if let Some(PartState::Lost(lost)) = losses::part_state(part, &finding) {
            return Some(format!("backup {} has lost {}: {}", backup.id.short(), part.volume, lost.reason));
        }
    }
    None
}

fn finding_in(error: restic::Error) -> Result<Finding, restic::Error> {
    match error {
        _ if error.is_missing() => Ok(Finding::Missing),
        _ if error.is_damage() => Ok(Finding::Damaged(error.detail)),
        _ => Err(error),
    }
}

impl<'a> Inspector<'a> {
    pub fn new(store: &'a Store, term: Term, locks: &'a Locks, target: &str) -> Result<Self, Failure> {
        let view = store.view();
        let target = targets::find(&view, target)?.clone();
        Ok(Self { store, term, locks, access: Access::of(&view, &target)?, target })
    }

    /// Looks at the repository, and returns what it has found once that is recorded.
    pub async fn inspect(&self, repository: &RepositoryId, depth: Depth) -> Result<Finding, Failure> {
        let backups = losses::expected_in(&self.store.view(), &self.target.name, repository);
        let finding = Box::pin(self.observe(repository, depth, &backups)).await.or_else(finding_in)?;

        self.record(repository, &backups, &finding).await?;
        Ok(finding)
    }

    /// Ensures that the volume's current repository is sound. It replaces one only after recording its loss.
    pub async fn provide(&self, volume: &VolumeName) -> Result<(), Unprovided> {
        let mut damage = String::new();
        for _ in 0..MAX_DAMAGED_IN_A_ROW {
            let repository = RepositoryId::current(&self.stored_target(), volume);
            let is_new = losses::expected_in(&self.store.view(), &self.target.name, &repository).is_empty();

            // No regular check has seen a repository without backups.
            let depth = if is_new { Depth::Examination } else { Depth::Listing };
            match self.inspect(&repository, depth).await.map_err(Unprovided::Unknown)? {
                Finding::Missing => self.require_storage().await?,
                Finding::Damaged(detail) => {
                    damage = detail;
                    continue;
                }
                Finding::Listed(_) | Finding::Sound(_) if is_new => {}
                Finding::Listed(_) | Finding::Sound(_) => return Ok(()),
            }

            match self.create(&repository).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_damage() => damage = error.detail,
                Err(error) => return Err(Unprovided::Unknown(error.into())),
            }
            let finding = Finding::Damaged(damage.clone());
            self.record(&repository, &[], &finding).await.map_err(Unprovided::Refused)?;
        }

        let reason = format!("each new repository of {volume} is damaged ({damage})");
        Err(Unprovided::Refused(Failure::Permanent(reason)))
    }

    /// Records what a download says about a part. `damage` has the words of a node that got wrong data or none.
    pub async fn after_download(
        &self,
        backup: &BackupId,
        part: &BackupPart,
        damage: Option<&str>,
    ) -> Result<(), Failure> {
        let repository = RepositoryId::of(part);
        let depth = if damage.is_some() { Depth::Examination } else { Depth::Listing };
        let finding = self.inspect(&repository, depth).await?;

        // Neither look reads the files' data, so it is the data that is wrong.
        let (Some(reason), Finding::Sound(_)) = (damage, finding) else { return Ok(()) };
        self.save(|tx| {
            records::edit_part(tx, backup, &part.volume, |part| {
                let PartState::Saved(snapshot) = part.state.clone() else { return };
                part.state =
                    PartState::Lost(LostSnapshot { snapshot, reason: reason.into(), is_corrupt: true });
            });
        })
        .await?;

        let is_corrupt = records::part(&self.store.view(), backup, &part.volume)
            .is_some_and(|part| matches!(&part.state, PartState::Lost(lost) if lost.is_corrupt));
        if is_corrupt {
            self.record(&repository, &[], &Finding::Damaged(reason.into())).await?;
        }
        Ok(())
    }

    /// Forgets the lost backups that were removed on purpose: by the swarm from which they were imported, or after
    /// the state from which this swarm was restored. A catalog then lists later backups, but not these.
    pub async fn forget_removed(&self) -> Result<(), Failure> {
        let lost = |view: &Tables| {
            let backups = losses::finished(view, &self.target.name);
            Vec::from_iter(backups.filter(|backup| losses::is_wholly_lost(backup)).cloned())
        };
        let mut removed = lost(&self.store.view());
        if removed.is_empty() {
            return Ok(());
        }

        let lock = self.locks.lock(&self.target, restic::SWARM_REPOSITORY).await;
        let listed = catalog::import(&self.access.open(restic::SWARM_REPOSITORY), &self.target).await?;
        drop(lock);

        let newest = listed.iter().map(|backup| backup.started_at).max();
        let ids = BTreeSet::from_iter(listed.iter().map(|backup| &backup.id));
        removed.retain(|backup| Some(backup.started_at) < newest && !ids.contains(&backup.id));
        for backups in removed.chunks(records::PER_ENTRY) {
            self.save(|tx| backups.iter().for_each(|backup| tx.remove(&backup.id))).await?;
        }
        Ok(())
    }

    /// Records this swarm's backups that the storage has and the store lacks: those that a reset has given up while the
    /// storage was not mounted, and those made after the state from which the swarm was restored.
    pub async fn adopt(&self, unknown: BTreeSet<BackupId>) -> Result<(), Failure> {
        if unknown.is_empty() {
            return Ok(());
        }

        let lock = self.locks.lock(&self.target, restic::SWARM_REPOSITORY).await;
        let repository = self.access.open(restic::SWARM_REPOSITORY);
        let snapshots = repository.snapshots().await?;
        let found = catalog::find_own(&repository, &snapshots, &self.target, unknown).await?;
        drop(lock);

        for backups in found.chunks(records::PER_ENTRY) {
            self.save(|tx| catalog::adopt(tx, backups)).await?;
        }
        Ok(())
    }

    async fn observe(
        &self,
        id: &RepositoryId,
        depth: Depth,
        backups: &[Arc<Backup>],
    ) -> Result<Finding, restic::Error> {
        let repository = self.access.open(&id.name());

        // A listing is not disturbed by other jobs, so it need not wait for a long upload.
        if depth == Depth::Listing {
            let _permit = self.locks.admit_on_leader(&self.target).await;
            let listed = BTreeSet::from_iter(repository.snapshot_ids().await?);
            if !losses::may_be_back(&self.stored_target(), backups, id, &listed) {
                return Ok(Finding::Listed(listed));
            }
        }

        let _lock = self.locks.lock_on_leader(&self.target, &id.name()).await;
        let ids = match id {
            RepositoryId::Swarm => whole_states(&repository.snapshots().await?),
            RepositoryId::Volume(..) => repository.snapshot_ids().await?.into_iter().collect(),
        };
        repository.check().await?;
        Ok(Finding::Sound(ids))
    }

    async fn create(&self, repository: &RepositoryId) -> Result<(), restic::Error> {
        let _lock = self.locks.lock_on_leader(&self.target, &repository.name()).await;
        Box::pin(self.access.open(&repository.name()).create()).await
    }

    /// Fails if not one repository has vanished, but all of them.
    async fn require_storage(&self) -> Result<(), Unprovided> {
        let was_empty = self.stored_target().check.is_empty;
        let finding =
            self.inspect(&RepositoryId::Swarm, Depth::Listing).await.map_err(Unprovided::Unknown)?;

        // What holds for `swarm` probably holds for the repositories of all other volumes.
        let target = self.stored_target();
        if target.check.is_empty != was_empty {
            self.request_check().await.map_err(Unprovided::Refused)?;
        }

        let error = losses::storage_error(&target).filter(|_| finding == Finding::Missing);
        error.map_or(Ok(()), |reason| Err(Unprovided::Refused(Failure::Permanent(reason))))
    }

    async fn request_check(&self) -> Result<(), Failure> {
        self.save(|tx| _ = targets::request_check(tx, &self.target.id)).await
    }

    async fn record(
        &self,
        repository: &RepositoryId,
        backups: &[Arc<Backup>],
        finding: &Finding,
    ) -> Result<(), Failure> {
        let revise = |tx: &mut Transaction, id: &BackupId| {
            let stored = tx.backups().get(id).filter(|backup| backup.state == BackupState::Finished);
            if let Some(revised) = stored.and_then(|backup| losses::revised(backup, repository, finding)) {
                tx.update(revised);
            }
        };

        let changed =
            Vec::from_iter(backups.iter().filter(|it| losses::revised(it, repository, finding).is_some()));
        for backups in changed.chunks(records::PER_ENTRY) {
            self.save(|tx| backups.iter().for_each(|backup| revise(tx, &backup.id))).await?;
        }
        self.save(|tx| {
            targets::edit(tx, &self.target.id, |it| losses::revise_target(it, repository, finding));
        })
        .await
    }

    pub fn stored_target(&self) -> BackupTarget {
        self.store.view().backup_targets().get(&self.target.id).map_or(&self.target, |it| &**it).clone()
    }

    /// A finding says nothing about a target that has got another address meanwhile.
    async fn save(&self, write: impl Fn(&mut Transaction) + Send + Sync) -> Result<(), Failure> {
        let guarded = |tx: &mut Transaction| {
            let stored = tx.backup_targets().get(&self.target.id);
            stored.filter(|target| target.storage == self.target.storage).ok_or(Cancelled)?;
            write(tx);
            Ok(())
        };
        Ok(Box::pin(self.store.update_as_leader(&Actor::System, self.term, guarded)).await?)
    }
}
