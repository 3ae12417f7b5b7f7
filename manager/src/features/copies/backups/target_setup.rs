//! Adds, changes and resets targets. A storage is stored only after it has answered with these very settings.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::backup::restic_command::Kind;
use proto::backup::{
    self as wire, AddTargetRequest, AddTargetResponse, Catalog, CheckTargetResponse, Done,
    ResetTargetResponse, ResticCommand, UpdateTargetRequest,
};
use proto::capabilities::Capability;
use proto::copy::command;
use proto::model::{
    Backup, BackupStatus, BackupTarget, BackupTargetId, Meta, NameRule, Node, NodeState, Sensitive,
    TargetCheck,
};
use raft_store::{Actor, Store, Tables, Transaction, View};
use restic::{Location, RecoveryKey, SWARM_REPOSITORY};
use tonic::Status;

use super::repositories::Access;
use super::{catalog, inspection, losses, records, targets};
use crate::error::{Error, enumerate, status};
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::link::Link;
use crate::infra::store_wait::until_found;
use crate::rules::{backup_credentials, capabilities};

const PROBES_AT_ONCE: usize = 32;
/// A node's mount may hang.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_LISTED_LOSSES: usize = 20;

pub(super) struct Setup<'a> {
    pub store: &'a Store,
    pub link: &'a Link,
    pub actor: Actor,
}

