//! Deletes the data of the backups that are `Removing`, and the catalogs that newer ones have replaced.
//!
//! 1. Write a catalog without these backups, and delete the earlier catalogs and the backups' states of the swarm.
//! 2. Delete their snapshots from each volume's repository.
//! 3. Remove the records of the backups that have no snapshot left. The others wait for the next attempt.
//!
//! Invariant: a record goes only after all its snapshots, unless their repository is too damaged to delete them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::backup::{Forget, restic_command};
use proto::model::{
    Backup, BackupState, BackupTarget, BackupTargetId, NodeId, NodeState, PruneFailure, VolumeName,
};
use raft_store::{Kind, Store, Tables, Transaction};
use restic::{SWARM_REPOSITORY, Snapshot};

use super::repositories::{Access, Locks, RepositoryId};
use super::{catalog, losses, records, targets};
use crate::features::copies::backups::swarm_state::{unneeded_images, whole_states};
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::link::Link;
use crate::infra::operation::{Due, Executor, Progress};
use crate::rules::volumes::disks;

const MAX_BACKOFF: Duration = Duration::from_hours(1);
/// Each makes the listings of `swarm` longer, so they go even if no backup expires.
const MAX_CATALOGS: u32 = 32;

#[derive(Clone)]
pub struct Pruner {
    pub store: Store,
    pub link: Link,
    pub locks: Locks,
}

impl Executor for Pruner {
    const NAME: &'static str = "backup pruner";
    const MAX_CONCURRENT: usize = 4;
    const WATCHES: &'static [Kind] = &[Kind::Backup, Kind::BackupTarget];

    type Id = BackupTargetId;
    type State = Arc<BackupTarget>;
    type Output = ();
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(BackupTargetId, Due)> {
        let now = self.store.clock().now();
        let due = |target: &BackupTarget| {
            let wait =
                target.prune_failure.as_ref().and_then(|failure| failure.retry_at.duration_since(now).ok());
            wait.map_or(Due::Now, Due::In)
        };

        let has_work =
            |target: &BackupTarget| target.new_catalogs >= MAX_CATALOGS || !marked(view, target).is_empty();
        let targets = view.backup_targets().iter().filter(|target| has_work(target));
        targets.map(|target| (target.id.clone(), due(target))).collect()
    }

    fn load(&self, view: &Tables, id: &BackupTargetId) -> Option<Arc<BackupTarget>> {
        view.backup_targets().get(id).filter(|target| !target.is_read_only).cloned()
    }

    async fn attempt(&self, target: &Arc<BackupTarget>, progress: &Progress<'_>) -> Result<(), Failure> {
        let access = Access::of(&self.store.view(), target)?;
        let mut backups = marked(&self.store.view(), target);

        // One damaged repository must not let all others grow.
        let mut result = Box::pin(self.prune_swarm_repository(target, &access, &backups, progress)).await;
        let repositories = by_repository(&backups);
        let pruned_catalogs = if result.is_ok() { target.new_catalogs } else { 0 };
        if result.is_err() {
            backups.clear();
        }

        for ((volume, repository), ids) in repositories {
            if let Err(failure) =
                Box::pin(self.prune_volume(target, &access, &volume, &repository, &ids)).await
            {
                backups.retain(|backup| !ids.contains(&backup.id.to_string()));
                result = Err(Failure::Transient(format!("volume {volume}: {failure}")));
            }
        }

        let record = |tx: &mut Transaction| {
            backups.iter().for_each(|backup| tx.remove(&backup.id));
            targets::edit(tx, &target.id, |it| {
                it.new_catalogs = it.new_catalogs.saturating_sub(pruned_catalogs);
            });
        };
        progress.save(record).await?;
        result
    }

    fn complete(&self, target: &Arc<BackupTarget>, (): &(), tx: &mut Transaction) {
        set_failure(tx, &target.id, None);
    }

    fn fail(&self, target: &Arc<BackupTarget>, failure: &Failure, tx: &mut Transaction) {
        let attempts = target.prune_failure.as_ref().map_or(0, |failure| failure.attempts) + 1;
        let reason = losses::storage_error(target).unwrap_or_else(|| failure.to_string());
        let retry_at = tx.now() + Duration::from_secs(4_u64.saturating_pow(attempts)).min(MAX_BACKOFF);
        set_failure(tx, &target.id, Some(PruneFailure { reason, attempts, retry_at }));
    }
}

