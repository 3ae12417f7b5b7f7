//! Adds and changes targets. A storage is stored only after it has answered with these very settings.

use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::backup::restic_command::Kind;
use proto::backup::{
    self as wire, AddTargetRequest, AddTargetResponse, Catalog, Done, ResticCommand, UpdateTargetRequest,
};
use proto::capabilities::Capability;
use proto::copy::command;
use proto::model::{Backup, BackupTarget, BackupTargetId, Meta, NameRule, NodeState, Sensitive};
use raft_store::{Actor, Store, Tables, Transaction};
use restic::{Location, RecoveryKey, SWARM_REPOSITORY};
use tonic::Status;

use super::repositories::Access;
use super::{catalog, credentials, targets};
use crate::error::{Error, status};
use crate::objects::capabilities;
use crate::volumes::operations::failure::Failure;
use crate::volumes::operations::link::Link;

const PROBES_AT_ONCE: usize = 32;
/// A node's mount may hang.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const IMPORTS_PER_ENTRY: usize = 16;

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

        self.commit(&target, |tx| tx.create(target.clone())).await?;
        for backups in backups.chunks(IMPORTS_PER_ENTRY) {
            self.commit(&target, |tx| create_unknown(tx, backups)).await?;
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
            access.open(SWARM_REPOSITORY).snapshots().await.map_err(Error::from)?;
            self.check_shared(&target, &access).await?;
        }
        self.commit(&target, |tx| tx.update(target.clone())).await
    }

    /// Gives the URL its usual spelling, and pins the keys of an SFTP server.
    async fn connect(&self, target: &mut BackupTarget) -> Result<Access, Error> {
        let mut storage = credentials::storage(&self.store.view(), target)?;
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
        access.open(SWARM_REPOSITORY).init().await?;

        let shared = self.check_shared(target, access).await;
        if shared.is_err() {
            // Nobody will ever learn the key of this empty repository.
            let _ = tokio::fs::remove_dir_all(Path::new(url).join(access.locate().folder)).await;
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
            catalog::write(&repository, target, &Catalog::default()).await?;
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
            credentials::secret(tx, target)?;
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
        },
        secret: given(request.secret).or(kept_secret),
        is_read_only: request.is_read_only.unwrap_or(old.is_read_only),
        prune_failure: None,
        ..old
    }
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
