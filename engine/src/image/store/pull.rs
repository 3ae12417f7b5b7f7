//! Downloads the documents and layers of an image from its source to the content store, and unpacks the layers.

use futures_util::TryStreamExt;
use tokio::sync::watch;

use super::content::{self, CHUNK_BYTES, Ingest, Labels};
use super::info::{self, ImageInfo, damaged};
use super::source::Source;
use super::unpack::unpack;
use crate::Error;
use crate::containerd::Client;
use crate::image::manifest::{Descriptor, Document, Fetched, Manifest};
use crate::image::name::Name;
use crate::image::registry::retry::Retry;
use crate::image::{PullPhase, PullProgress};
use crate::timed::timed;

/// The number of parallel downloads, as in Docker.
const MAX_DOWNLOADS: usize = 3;

/// The resources of one pull.
pub(super) struct Pull<'a> {
    /// A client with a lease.
    pub client: Client,
    pub snapshotter: &'a str,
    pub source: Source,
    pub name: &'a Name,
    pub progress: &'a watch::Sender<PullProgress>,
}

impl Pull<'_> {
    /// Downloads everything to which `top` refers, and unpacks it.
    pub(super) async fn fetch(&self, top: Fetched) -> Result<ImageInfo, Error> {
        let image = self.name.full();
        let (index, fetched) = match info::parse(&image, &top.document)? {
            Document::Manifest(_) => (None, top),
            Document::Index(manifests) => {
                let chosen = info::choose(&image, &manifests)?.clone();
                let request = || self.source.manifest(&chosen.digest);
                (Some(top), Retry::new(self.progress).repeat(request).await?)
            }
        };
        let Document::Manifest(manifest) = info::parse(&image, &fetched.document)? else {
            return Err(damaged(&image, "an index within an index".to_owned()));
        };
        timed(&image, "download", self.blobs(&manifest)).await?;
        let config = content::get(&self.client, &manifest.config.digest).await?;
        let config = config.ok_or_else(|| damaged(&image, "the configuration is gone".to_owned()))?;
        let info = info::from_documents(&image, manifest.clone(), &config, fetched.document.len() as u64)?;
        keep(&self.client, self.snapshotter, index, fetched, &manifest, &config, &info).await?;
        timed(&image, "unpack", self.unpack(&info)).await?;
        Ok(info)
    }

    pub(super) async fn unpack(&self, info: &ImageInfo) -> Result<(), Error> {
        let layers = info.layers.len();
        self.progress.send_modify(|progress| {
            (progress.phase, progress.layers, progress.layers_done) = (PullPhase::Extracting, layers, 0);
        });
        let done = || self.progress.send_modify(|progress| progress.layers_done += 1);
        unpack(&self.client, self.snapshotter, &info.layers, &info.diff_ids, done).await.map(drop)
    }

    async fn blobs(&self, manifest: &Manifest) -> Result<(), Error> {
        self.progress.send_modify(|progress| {
            progress.phase = PullPhase::Downloading;
            progress.layers = manifest.layers.len();
            progress.total_bytes = manifest.layers.iter().map(|layer| layer.size).sum();
            progress.by_layer = manifest.progress();
        });
        // The configuration gets its labels when the layers are known. Until then, the lease protects it.
        let config = std::iter::once((&manifest.config, None));
        let layers = manifest.layers.iter().zip((0..).map(Some));
        futures_util::stream::iter(config.chain(layers).map(Ok))
            .try_for_each_concurrent(MAX_DOWNLOADS, |(blob, layer)| self.blob(blob, layer))
            .await
    }

    /// `layer`: the index of the layer; `None` for the configuration, which the progress does not count.
    async fn blob(&self, blob: &Descriptor, layer: Option<usize>) -> Result<(), Error> {
        let ingest = Ingest::open(&self.client, &blob.digest, blob.size).await?;
        let existed = ingest.is_none();
        let advance = |bytes: u64, layers: usize| {
            let Some(index) = layer else { return };
            self.progress.send_modify(|progress| {
                progress.done_bytes += bytes;
                progress.layers_done += layers;
                progress.by_layer[index].done_bytes += bytes;
                progress.by_layer[index].existed = existed;
            });
        };
        match ingest {
            Some(ingest) => self.download(ingest, blob, |bytes| advance(bytes, 0)).await?,
            None => advance(blob.size, 0),
        }
        advance(0, 1);
        Ok(())
    }

    /// Downloads a blob, which containerd verifies. After an interruption it goes on behind what is stored.
    async fn download(
        &self,
        mut ingest: Ingest,
        blob: &Descriptor,
        advance: impl Fn(u64),
    ) -> Result<(), Error> {
        let mut retry = Retry::new(self.progress);
        loop {
            let stored = ingest.offset();
            let Err(error) = self.transfer(&mut ingest, blob, &advance).await else { break };
            if ingest.offset() > stored {
                retry = Retry::new(self.progress);
            }
            retry.wait(error).await?;
        }
        match ingest.commit(&self.client, Labels::new()).await {
            Err(error) if content::has_other_digest(&error) => {
                Err(self.broken(blob, "was damaged on its way"))
            }
            committed => committed,
        }
    }

    /// Stores what is missing of a blob.
    async fn transfer(
        &self,
        ingest: &mut Ingest,
        blob: &Descriptor,
        advance: impl Fn(u64),
    ) -> Result<(), Error> {
        if ingest.offset() == blob.size {
            return Ok(());
        }
        let mut stream = self.source.blob(&blob.digest, ingest.offset()).await?;
        // The last read may go beyond a chunk's size.
        let buffer = || Vec::with_capacity((2 * CHUNK_BYTES).min(blob.size as usize));
        let mut chunk = buffer();
        loop {
            let read = stream.read(&mut chunk).await;
            let end = ingest.offset() + chunk.len() as u64;
            if end > blob.size {
                return Err(self.broken(blob, "is longer than announced"));
            }
            // What came before an interruption need not come again.
            if !chunk.is_empty() && (!matches!(read, Ok(true)) || chunk.len() >= CHUNK_BYTES) {
                let bytes = chunk.len() as u64;
                ingest.write(std::mem::replace(&mut chunk, buffer())).await?;
                advance(bytes);
            }
            match read {
                Ok(true) => {}
                Ok(false) if end == blob.size => return Ok(()),
                Ok(false) => return Err(self.broken(blob, "is shorter than announced")),
                Err(error) => {
                    return Err(self.broken(blob, &format!("breaks off: {error}")));
                }
            }
        }
    }

    fn broken(&self, blob: &Descriptor, reason: &str) -> Error {
        let reason = format!("layer {} {reason}", blob.digest);
        Error::Pull { image: self.name.full(), reason, retry: true }
    }
}