impl Setup<'_> {
    pub async fn add(&self, request: AddTargetRequest) -> Result<AddTargetResponse, Status> {
        let has_key = request.recovery_key.is_some();
        let mut target = new_target(&self.store.view(), request)?;
        let access = self.connect(&mut target).await?;

        let backups = if has_key {
            self.adopt(&target, &access).await?
        } else {
            self.initialize(&target, &access).await?;
            Vec::new()
        };

        target.check.examined_at = Some(self.store.clock().now());
        self.commit(&target, |tx| tx.create(target.clone())).await?;
        for backups in backups.chunks(records::PER_ENTRY) {
            self.commit(&target, |tx| create_unknown(tx, backups)).await?;
        }

        if !backups.is_empty() && inspection::is_supported(&self.store.view()) {
            self.commit(&target, |tx| _ = targets::request_check(tx, &target.id)).await?;
        }

        let warnings = self.probe(None).await.iter().map(ToString::to_string).collect();
        Ok(AddTargetResponse {
            target: Some((&target).into()),
            imported_backups: backups.len() as u32,
            warnings,
        })
    }

    pub async fn update(&self, request: UpdateTargetRequest) -> Result<(), Status> {
        let stored = targets::find(&self.store.view(), &request.name)?.clone();
        let mut target = updated(stored.clone(), request);

        // Making a target read-only must work while its storage does not.
        if !target.is_read_only || target.storage != stored.storage || target.secret != stored.secret {
            let access = self.connect(&mut target).await?;
            match access.open(SWARM_REPOSITORY).snapshot_ids().await {
                Err(error) if error.is_missing() && target.storage.url == stored.storage.url => {
                    return Err(emptied(&stored).into());
                }
                result => drop(result.map_err(Error::from)?),
            }
            self.check_shared(&target, &access).await?;
        }

        // The leader may have written its own fields during the test.
        let write = |tx: &mut Transaction| {
            targets::edit(tx, &target.id, |current| {
                current.storage.clone_from(&target.storage);
                current.secret.clone_from(&target.secret);
                current.is_read_only = target.is_read_only;
                current.prune_failure = None;
            });
            let is_in_doubt = stored.check.failure.is_some() || losses::storage_loss(&stored).is_some();
            if inspection::is_supported(tx) && (is_in_doubt || target.storage.url != stored.storage.url) {
                targets::request_check(tx, &target.id);
            }
        };
        self.commit(&target, write).await
    }

    pub async fn check(&self, name: &str) -> Result<CheckTargetResponse, Status> {
        let target = self.examine(name).await?;
        let view = self.store.view();
        let (mut lost, present): (Vec<_>, Vec<_>) =
            losses::finished(&view, &target.name).partition(|it| it.is_lost());
        lost.sort_by_key(|backup| Reverse(backup.started_at));

        let describe = |it: &&Arc<Backup>| {
            format!("backup {} is lost: {}", it.id.short(), enumerate(&Vec::from_iter(it.losses())))
        };
        let mut losses = Vec::from_iter(losses::storage_error(&target));
        losses.extend(lost.iter().take(MAX_LISTED_LOSSES).map(describe));
        if lost.len() > MAX_LISTED_LOSSES {
            losses.push(format!("{} older backups are lost too", lost.len() - MAX_LISTED_LOSSES));
        }

        let present = present.iter().filter(|backup| backup.status() != BackupStatus::Failed);
        Ok(CheckTargetResponse { present_backups: present.count() as u32, losses })
    }

    /// Gives up only what is lost after the storage is set up again, since a folder hides all without `swarm`.
    pub async fn reset(&self, name: &str) -> Result<ResetTargetResponse, Status> {
        let target = self.examine(name).await?;
        let access = Access::of(&self.store.view(), &target)?;
        let is_new = target.check.is_empty && !target.is_read_only;
        let target = if is_new {
            self.initialize(&target, &access).await?;
            self.examine(name).await?
        } else {
            target
        };
        if let Some(reason) = losses::storage_error(&target) {
            return Err(Error::Precondition(reason).into());
        }

        let lost = Vec::from_iter(
            losses::finished(&self.store.view(), &target.name).filter(|it| it.is_lost()).cloned(),
        );
        if let Some(busy) = lost.iter().find(|backup| records::is_in_use(&self.store.view(), &backup.id)) {
            return Err(records::busy(busy).into());
        }
        for backups in lost.chunks(records::PER_ENTRY) {
            self.commit(&target, |tx| backups.iter().for_each(|backup| losses::give_up(tx, &backup.id)))
                .await?;
        }

        if is_new {
            let catalog = catalog::of(&self.store.view(), &target);
            let repository = access.open(SWARM_REPOSITORY);
            catalog::write(&repository, &target, &catalog, self.store.clock().now())
                .await
                .map_err(Error::from)?;
        }
        self.commit(&target, |tx| targets::edit(tx, &target.id, |it| it.prune_failure = None)).await?;
        Ok(ResetTargetResponse { lost_backups: lost.len() as u32 })
    }

    /// Has the leader examine the target, and returns it as it is afterwards.
    async fn examine(&self, name: &str) -> Result<BackupTarget, Status> {
        let request = |tx: &mut Transaction| {
            capabilities::check(tx, Capability::CheckedBackups)?;
            if !inspection::checks_run(tx) {
                return Err(Error::Precondition(
                    "backups are not checked during a recovery or a rehearsal".into(),
                ));
            }
            let id = targets::find(tx, name)?.id.clone();
            Ok((targets::request_check(tx, &id), id))
        };
        let (number, id) = self.store.update(&self.actor, request).await.map_err(status)?;

        let answered = |view: &View| match view.backup_targets().get(&id) {
            None => Some(Err(Error::not_found("backup target", name))),
            Some(_) if !inspection::checks_run(view) => {
                Some(Err(Error::Unavailable("the check was stopped".into())))
            }
            Some(target) => (target.check.answered >= number).then(|| Ok(BackupTarget::clone(target))),
        };
        let target = until_found(self.store, answered).await?;
        match &target.check.failure {
            Some(failure) => {
                Err(Error::Precondition(format!("cannot check target {}: {failure}", target.name)).into())
            }
            None => Ok(target),
        }
    }

    /// Gives the URL its usual spelling, and pins the keys of an SFTP server.
    async fn connect(&self, target: &mut BackupTarget) -> Result<Access, Error> {
        check_bucket_lookup(&self.store.view(), target)?;
        let mut storage = backup_credentials::storage(&self.store.view(), target)?;
        target.storage.url = storage.location().to_string();
        target.storage.host_keys = storage.pin_host_keys().await?;
        Access::of(&self.store.view(), target)
    }

    async fn initialize(&self, target: &BackupTarget, access: &Access) -> Result<(), Error> {
        let url = &target.storage.url;
        if is_folder(target) && !tokio::fs::metadata(url).await.is_ok_and(|found| found.is_dir()) {
            return Err(Error::Precondition(format!(
                "this manager has no folder {url}: mount it on every node first"
            )));
        }
        let repository = access.open(SWARM_REPOSITORY);
        repository.init().await?;

        let shared = self.check_shared(target, access).await;
        if shared.is_err() {
            // The empty repository would make this manager's folder pass for the shared one.
            let folder = Path::new(url).join(access.locate().folder);
            if repository.snapshot_ids().await.is_ok_and(|snapshots| snapshots.is_empty()) {
                let _ = tokio::fs::remove_dir_all(folder.join(SWARM_REPOSITORY)).await;
                let _ = tokio::fs::remove_dir(folder).await;
            }
        }
        shared
    }

    /// Returns the backups that the storage holds.
    async fn adopt(&self, target: &BackupTarget, access: &Access) -> Result<Vec<Backup>, Error> {
        let repository = access.open(SWARM_REPOSITORY);
        let backups = catalog::import(&repository, target).await?;
        self.check_shared(target, access).await?;

        if !target.is_read_only {
            // This shows that the credentials may write.
            catalog::write(&repository, target, &Catalog::default(), self.store.clock().now()).await?;
        }
        Ok(backups)
    }

    /// A node that does not answer now checks the folder before each of its backups.
    async fn check_shared(&self, target: &BackupTarget, access: &Access) -> Result<(), Error> {
        if !is_folder(target) {
            return Ok(());
        }
        let failures = self.probe(Some(access.locate())).await;
        let refusal = failures.into_iter().find(|failure| matches!(failure, Failure::Permanent(_)));
        refusal.map_or(Ok(()), |failure| Err(Error::Precondition(failure.to_string())))
    }

    /// Asks all nodes that could make backups now, and returns their failures.
    async fn probe(&self, repository: Option<wire::Repository>) -> Vec<Failure> {
        let probe = command::Kind::Restic(ResticCommand { repository, kind: Some(Kind::Probe(Done {})) });
        let view = self.store.view();

        let mut calls = Vec::new();
        for node in view.nodes().iter() {
            if node.status.state == NodeState::Ready && node.can(Capability::VolumeCopies) {
                let call = self.link.call(&node.id, probe.clone());
                calls.push(async move { tokio::time::timeout(PROBE_TIMEOUT, call).await.ok()?.err() });
            }
        }

        let failures: Vec<Option<Failure>> = stream::iter(calls).buffered(PROBES_AT_ONCE).collect().await;
        failures.into_iter().flatten().collect()
    }

    async fn commit(
        &self,
        target: &BackupTarget,
        write: impl Fn(&mut Transaction) + Sync,
    ) -> Result<(), Status> {
        let written = self.store.update(&self.actor, |tx| {
            capabilities::check(tx, Capability::VolumeCopies)?;
            // The secret may have been removed during the test.
            backup_credentials::secret(tx, target)?;
            write(tx);
            Ok(())
        });
        written.await.map_err(status)
    }
}

