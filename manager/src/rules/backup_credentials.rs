//! Ties a target to the secret with its credentials. A target always uses the secret's present version.

use proto::backup as wire;
use proto::model::{BackupTarget, DataKind, DataObject};
use raft_store::Tables;
use restic::{Location, Settings, Storage};

use crate::error::Error;

impl From<restic::Invalid> for Error {
    fn from(error: restic::Invalid) -> Self {
        Self::Precondition(error.to_string())
    }
}

pub fn storage(view: &Tables, target: &BackupTarget) -> Result<Storage, Error> {
    let location: Location = target.storage.url.parse()?;
    let needs = |what| Err(Error::Precondition(format!("this target needs --secret: a secret with {what}")));

    match (secret(view, target)?, location) {
        (Some(secret), _) => storage_with(target, secret.spec.data.expose()),
        (None, Location::Folder(_)) => storage_with(target, &[]),
        (None, Location::S3 { .. }) => needs("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        (None, Location::Sftp { .. }) => needs("a private SSH key"),
    }
}

pub(crate) fn secret<'a>(view: &'a Tables, target: &BackupTarget) -> Result<Option<&'a DataObject>, Error> {
    let Some(name) = &target.secret else { return Ok(None) };
    let secret = view
        .data_objects()
        .by_name(DataKind::Secret, name)
        .ok_or_else(|| Error::not_found("secret", name))?;

    match secret.spec.annotations.stack() {
        Some(stack) => Err(Error::Precondition(format!(
            "secret {name:?} belongs to stack {stack}, which could then delete all backups: use one outside of stacks"
        ))),
        None => Ok(Some(secret)),
    }
}

/// Refuses a new version of a secret that its targets could not read.
pub fn check_version(view: &Tables, version: &DataObject) -> Result<(), Error> {
    users(view, version).try_for_each(|target| storage_with(target, version.spec.data.expose()).map(drop))
}

pub fn check_unused(view: &Tables, version: &DataObject) -> Result<(), Error> {
    let Some(BackupTarget { name, .. }) = users(view, version).next() else { return Ok(()) };
    Err(Error::Precondition(format!(
        "secret {:?} is in use by backup target {name}: give that another one with \"swarmctl backup target \
         update {name} --secret SECRET\"",
        version.name()
    )))
}

pub(crate) fn users<'a>(view: &'a Tables, version: &'a DataObject) -> impl Iterator<Item = &'a BackupTarget> {
    let targets = view.backup_targets().iter().map(|target| &**target);
    targets.filter(|target| {
        version.spec.kind == DataKind::Secret && target.secret.as_deref() == Some(version.name())
    })
}

fn storage_with(target: &BackupTarget, secret: &[u8]) -> Result<Storage, Error> {
    let wire::Storage { url, region, ca_pem, host_keys, bucket_lookup } = &target.storage;
    Storage::new(Settings { url, region, ca_pem, host_keys, bucket_lookup }, secret)
        .map_err(|error| Error::Precondition(format!("backup target {}: {error}", target.name)))
}