/// The label with which an object protects a snapshot from the garbage collector.
pub(crate) fn holds_snapshot(snapshotter: &str) -> String {
    format!("containerd.io/gc.ref.snapshot.{snapshotter}")
}

/// Stores the documents with labels that protect the objects to which they refer: index → manifest → configuration and
/// layers, configuration → snapshots. The layers are stored already.
pub(crate) async fn keep(
    client: &Client,
    snapshotter: &str,
    index: Option<Fetched>,
    manifest: Fetched,
    parsed: &Manifest,
    config: &[u8],
    info: &ImageInfo,
) -> Result<(), Error> {
    let label = |key: String, value: &str| (key, value.to_owned());
    let mut labels =
        Labels::from([label("containerd.io/gc.ref.content.config".into(), &parsed.config.digest)]);
    for (number, layer) in parsed.layers.iter().enumerate() {
        labels.extend([label(format!("containerd.io/gc.ref.content.l.{number}"), &layer.digest)]);
    }
    content::put(client, &manifest.document, labels).await?;
    if !info.snapshot.is_empty() {
        let key = holds_snapshot(snapshotter);
        let digest = content::put(client, config, Labels::new()).await?;
        content::label(client, &digest, key, &info.snapshot).await?;
    }
    if let Some(index) = index {
        let labels = Labels::from([label("containerd.io/gc.ref.content.m.0".into(), &manifest.digest)]);
        content::put(client, &index.document, labels).await?;
    }
    Ok(())
}
