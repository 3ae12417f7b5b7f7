//! Lets the swarm hold an archive as the only layer of an image.
//!
//! Invariant: the image's digest depends only on the bytes of the archive.

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use flate2::bufread::MultiGzDecoder;
use indicatif::ProgressBar;
use proto::model::SwarmImage;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::client::Client;
use crate::command::image::swarm;
use crate::command::image::upload::Upload;
use crate::digest;

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// `layer` is a `.tar.gz` file. Returns the image's reference with its digest. Nothing is sent if the swarm has the image.
pub(crate) async fn hold_layer(client: &Client, stack: &str, name: &str, layer: &Path) -> Result<String> {
    let image = LayerImage::read(layer)?;
    let reference = image.reference(stack, name);
    if swarm::find(client, &reference).await?.is_some() {
        return Ok(reference);
    }

    let upload = Upload { stack, name, build_digest: "" };
    let progress = upload.show_progress(image.layer_bytes)?;
    let held = upload.send(client, move |output| image.write(output, &progress)).await;
    Ok(held.with_context(|| format!("cannot upload {name}"))?.image)
}

/// An image with one layer. It has no platform, so any node can hold it.
pub(crate) struct LayerImage {
    layer: PathBuf,
    layer_digest: String,
    layer_bytes: u64,
    config: String,
    manifest: String,
}

impl LayerImage {
    /// Reads the whole file.
    pub fn read(layer: &Path) -> Result<Self> {
        let unreadable = || format!("cannot read {}", layer.display());
        let open = || File::open(layer).with_context(unreadable);

        let layer_bytes = open()?.metadata()?.len();
        let layer_digest = digest_of(open()?).with_context(unreadable)?;
        let diff_id = digest_of(MultiGzDecoder::new(BufReader::new(open()?))).with_context(unreadable)?;

        let config =
            json!({ "architecture": "", "os": "", "rootfs": { "diff_ids": [diff_id], "type": "layers" } });
        let config = config.to_string();
        let manifest = json!({
            "config": descriptor(CONFIG_TYPE, &config),
            "layers": [{ "digest": layer_digest, "mediaType": LAYER_TYPE, "size": layer_bytes }],
            "mediaType": MANIFEST_TYPE,
            "schemaVersion": 2,
        });
        Ok(Self { layer: layer.into(), layer_digest, layer_bytes, config, manifest: manifest.to_string() })
    }

    /// Returns what [`hold_layer`] returns.
    pub fn reference(&self, stack: &str, name: &str) -> String {
        format!("{}@{}", SwarmImage::name_in_stack(stack, name), digest::of(self.manifest.as_bytes()))
    }

    /// Writes an OCI layout as a tar archive.
    fn write(&self, output: impl Write, progress: &ProgressBar) -> Result<()> {
        let mut archive = tar::Builder::new(output);
        let index = json!({ "manifests": [descriptor(MANIFEST_TYPE, &self.manifest)], "schemaVersion": 2 });
        let index = index.to_string();
        append(&mut archive, "index.json", index.len() as u64, index.as_bytes())?;

        for document in [&self.manifest, &self.config] {
            let path = blob_path(&digest::of(document.as_bytes()));
            append(&mut archive, &path, document.len() as u64, document.as_bytes())?;
        }

        let layer = progress.wrap_read(File::open(&self.layer)?);
        append(&mut archive, &blob_path(&self.layer_digest), self.layer_bytes, layer)?;
        Ok(archive.finish()?)
    }
}

fn digest_of(content: impl Read) -> io::Result<String> {
    let mut hash = Sha256::new();
    digest::add(&mut hash, content)?;
    Ok(digest::finish(hash))
}

fn descriptor(media_type: &str, document: &str) -> Value {
    json!({ "digest": digest::of(document.as_bytes()), "mediaType": media_type, "size": document.len() })
}

fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

fn append(
    archive: &mut tar::Builder<impl Write>,
    path: &str,
    size: u64,
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(size);
    archive.append_data(&mut header, path, content)
}
