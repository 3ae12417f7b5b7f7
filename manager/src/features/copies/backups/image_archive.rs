//! Reads an image from one of its holders, and streams it as an OCI archive.
//!
//! Invariant: the stream ends with an error unless each blob has its digest, so no holder can spoil a backup.

use std::collections::BTreeMap;
use std::io;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::bytes::Bytes;
use proto::model::{ImageDigest, NodeId};
use proto::requests::Blob;
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};

use crate::infra::nodes::requests::Tunnels;

const MAX_DOCUMENT_BYTES: u64 = 8 << 20;
const TAR_BLOCK_BYTES: u64 = 512;
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

type Parts<'a> = BoxStream<'a, io::Result<Bytes>>;

pub(super) fn read<'a>(tunnels: &'a Tunnels, holder: &'a NodeId, image: &'a ImageDigest) -> Parts<'a> {
    stream::once(Source { tunnels, holder, image }.archive()).try_flatten().boxed()
}

#[derive(Clone, Copy)]
struct Source<'a> {
    tunnels: &'a Tunnels,
    holder: &'a NodeId,
    image: &'a ImageDigest,
}

/// An index or a manifest.
struct Document {
    digest: String,
    size: u64,
    json: Value,
}

impl<'a> Source<'a> {
    async fn archive(self) -> io::Result<Parts<'a>> {
        let top = self.document(self.image.as_str()).await?;
        let variant = self.variant(&top).await?;
        let manifest = variant.as_ref().unwrap_or(&top);

        let mut blobs = BTreeMap::from([&top, manifest].map(|it| (it.digest.clone(), it.size)));
        let layers = manifest.json["layers"].as_array().into_iter().flatten();
        for descriptor in layers.chain([&manifest.json["config"]]) {
            blobs.insert(digest_in(descriptor).into(), descriptor["size"].as_u64().unwrap_or(0));
        }

        let media_type = top.json["mediaType"].as_str().unwrap_or(MANIFEST_TYPE);
        let descriptor = json!({ "mediaType": media_type, "digest": top.digest, "size": top.size });
        let mut entries = vec![
            json_entry("oci-layout", &json!({ "imageLayoutVersion": "1.0.0" }))?,
            json_entry("index.json", &json!({ "schemaVersion": 2, "manifests": [descriptor] }))?,
        ];
        for (digest, size) in blobs {
            entries.push(entry(
                &format!("blobs/{}", digest.replace(':', "/")),
                size,
                self.blob(digest, size),
            )?);
        }
        entries.push(zeros(2 * TAR_BLOCK_BYTES));
        Ok(stream::iter(entries).flatten().boxed())
    }

    /// If `top` is an index, returns the manifest for the holder's platform, which is the only one there.
    async fn variant(self, top: &Document) -> io::Result<Option<Document>> {
        let Some(manifests) = top.json["manifests"].as_array() else { return Ok(None) };
        for descriptor in manifests {
            if let Ok(manifest) = self.document(digest_in(descriptor)).await {
                return Ok(Some(manifest));
            }
        }
        Err(io::Error::other("its holder has sent none of its manifests"))
    }

    async fn document(self, digest: &str) -> io::Result<Document> {
        let parts: Vec<Bytes> = self.blob(digest.into(), MAX_DOCUMENT_BYTES).try_collect().await?;
        let text = parts.concat();
        Ok(Document { digest: digest.into(), size: text.len() as u64, json: serde_json::from_slice(&text)? })
    }

    fn blob(self, digest: String, max_bytes: u64) -> Parts<'a> {
        let blob = Blob { image: self.image.to_string(), digest, offset: 0 };
        let broken = |status: tonic::Status| io::Error::other(status.message());

        Box::pin(async_stream::try_stream! {
            let damaged = || io::Error::other(format!("its holder has a damaged copy of {}", blob.digest));
            let mut chunks = self.tunnels.read(self.holder, &blob).await.map_err(broken)?;
            let mut hash = Context::new(&SHA256);
            let mut room = max_bytes;

            while let Some(chunk) = chunks.try_next().await.map_err(broken)? {
                room = room.checked_sub(chunk.data.len() as u64).ok_or_else(damaged)?;
                hash.update(&chunk.data);
                yield chunk.data;
            }

            if format!("sha256:{:x}", Bytes::copy_from_slice(hash.finish().as_ref())) != blob.digest {
                Err(damaged())?;
            }
        })
    }
}

fn digest_in(descriptor: &Value) -> &str {
    descriptor["digest"].as_str().unwrap_or_default()
}

fn entry<'a>(path: &str, size: u64, content: Parts<'a>) -> io::Result<Parts<'a>> {
    let mut header = tar::Header::new_gnu();
    header.set_path(path)?;
    header.set_size(size);
    header.set_mode(0o644);
    header.set_cksum();

    let padding = zeros(size.wrapping_neg() % TAR_BLOCK_BYTES);
    Ok(part(header.as_bytes().to_vec()).chain(content).chain(padding).boxed())
}

fn json_entry<'a>(path: &str, json: &Value) -> io::Result<Parts<'a>> {
    let text = json.to_string();
    entry(path, text.len() as u64, part(text.into()))
}

fn zeros<'a>(count: u64) -> Parts<'a> {
    part(vec![0; count as usize])
}

fn part<'a>(bytes: Vec<u8>) -> Parts<'a> {
    stream::iter([Ok(bytes.into())]).boxed()
}
