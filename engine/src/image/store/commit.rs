//! Makes an image from the layers of another one and a new layer.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::io::AsyncReadExt;

use super::content::{self, CHUNK_BYTES, Ingest, Labels};
use super::description::PARENT_LABEL;
use super::{Store, archive, info, pull, target, unpack};
use crate::Error;
use crate::containerd::Client;
use crate::image::manifest::{
    self, DOCKER_MANIFEST, Descriptor, Fetched, Manifest, OCI_MANIFEST, digest_text,
};
use crate::image::name::Name;

/// The types of a manifest, its configuration and a gzipped layer. Registries refuse a manifest that mixes the two families.
const DOCKER_TYPES: [&str; 3] = [
    DOCKER_MANIFEST,
    "application/vnd.docker.container.image.v1+json",
    "application/vnd.docker.image.rootfs.diff.tar.gzip",
];
const OCI_TYPES: [&str; 3] =
    [OCI_MANIFEST, "application/vnd.oci.image.config.v1+json", "application/vnd.oci.image.layer.v1.tar+gzip"];

/// Takes the tar archive of a layer, and compresses it into a file without a name. It blocks.
pub struct LayerWriter(BufWriter<Hashing<GzEncoder<Hashing<File>>>>);

pub struct NewLayer {
    file: File,
    digest: String,
    size_bytes: u64,
    /// The digest of the archive before its compression.
    diff_id: String,
}

struct Hashing<W> {
    out: W,
    hash: Sha256,
}

impl Store {
    pub(crate) fn new_layer(&self) -> Result<LayerWriter, Error> {
        let compressed =
            GzEncoder::new(Hashing::new(archive::nameless(&self.shared.scratch)?), Compression::fast());
        Ok(LayerWriter(BufWriter::new(Hashing::new(compressed))))
    }

    /// Stores the image that has `layer` on top of those of `parent`. `config` is its configuration without `rootfs`. Returns its id.
    pub(crate) async fn commit(
        &self,
        parent: &str,
        layer: NewLayer,
        mut config: Value,
    ) -> Result<String, Error> {
        let shared = &self.shared;
        let lease = self.leases.take(&shared.client).await?;
        let (client, below) = (lease.client(), info::hold(&lease, parent).await?);
        let info::ImageInfo { mut layers, mut diff_ids, .. } =
            info::from_documents(parent, below.parsed, &below.config, 0)?;
        let is_dockers = layers.iter().any(|layer| layer.media_type.starts_with("application/vnd.docker."));
        let [manifest_type, config_type, layer_type] = if is_dockers { DOCKER_TYPES } else { OCI_TYPES };
        layers.push(descriptor(layer_type, layer.digest.clone(), layer.size_bytes));
        diff_ids.push(layer.diff_id.clone());
        self.store_layer(client, layer).await?;

        config["rootfs"] = json!({ "type": "layers", "diff_ids": diff_ids });
        let config = config.to_string().into_bytes();
        let config_digest = content::put(client, &config, Labels::new()).await?;
        let parsed = Manifest {
            schema_version: 2,
            media_type: manifest_type.to_owned(),
            config: descriptor(config_type, config_digest, config.len() as u64),
            layers,
        };
        let document = serde_json::to_vec(&parsed).expect("a manifest is plain JSON");
        let id = manifest::digest(&document);
        let (target, info) = (target(&document, &id), info::from_documents(&id, parsed.clone(), &config, 0)?);
        let fetched = Fetched { document, digest: id.clone() };
        pull::keep(client, &shared.snapshotter, None, fetched, &parsed, &config, &info).await?;
        content::label(client, &id, PARENT_LABEL.to_owned(), parent).await?;
        unpack::unpack(client, &shared.snapshotter, &info.layers, &info.diff_ids, || ()).await?;
        shared.write_name(Name::of_id(&id), target, HashMap::new()).await?;
        lease.release().await;
        Ok(id)
    }

    async fn store_layer(&self, client: &Client, layer: NewLayer) -> Result<(), Error> {
        let Some(mut ingest) = Ingest::open(client, &layer.digest, layer.size_bytes).await? else {
            return Ok(());
        };
        let mut file = tokio::fs::File::from_std(layer.file);
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            if file.read_buf(&mut chunk).await.map_err(Error::io("read a layer in", &self.shared.scratch))?
                == 0
            {
                return ingest.commit(client, Labels::new()).await;
            }
            ingest.write(chunk).await?;
        }
    }
}

fn descriptor(media_type: &str, digest: String, size: u64) -> Descriptor {
    Descriptor { media_type: media_type.to_owned(), digest, size, ..Descriptor::default() }
}

impl LayerWriter {
    pub(crate) fn finish(self) -> io::Result<NewLayer> {
        let (encoder, diff_id) = self.0.into_inner()?.finish();
        let (mut file, digest) = encoder.finish()?.finish();
        let size_bytes = file.stream_position()?;
        file.rewind()?;
        Ok(NewLayer { file, digest, size_bytes, diff_id })
    }
}

impl Write for LayerWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<W> Hashing<W> {
    fn new(out: W) -> Self {
        Self { out, hash: Sha256::new() }
    }

    /// Returns the digest of all that was written.
    fn finish(self) -> (W, String) {
        (self.out, digest_text(&self.hash.finalize()))
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.out.write(data).inspect(|length| self.hash.update(&data[..*length]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
