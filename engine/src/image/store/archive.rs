//! Imports images from an archive: an OCI layout or the output of `docker save`, as tar, also compressed.
//!
//! The archive is saved on disk first, since its table of contents may come last.

mod compression;
mod docker;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod oci;
mod tarball;

use containerd_api::Descriptor;
use tokio::io::AsyncRead;

use super::content::{CHUNK_BYTES, Ingest, Labels};
use super::info;
use super::pull::keep;
use super::unpack::unpack;
use crate::Error;
use crate::containerd::Client;
use crate::image::manifest::{self, Fetched, Manifest};
use crate::image::name::Name;
use tarball::Tarball;
pub(super) use tarball::{nameless, spool};

/// An image that is stored and unpacked, and has no name yet.
pub(super) struct StoredImage {
    /// The full names that the image is to get.
    pub names: Vec<String>,
    pub target: Descriptor,
}

/// An image in the archive, whose blobs are not stored yet.
struct ArchivedImage {
    names: Vec<String>,
    /// The index that refers to the manifest, if the archive has one.
    index: Option<Fetched>,
    manifest: Fetched,
    parsed: Manifest,
    /// Paths of the layers in the archive, lowest first.
    layers: Vec<String>,
    config: Vec<u8>,
}

/// Stores and unpacks all images of the archive. `client` holds a lease.
pub(super) async fn load(
    client: &Client,
    snapshotter: &str,
    scratch: &std::path::Path,
    archive: Box<dyn AsyncRead + Send + Unpin>,
) -> Result<Vec<StoredImage>, Error> {
    let tarball = Tarball::receive(scratch, archive).await?;
    let mut loaded = Vec::new();
    for found in read(&tarball).await? {
        loaded.push(store(client, snapshotter, &tarball, found).await?);
    }
    Ok(loaded)
}

async fn read(tarball: &Tarball) -> Result<Vec<ArchivedImage>, Error> {
    let repo_tags = docker::read_table(tarball).await?;
    let found = match oci::read(tarball, &repo_tags).await? {
        Some(found) => found,
        None if repo_tags.is_empty() => {
            return Err(unusable("it has neither index.json nor manifest.json".to_owned()));
        }
        None => docker::read(tarball, &repo_tags).await?,
    };
    Ok(found)
}

async fn store(
    client: &Client,
    snapshotter: &str,
    tarball: &Tarball,
    found: ArchivedImage,
) -> Result<StoredImage, Error> {
    let ArchivedImage { names, index, manifest, parsed, layers, config } = found;
    for (path, layer) in layers.iter().zip(&parsed.layers) {
        ingest(client, tarball, path, layer).await?;
    }
    super::content::put(client, &config, Labels::new()).await?;
    let image = names.first().map_or("in the archive", String::as_str);
    let info = info::from_documents(image, parsed.clone(), &config, manifest.document.len() as u64)?;
    let top = index.as_ref().unwrap_or(&manifest);
    let target = super::target(&top.document, &top.digest);
    keep(client, snapshotter, index, manifest, &parsed, &config, &info).await?;
    unpack(client, snapshotter, &info.layers, &info.diff_ids, || ()).await?;
    Ok(StoredImage { names, target })
}

async fn ingest(
    client: &Client,
    tarball: &Tarball,
    path: &str,
    blob: &manifest::Descriptor,
) -> Result<(), Error> {
    let file = tarball.find(path)?;
    let Some(mut ingest) = Ingest::open(client, &blob.digest, blob.size).await? else {
        return Ok(());
    };
    while ingest.offset() < file.size {
        let chunk = tarball.chunk(file, ingest.offset(), CHUNK_BYTES).await?;
        ingest.write(chunk).await?;
    }
    ingest.commit(client, Labels::new()).await
}

fn full_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let names = names.into_iter().filter_map(|name| Name::parse(name).ok());
    let mut names: Vec<String> = names.map(|name| name.full()).collect();
    names.sort();
    names.dedup();
    names
}

fn unusable(reason: String) -> Error {
    Error::Archive { reason: info::shortened(reason) }
}
