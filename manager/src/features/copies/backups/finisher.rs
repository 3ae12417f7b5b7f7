//! Takes a backup from `Running` to `Finished`, once the operations of all its groups have ended.
//!
//! 1. Mark the parts that are still pending as failed. For a scheduled backup of everything, name the data that it lacks.
//! 2. Write the catalog and the swarm's state to the storage. If that fails, the backup ends with an error.
//! 3. End the backup, and mark those that its schedule no longer keeps as `Removing`, for the `pruner`.

use std::sync::Arc;
use std::time::Duration;

use proto::model::{Backup, BackupId, BackupOrigin, BackupScope, BackupState, PartState};
use raft_store::{Kind, Store, Tables, Transaction};
use restic::SWARM_REPOSITORY;

use super::repositories::{Access, Locks};
use super::{catalog, coverage, inspection, records, retention, targets};
use crate::features::copies::backups::swarm_state::Saver;
use crate::features::copies::inventory;
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::failure::Failure;
use crate::infra::nodes::requests::Tunnels;
use crate::infra::operation::{Due, Executor, Progress};

/// A short outage must not spoil a backup whose volumes are all saved.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(20)];

#[derive(Clone)]
pub struct Finisher {
    pub store: Store,
    pub locks: Locks,
    pub tunnels: Arc<Tunnels>,
}

impl Executor for Finisher {
    const NAME: &'static str = "backup finisher";
    const MAX_CONCURRENT: usize = 16;
    const WATCHES: &'static [Kind] = &[Kind::Backup, Kind::VolumeOperation];

    type Id = BackupId;
    type State = Arc<Backup>;
    type Output = ();
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(BackupId, Due)> {
        let running = view.backups().iter().filter(|backup| backup.state == BackupState::Running);
        running
            .filter(|backup| !is_saving(view, backup))
            .map(|backup| (backup.id.clone(), Due::Now))
            .collect()
    }

    fn load(&self, view: &Tables, id: &BackupId) -> Option<Arc<Backup>> {
        view.backups().get(id).filter(|backup| backup.state == BackupState::Running).cloned()
    }

    async fn attempt(&self, backup: &Arc<Backup>, progress: &Progress<'_>) -> Result<(), Failure> {
        progress.save(|tx| fail_pending_parts(tx, &backup.id)).await?;
        if backup.saved().next().is_none() && backup.scope != BackupScope::Everything {
            return Ok(());
        }
        if backup.scope == BackupScope::Everything && backup.origin != BackupOrigin::Manual {
            self.name_uncovered_data(&backup.id, progress).await?;
        }

        for pause in RETRY_PAUSES {
            match Box::pin(self.publish(backup)).await {
                Err(Failure::Transient(_)) => tokio::time::sleep(pause).await,
                result => return result,
            }
        }
        Box::pin(self.publish(backup)).await
    }

    fn complete(&self, backup: &Arc<Backup>, (): &(), tx: &mut Transaction) {
        finish(tx, backup);
    }

    fn fail(&self, backup: &Arc<Backup>, failure: &Failure, tx: &mut Transaction) {
        records::edit(tx, &backup.id, |backup| {
            backup.error.get_or_insert_with(|| format!("the leader could not finish it: {failure}"));
        });

        // The check says whether the storage has lost `swarm`, and what to do then.
        let target = tx.backup_targets().by_name(&backup.target).map(|target| target.id.clone());
        if let (Some(target), Failure::Permanent(_)) =
            (target.filter(|_| inspection::is_supported(tx)), failure)
        {
            targets::request_check(tx, &target);
        }
        finish(tx, backup);
    }
}

impl Finisher {
    /// A schedule starts its backup without asking the nodes. Their idle volumes are pinned for the next one.
    async fn name_uncovered_data(&self, id: &BackupId, progress: &Progress<'_>) -> Result<(), Failure> {
        let survey =
            Surveyor::new(self.tunnels.clone()).ask(&self.store.view(), &inventory::questions()).await;
        let record = |tx: &mut Transaction| {
            let Some(backup) = tx.backups().get(id) else { return };
            let omissions = coverage::uncovered(tx, &survey, &backup.parts);
            records::edit(tx, id, |backup| backup.parts.extend(omissions));

            let entries = inventory::all(tx, &survey);
            inventory::adopt(tx, &entries);
        };
        Ok(progress.save(record).await?)
    }

    /// Writes what another swarm needs to find the backup, or to take this one's place.
    async fn publish(&self, backup: &Backup) -> Result<(), Failure> {
        let target = targets::find(&self.store.view(), &backup.target)?.clone();
        let _lock = self.locks.lock(&target, SWARM_REPOSITORY).await;
        let view = self.store.view();
        let target = targets::find(&view, &backup.target)?;
        // A recovered swarm finds the backup from which it came at this step.
        if target.is_read_only {
            return Ok(());
        }

        let repository = Access::of(&view, target)?.open(SWARM_REPOSITORY);
        let catalog = catalog::of(&view, target);
        let saver = Saver { store: &self.store, tunnels: &self.tunnels, target, repository: &repository };

        let listing = catalog::write(&repository, target, &catalog, self.store.clock().now());
        let (listed, saved) = tokio::join!(listing, saver.save(backup));
        listed?;
        saved
    }
}

fn is_saving(view: &Tables, backup: &Backup) -> bool {
    let mut operations =
        backup.parts.iter().filter_map(|part| view.volume_operations().get(part.operation.as_ref()?));
    operations.any(|operation| !operation.state.has_ended())
}

fn finish(tx: &mut Transaction, backup: &Backup) {
    fail_pending_parts(tx, &backup.id);
    records::edit(tx, &backup.id, |backup| backup.state = BackupState::Finished);

    if let Some(target) = targets::find_writable(tx, &backup.target).ok().map(|target| target.id.clone()) {
        targets::edit(tx, &target, |target| target.new_catalogs = target.new_catalogs.saturating_add(1));
    }

    let BackupOrigin::Schedule(schedule) = &backup.origin else { return };
    let reason = retention::reason(tx, schedule);
    for expired in retention::expired_after(tx, backup) {
        records::mark_for_removal(tx, &expired, &reason);
    }
}

/// Their operations have failed, or were cancelled.
fn fail_pending_parts(tx: &mut Transaction, id: &BackupId) {
    let Some(mut backup) = tx.backups().get(id).cloned().map(Arc::unwrap_or_clone) else { return };

    for part in backup.parts.iter_mut().filter(|part| part.state == PartState::Pending) {
        let operation = part.operation.as_ref().and_then(|id| tx.volume_operations().get(id));
        let reason = operation.map(|operation| operation.error.as_str()).filter(|error| !error.is_empty());
        part.state = PartState::Failed(reason.unwrap_or("its operation has not saved it").into());
    }
    tx.update(backup);
}