fn new_target(view: &Tables, request: AddTargetRequest) -> Result<BackupTarget, Error> {
    capabilities::check(view, Capability::VolumeCopies)?;
    let AddTargetRequest { name, storage, secret, is_read_only, recovery_key } = request;
    NameRule::SERVICE.check(&name).map_err(|reason| Error::Refused { field: "name".into(), reason })?;
    if view.backup_targets().by_name(&name).is_some() {
        return Err(Error::Exists { kind: "backup target", name });
    }

    let key = match recovery_key {
        Some(given) => given.key.parse()?,
        None if is_read_only => {
            return Err(Error::Precondition("a read-only target needs its recovery key".into()));
        }
        None => RecoveryKey::generate(),
    };
    if let Some(twin) =
        view.backup_targets().iter().find(|target| target.recovery_key.expose() == key.expose())
    {
        return Err(Error::Precondition(format!(
            "backup target {} already has this recovery key",
            twin.name
        )));
    }

    Ok(BackupTarget {
        id: BackupTargetId::from_random(rand::random()),
        meta: Meta::default(),
        name,
        storage: storage.unwrap_or_default(),
        secret: Some(secret).filter(|name| !name.is_empty()),
        recovery_key: Sensitive::new(key.expose().into()),
        is_read_only,
        prune_failure: None,
        check: TargetCheck::default(),
        damaged_repositories: [].into(),
        new_catalogs: 0,
    })
}

/// A new URL starts without the settings of the old server.
fn updated(old: BackupTarget, request: UpdateTargetRequest) -> BackupTarget {
    let given = |value: String| Some(value).filter(|value| !value.is_empty());
    let new = request.storage.unwrap_or_default();
    let (kept, kept_secret) = if new.url.is_empty() { (old.storage, old.secret) } else { Default::default() };

    BackupTarget {
        storage: wire::Storage {
            url: given(new.url).unwrap_or(kept.url),
            region: given(new.region).unwrap_or(kept.region),
            ca_pem: given(new.ca_pem).unwrap_or(kept.ca_pem),
            host_keys: given(new.host_keys).unwrap_or(kept.host_keys),
            bucket_lookup: given(new.bucket_lookup).unwrap_or(kept.bucket_lookup),
        },
        secret: given(request.secret).or(kept_secret),
        is_read_only: request.is_read_only.unwrap_or(old.is_read_only),
        ..old
    }
}

/// An earlier node would ignore the setting.
fn check_bucket_lookup(view: &Tables, target: &BackupTarget) -> Result<(), Error> {
    let is_earlier =
        |node: &Node| node.can(Capability::VolumeCopies) && !node.can(Capability::CheckedBackups);
    match view.nodes().iter().find(|node| is_earlier(node) && !target.storage.bucket_lookup.is_empty()) {
        Some(node) => Err(Error::Precondition(format!(
            "node {} runs a version without --bucket-lookup: upgrade it first",
            node.name()
        ))),
        None => Ok(()),
    }
}

fn emptied(target: &BackupTarget) -> Error {
    let check = TargetCheck { is_empty: true, ..TargetCheck::default() };
    Error::Precondition(losses::storage_error(&BackupTarget { check, ..target.clone() }).unwrap_or_default())
}

fn create_unknown(tx: &mut Transaction, backups: &[Backup]) {
    for backup in backups {
        if tx.backups().get(&backup.id).is_none() {
            tx.create(backup.clone());
        }
    }
}

fn is_folder(target: &BackupTarget) -> bool {
    matches!(target.storage.url.parse(), Ok(Location::Folder(_)))
}
