//! Writes images as a tar stream, like `docker save`: an OCI layout, with the `manifest.json` that Docker's classic store reads.
//!
//! Documents and layers stay as they are, so an image has the same id after it is loaded again.

use std::collections::BTreeMap;

use async_stream::try_stream;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use serde_json::{Value, json};

use super::info::{self, Documents};
use super::{CatalogEntry, Store, content};
use crate::Error;
use crate::containerd::lease::LeaseGuard;
use crate::image::manifest::{Descriptor, OCI_INDEX};
use crate::image::name::{repository_of, short_name};

const BLOCK_BYTES: u64 = 512;
/// A tar file ends with two empty blocks.
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// An archive that is written while it is read.
pub struct SavedArchive {
    pub size_bytes: u64,
    pub chunks: BoxStream<'static, Result<Vec<u8>, Error>>,
}

enum File {
    Document(Vec<u8>),
    Layer(Descriptor),
}

#[derive(Default)]
struct Layout {
    /// By path, so a layer that several images have is written once.
    files: BTreeMap<String, File>,
    /// The entries of `index.json`.
    index: Vec<Value>,
    /// The entries of `manifest.json`.
    table: Vec<Value>,
}

impl Store {
    /// Each image comes with the full names that it has in the archive. The images may be removed while the archive is read.
    pub(crate) async fn save(&self, images: &[(&CatalogEntry, Vec<&str>)]) -> Result<SavedArchive, Error> {
        let (lease, mut layout) = (self.leases.take(&self.shared.client).await?, Layout::default());
        for (image, tags) in images {
            layout.add(image, tags, info::hold(&lease, image.id()).await?);
        }
        write(layout.finish(), lease)
    }
}

impl Layout {
    fn add(&mut self, image: &CatalogEntry, tags: &[&str], documents: Documents) {
        let Documents { index, manifest, parsed, config } = documents;
        let target = &image.target;
        let entry = json!({ "mediaType": target.media_type, "digest": target.digest, "size": target.size });
        for tag in tags {
            let mut named = entry.clone();
            let only_tag = tag.get(repository_of(tag).len() + 1..);
            named["annotations"] =
                json!({ "io.containerd.image.name": tag, "org.opencontainers.image.ref.name": only_tag });
            self.index.push(named);
        }
        self.index.extend(tags.is_empty().then_some(entry));
        self.table.push(json!({
            "Config": path(&parsed.config.digest),
            "RepoTags": Vec::from_iter(tags.iter().map(|tag| short_name(tag))),
            "Layers": Vec::from_iter(parsed.layers.iter().map(|layer| path(&layer.digest))),
        }));
        let documents = index.into_iter().chain([manifest]).map(|fetched| (fetched.digest, fetched.document));
        let documents = documents.chain([(parsed.config.digest, config)]);
        self.files.extend(documents.map(|(digest, document)| (path(&digest), File::Document(document))));
        self.files.extend(parsed.layers.into_iter().map(|layer| (path(&layer.digest), File::Layer(layer))));
    }

    fn finish(mut self) -> BTreeMap<String, File> {
        for (path, json) in [
            ("index.json", json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": self.index })),
            ("manifest.json", self.table.into()),
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ] {
            self.files.insert(path.to_owned(), File::Document(json.to_string().into_bytes()));
        }
        self.files
    }
}

fn write(files: BTreeMap<String, File>, lease: LeaseGuard) -> Result<SavedArchive, Error> {
    let (mut size_bytes, mut entries) = (END_BYTES, Vec::new());
    for (path, file) in files {
        let file_bytes = match &file {
            File::Document(document) => document.len() as u64,
            File::Layer(layer) => layer.size,
        };
        let padded_bytes = file_bytes.next_multiple_of(BLOCK_BYTES);
        size_bytes += BLOCK_BYTES + padded_bytes;
        entries.push((header(&path, file_bytes)?, file, padded_bytes - file_bytes));
    }
    let chunks = try_stream! {
        for (header, file, padding_bytes) in entries {
            yield header;
            match file {
                File::Document(document) => yield document,
                File::Layer(layer) => for await chunk in content::chunks(lease.client().clone(), layer, 0) {
                    yield chunk?;
                },
            }
            yield vec![0; padding_bytes as usize];
        }
        yield vec![0; END_BYTES as usize];
    };
    Ok(SavedArchive { size_bytes, chunks: chunks.boxed() })
}

fn header(path: &str, size_bytes: u64) -> Result<Vec<u8>, Error> {
    let mut header = tar::Header::new_ustar();
    header.set_path(path).map_err(Error::io("put into an archive", path))?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size_bytes);
    header.set_mode(0o444);
    header.set_uid(0);
    header.set_gid(0);
    header.set_cksum();
    Ok(header.as_bytes().to_vec())
}

fn path(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}
