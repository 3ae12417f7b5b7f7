//! Pulls the images that the swarm holds from other nodes, and reads their blobs for other nodes. See `docs/internals/images.md`.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::requests::Blob;
use tokio::sync::watch;

use super::info::{self, Documents};
use super::pull_policy::{cancelled, done};
use super::shared_pulls::PullHandle;
use super::source::Source;
use super::{Requester, Shared, Store, blob_file, content};
use crate::Error;
use crate::image::name::Name;
use crate::image::registry::retry::Retry;
use crate::image::{PullProgress, ResolvedImage};
use crate::services::{Bytes, Services};

impl Store {
    /// From now on, the swarm's images are read through these.
    pub(crate) fn read_through(&self, services: Services) {
        self.shared.services.get_or_init(|| services);
    }

    /// `image` has a digest. No registry is asked.
    pub(crate) async fn pull_from_swarm(
        &self,
        image: &str,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        let (name, shared) = (Name::parse(image)?, self.shared.clone());
        let key = (name.full(), None, Requester::Swarm);
        self.pulls.join(key, progress, |handle| shared.pull_from_swarm(name, handle)).await
    }

    /// Like [`pull_from_swarm`](Self::pull_from_swarm), but other nodes also need the blobs, which a
    /// container does not.
    pub(crate) async fn hold_for_swarm(&self, image: &str) -> Result<(), Error> {
        let progress = watch::Sender::default();
        let digest = self.pull_from_swarm(image, &progress).await?.digest;
        if self.shared.servable.lock().contains(&digest) {
            return Ok(());
        }

        let name = Name::parse(image)?;
        if !self.shared.verify(&name, &digest).await? {
            // The digest alone is the name of no task's pull, so no task waits for this one.
            let key = (digest.clone(), None, Requester::Swarm);
            let shared = self.shared.clone();
            self.pulls.join(key, &progress, |handle| shared.download_from_swarm(name, handle)).await?;
        }
        self.shared.servable.lock().insert(digest);
        Ok(())
    }

    /// Reads the layer of an image that carries an archive. `image` is its digest.
    pub(crate) async fn read_only_layer(&self, image: &str) -> Result<Bytes, Error> {
        let lease = self.leases.take(&self.shared.client).await?;
        let layers = info::hold(&lease, image).await?.parsed.layers;
        let [layer] = &layers[..] else {
            return Err(Error::config("files of a volume", format!("image {image} must have one layer")));
        };
        self.read_blob(&Blob { image: image.into(), digest: layer.digest.clone(), offset: 0 }).await
    }

    /// Reads a blob only if it is a part of the image that the request names.
    pub(crate) async fn read_blob(&self, Blob { image, digest, offset }: &Blob) -> Result<Bytes, Error> {
        let lease = self.leases.take(&self.shared.client).await?;
        let Documents { index, manifest, parsed, config } = info::hold(&lease, image).await?;
        let documents = index.into_iter().chain([manifest]).map(|it| (it.digest, it.document));
        if let Some((_, document)) =
            documents.chain([(parsed.config.digest, config)]).find(|it| it.0 == *digest)
        {
            let rest = document.get(usize::try_from(*offset).unwrap_or(usize::MAX)..).unwrap_or_default();
            return Ok(stream::iter([Ok(rest.to_vec().into())]).boxed());
        }
        let layer = parsed.layers.into_iter().find(|layer| layer.digest == *digest);
        let layer = layer.ok_or_else(|| Error::NoSuchImage { image: digest.clone() })?;
        if let Some(file) = blob_file::open(lease.client(), &layer.digest).await {
            return Ok(blob_file::parts(file, *offset..layer.size));
        }
        let chunks = content::chunks(lease.client().clone(), layer, *offset).map_ok(move |chunk| {
            let _held_until_the_end = &lease;
            chunk.into()
        });
        Ok(chunks.map_err(|error| proto::with_causes(&error)).boxed())
    }
}

impl Shared {
    async fn pull_from_swarm(
        self: Arc<Self>,
        name: Name,
        handle: PullHandle,
    ) -> Result<ResolvedImage, Error> {
        let digest = name.digest().unwrap_or_default();
        if self.digest_of(&name).await?.is_none() || self.info(&name, digest).await?.is_none() {
            return self.download_from_swarm(name, handle).await;
        }
        Ok(done(&name, digest, &handle))
    }

    async fn download_from_swarm(
        self: Arc<Self>,
        name: Name,
        handle: PullHandle,
    ) -> Result<ResolvedImage, Error> {
        let digest = name.digest().unwrap_or_default();
        let source = Source::Swarm(self.services.get().cloned().unwrap_or_default(), name.clone());
        let top = tokio::select! {
        top = Retry::new(handle.progress()).repeat(|| source.manifest(digest)) => top?,
        () = handle.until_cancelled() => return Err(cancelled(&name)),
        };
        self.download(&name, source, top, &handle, Requester::Swarm).await?;
        Ok(done(&name, digest, &handle))
    }
}
