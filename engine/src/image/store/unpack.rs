//! Unpacks the layers of an image into a chain of snapshots.
//!
//! Invariant: a snapshot is committed only when its files are on the disk. containerd syncs its own record, but not the files.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use containerd_api::diff::ApplyRequest;
use containerd_api::snapshots::{
    CommitSnapshotRequest, PrepareSnapshotRequest, RemoveSnapshotRequest, StatSnapshotRequest,
};
use containerd_api::{Descriptor, Mount};
use tonic::Code;

use crate::Error;
use crate::blocking::blocking;
use crate::containerd::{Client, failed, new_snapshot, or_absent};
use crate::image::manifest::{self, chain_ids};

const ACTION: &str = "unpack the image";

/// Creates the missing snapshots, and calls `layer` for each that exists. Returns the name of the topmost one, which is
/// empty for an image without layers.
pub(crate) async fn unpack(
    client: &Client,
    snapshotter: &str,
    layers: &[manifest::Descriptor],
    diff_ids: &[String],
    mut layer_done: impl FnMut(),
) -> Result<String, Error> {
    if layers.len() != diff_ids.len() {
        let reason = format!("{} layers, but {} in the configuration", layers.len(), diff_ids.len());
        return Err(Error::Containerd { action: ACTION, reason });
    }
    let mut parent = String::new();
    for ((layer, diff_id), chain_id) in layers.iter().zip(diff_ids).zip(chain_ids(diff_ids)) {
        if !exists(client, snapshotter, &chain_id).await? {
            extract(client, snapshotter, &parent, &chain_id, layer, diff_id).await?;
        }
        parent = chain_id;
        layer_done();
    }
    Ok(parent)
}

pub(super) async fn exists(client: &Client, snapshotter: &str, key: &str) -> Result<bool, Error> {
    let request = StatSnapshotRequest { snapshotter: snapshotter.to_owned(), key: key.to_owned() };
    let found = or_absent(client.snapshots().stat(request).await).map_err(failed("look for a snapshot"))?;
    Ok(found.is_some())
}

async fn extract(
    client: &Client,
    snapshotter: &str,
    parent: &str,
    chain_id: &str,
    layer: &manifest::Descriptor,
    diff_id: &str,
) -> Result<(), Error> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    // Two images with the same layer may be unpacked at the same time. The first snapshot that is committed is used by
    // both.
    let key = format!("swarm-extract-{}-{count}-{chain_id}", std::process::id());
    let outcome = apply(client, snapshotter, parent, &key, layer, diff_id).await;
    let committed = match outcome {
        Ok(()) => commit(client, snapshotter, &key, chain_id).await,
        Err(error) => Err(error),
    };
    if !matches!(committed, Ok(true)) {
        let request = RemoveSnapshotRequest { snapshotter: snapshotter.to_owned(), key };
        let _ = client.snapshots().remove(request).await;
    }
    committed.map(drop)
}

async fn apply(
    client: &Client,
    snapshotter: &str,
    parent: &str,
    key: &str,
    layer: &manifest::Descriptor,
    diff_id: &str,
) -> Result<(), Error> {
    let request = PrepareSnapshotRequest {
        snapshotter: snapshotter.to_owned(),
        key: key.to_owned(),
        parent: parent.to_owned(),
        ..PrepareSnapshotRequest::default()
    };
    let prepare = || async { client.snapshots().prepare(request.clone()).await };
    let prepared = new_snapshot(prepare).await.map_err(failed(ACTION))?;
    let diff = Descriptor {
        media_type: layer.media_type.clone(),
        digest: layer.digest.clone(),
        size: layer.size.try_into().unwrap_or(i64::MAX),
        ..Descriptor::default()
    };
    let mounts = prepared.into_inner().mounts;
    let directory = mounts.iter().find_map(written_directory);
    let request = ApplyRequest { diff: Some(diff), mounts, ..ApplyRequest::default() };
    let applied = client.diff().apply(request).await.map_err(failed(ACTION))?.into_inner().applied;
    let found = applied.map(|applied| applied.digest).unwrap_or_default();
    if found != diff_id {
        let reason = format!("layer {} is not {diff_id}", layer.digest);
        return Err(Error::Containerd { action: ACTION, reason });
    }

    let Some(directory) = directory else { return Ok(()) };
    blocking(move || sync(&directory).map_err(Error::io("sync", directory))).await
}

/// Returns `None` for a snapshot on a device of its own, which is synced when it is unmounted.
fn written_directory(mount: &Mount) -> Option<PathBuf> {
    if mount.r#type == "bind" {
        return Some(mount.source.as_str().into());
    }
    mount.options.iter().find_map(|option| option.strip_prefix("upperdir=")).map(Into::into)
}

/// One call for the file system is much faster than one for each of a layer's files.
fn sync(directory: &Path) -> io::Result<()> {
    match File::open(directory) {
        Ok(opened) => nix::unistd::syncfs(opened)?,
        // containerd runs in another mount namespace.
        Err(error) if error.kind() == ErrorKind::NotFound => nix::unistd::sync(),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Returns false if the snapshot exists already.
async fn commit(client: &Client, snapshotter: &str, key: &str, chain_id: &str) -> Result<bool, Error> {
    let request = CommitSnapshotRequest {
        snapshotter: snapshotter.to_owned(),
        name: chain_id.to_owned(),
        key: key.to_owned(),
        ..CommitSnapshotRequest::default()
    };
    match client.snapshots().commit(request).await {
        Ok(_) => Ok(true),
        Err(status) if status.code() == Code::AlreadyExists => Ok(false),
        Err(status) => Err(failed(ACTION)(status)),
    }
}