impl Pruner {
    /// Takes the backups out of the catalog, and deletes the earlier catalogs too.
    async fn prune_swarm_repository(
        &self,
        target: &BackupTarget,
        access: &Access,
        backups: &[Arc<Backup>],
        progress: &Progress<'_>,
    ) -> Result<(), Failure> {
        let _lock = self.locks.lock(target, SWARM_REPOSITORY).await;
        let repository = access.open(SWARM_REPOSITORY);
        let snapshots = repository.snapshots().await?;

        // An earlier catalog may be the only record of a backup that no check has found yet.
        let unknown = catalog::unknown(&self.store.view(), &whole_states(&snapshots));
        let found = catalog::find_own(&repository, &snapshots, target, unknown).await?;
        for backups in found.chunks(records::PER_ENTRY) {
            progress.save(|tx| catalog::adopt(tx, backups)).await?;
        }

        let remaining = catalog::of(&self.store.view(), target);
        catalog::write(&repository, target, &remaining, self.store.clock().now()).await?;

        let is_obsolete = |snapshot: &&Snapshot| {
            catalog::is_own(snapshot, target)
                || backups.iter().any(|backup| snapshot.has_tag(&restic::backup_tag(backup.id.as_str())))
        };
        let (mut obsolete, kept): (Vec<_>, Vec<_>) = snapshots.iter().partition(is_obsolete);
        obsolete.extend(unneeded_images(&kept));

        let obsolete = Vec::from_iter(obsolete.iter().map(|snapshot| snapshot.id.as_str()));
        Ok(repository.forget(&obsolete).await?)
    }

    async fn prune_volume(
        &self,
        target: &BackupTarget,
        access: &Access,
        volume: &VolumeName,
        repository: &str,
        backup_ids: &[String],
    ) -> Result<(), Failure> {
        let _lock = self.locks.lock(target, repository).await;

        // Only the volume's own node can tell at once that a lock of its killed restic is stale.
        let node = ready_node(&self.store.view(), volume);
        if let Some(node) = node {
            let forget = restic_command::Kind::Forget(Forget { backup_ids: backup_ids.to_vec() });
            match self.link.call(&node, access.command(repository, forget)).await {
                // The node may lack restic or the mount.
                Err(Failure::Permanent(_)) => {}
                result => return result.map(drop),
            }
        }

        match access.open(repository).forget_backups(backup_ids).await {
            // No later attempt would do better, and the repository gets no more backups.
            Err(error) if error.is_damage() && target.damaged_repositories.contains(repository) => {
                tracing::info!(target = target.name, repository, %error, "a damaged repository is not pruned");
                Ok(())
            }
            result => Ok(result?),
        }
    }
}

fn marked(view: &Tables, target: &BackupTarget) -> Vec<Arc<Backup>> {
    let marked =
        view.backups().iter().filter(|it| it.state == BackupState::Removing && it.target == target.name);
    marked.filter(|backup| !records::is_in_use(view, &backup.id)).cloned().collect()
}

/// The ids of the backups that may have snapshots in each repository. A failed operation may have left some.
fn by_repository(backups: &[Arc<Backup>]) -> BTreeMap<(VolumeName, String), Vec<String>> {
    let mut repositories = BTreeMap::<_, Vec<_>>::new();
    for backup in backups {
        for part in backup.parts.iter().filter(|part| part.operation.is_some()) {
            let repository = (part.volume.clone(), RepositoryId::of(part).name());
            repositories.entry(repository).or_default().push(backup.id.to_string());
        }
    }
    repositories
}

fn ready_node(view: &Tables, volume: &VolumeName) -> Option<NodeId> {
    let node = disks::node_of(view, view.volumes().get(volume)?)?;
    (node.status.state == NodeState::Ready).then(|| node.id.clone())
}

fn set_failure(tx: &mut Transaction, id: &BackupTargetId, prune_failure: Option<PruneFailure>) {
    targets::edit(tx, id, |target| target.prune_failure = prune_failure);
}
