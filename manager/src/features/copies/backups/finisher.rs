//! Takes a backup from `Running` to `Finished`, once the operations of all its groups have ended.
//!
//! 1. Mark the parts that are still pending as failed. Add the `remainder`, and start again once that is saved.
//! 2. Write the catalog and the swarm's state to the storage. If that fails, the backup ends with an error.
//! 3. End the backup, and mark those that its schedule no longer keeps as `Removing`, for the `pruner`.

use std::sync::Arc;
use std::time::Duration;

use proto::model::{Backup, BackupId, BackupOrigin, BackupScope, BackupState, PartState};
use raft_store::{Kind, Store, Tables, Transaction};
use restic::SWARM_REPOSITORY;

use super::repositories::{Access, Locks};
use super::{catalog, inspection, records, remainder, retention, targets};
use crate::features::copies::backups::swarm_state::Saver;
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

pub enum Outcome {
    /// Further operations have started.
    Extended,
    Finished,
}

impl Executor for Finisher {
    const NAME: &'static str = "backup finisher";
    const MAX_CONCURRENT: usize = 16;
    const WATCHES: &'static [Kind] = &[Kind::Backup, Kind::VolumeOperation];

    type Id = BackupId;
    type State = Arc<Backup>;
    type Output = Outcome;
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

    async fn attempt(&self, backup: &Arc<Backup>, progress: &Progress<'_>) -> Result<Outcome, Failure> {
        progress.save(|tx| fail_pending_parts(tx, &backup.id)).await?;
        if remainder::is_due(&self.store.view(), backup) {
            Box::pin(self.add_remainder(&backup.id, progress)).await?;
        }

        let backup = self.load(&self.store.view(), &backup.id).unwrap_or_else(|| Arc::clone(backup));
        if backup.parts.iter().any(|part| part.state == PartState::Pending) {
            return Ok(Outcome::Extended);
        }
        if backup.saved().next().is_none() && backup.scope != BackupScope::Everything {
            return Ok(Outcome::Finished);
        }

        for pause in RETRY_PAUSES {
            match Box::pin(self.publish(&backup)).await {
                Err(Failure::Transient(_)) => tokio::time::sleep(pause).await,
                result => return result.map(|()| Outcome::Finished),
            }
        }
        Box::pin(self.publish(&backup)).await.map(|()| Outcome::Finished)
    }

    fn complete(&self, backup: &Arc<Backup>, outcome: &Outcome, tx: &mut Transaction) {
        if matches!(outcome, Outcome::Finished) {
            finish(tx, backup);
        }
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
    async fn add_remainder(&self, id: &BackupId, progress: &Progress<'_>) -> Result<(), Failure> {
        let view = self.store.view();
        let survey = Surveyor::new(self.tunnels.clone()).ask(&view, &remainder::questions(&view)).await;
        Ok(progress.save(|tx| remainder::add(tx, id, &survey)).await?)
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
