//! Deletes the data of the backups that are marked for removal.
//!
//! Invariant: a record goes only after all its snapshots, so no snapshot is left without an owner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::backup::{Forget, restic_command};
use proto::model::{
    Backup, BackupState, BackupTarget, BackupTargetId, NodeId, NodeState, PruneFailure, VolumeName,
};
use raft_store::{Kind, Store, Tables, Transaction};
use restic::{SWARM_REPOSITORY, Snapshot};

use super::repositories::{Access, Locks};
use super::{catalog, records};
use crate::loops::operation::{Due, Executor, Progress};
use crate::recovery::saving::unneeded_images;
use crate::volumes::disks;
use crate::volumes::operations::failure::Failure;
use crate::volumes::operations::link::Link;

const MAX_BACKOFF: Duration = Duration::from_hours(1);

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

        let targets = view.backup_targets().iter().filter(|target| !marked(view, target).is_empty());
        targets.map(|target| (target.id.clone(), due(target))).collect()
    }

    fn load(&self, view: &Tables, id: &BackupTargetId) -> Option<Arc<BackupTarget>> {
        view.backup_targets().get(id).filter(|target| !target.is_read_only).cloned()
    }

    async fn attempt(&self, target: &Arc<BackupTarget>, progress: &Progress<'_>) -> Result<(), Failure> {
        let access = Access::of(&self.store.view(), target)?;
        let mut backups = marked(&self.store.view(), target);

        // One damaged repository must not let all others grow.
        let mut result = Box::pin(self.prune_swarm_repository(target, &access, &backups)).await;
        let volumes = by_volume(&backups);
        if result.is_err() {
            backups.clear();
        }

        for (volume, ids) in volumes {
            if let Err(failure) = Box::pin(self.prune_volume(target, &access, &volume, &ids)).await {
                backups.retain(|backup| !ids.contains(&backup.id.to_string()));
                result = Err(Failure::Transient(format!("volume {volume}: {failure}")));
            }
        }

        progress.save(|tx| backups.iter().for_each(|backup| tx.remove(&backup.id))).await?;
        result
    }

    fn complete(&self, target: &Arc<BackupTarget>, (): &(), tx: &mut Transaction) {
        set_failure(tx, &target.id, None);
    }

    fn fail(&self, target: &Arc<BackupTarget>, failure: &Failure, tx: &mut Transaction) {
        let attempts = target.prune_failure.as_ref().map_or(0, |failure| failure.attempts) + 1;
        let retry_at = tx.now() + Duration::from_secs(4_u64.saturating_pow(attempts)).min(MAX_BACKOFF);
        set_failure(tx, &target.id, Some(PruneFailure { reason: failure.to_string(), attempts, retry_at }));
    }
}

impl Pruner {
    /// Takes the backups out of the catalog, and deletes the earlier catalogs too.
    async fn prune_swarm_repository(
        &self,
        target: &BackupTarget,
        access: &Access,
        backups: &[Arc<Backup>],
    ) -> Result<(), Failure> {
        let _lock = self.locks.lock(&target.name, SWARM_REPOSITORY).await;
        let repository = access.open(SWARM_REPOSITORY);
        let snapshots = repository.snapshots().await?;
        let remaining = catalog::of(&self.store.view(), target);
        catalog::write(&repository, target, &remaining).await?;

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
        backup_ids: &[String],
    ) -> Result<(), Failure> {
        let repository = restic::volume_repository(volume.as_str());
        let _lock = self.locks.lock(&target.name, &repository).await;

        // Only the volume's own node can tell at once that a lock of its killed restic is stale.
        let node = ready_node(&self.store.view(), volume);
        if let Some(node) = node {
            let forget = restic_command::Kind::Forget(Forget { backup_ids: backup_ids.to_vec() });
            match self.link.call(&node, access.command(&repository, forget)).await {
                // The node may lack restic or the mount.
                Err(Failure::Permanent(_)) => {}
                result => return result.map(drop),
            }
        }
        Ok(access.open(&repository).forget_backups(backup_ids).await?)
    }
}

fn marked(view: &Tables, target: &BackupTarget) -> Vec<Arc<Backup>> {
    let marked =
        view.backups().iter().filter(|it| it.state == BackupState::Removing && it.target == target.name);
    marked.filter(|backup| !records::is_in_use(view, &backup.id)).cloned().collect()
}

/// The ids of the backups that may have snapshots of each volume. A failed operation may have left some.
fn by_volume(backups: &[Arc<Backup>]) -> BTreeMap<VolumeName, Vec<String>> {
    let mut volumes = BTreeMap::<_, Vec<_>>::new();
    for backup in backups {
        for part in backup.parts.iter().filter(|part| part.operation.is_some()) {
            volumes.entry(part.volume.clone()).or_default().push(backup.id.to_string());
        }
    }
    volumes
}

fn ready_node(view: &Tables, volume: &VolumeName) -> Option<NodeId> {
    let node = disks::node_of(view, view.volumes().get(volume)?)?;
    (node.status.state == NodeState::Ready).then(|| node.id.clone())
}

fn set_failure(tx: &mut Transaction, id: &BackupTargetId, prune_failure: Option<PruneFailure>) {
    if let Some(target) = tx.backup_targets().get(id).cloned() {
        tx.update(BackupTarget { prune_failure, ..BackupTarget::clone(&target) });
    }
}
