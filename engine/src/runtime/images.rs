//! Pulls, imports, lists and removes the images of this node.
//!
//! In containerd, an image is a name in the image store. It leads to documents and layers in the content store, which
//! labels connect for the garbage collector, and to a chain of snapshots.
//!
//! Invariant: an image that has a name is complete, since its name is created last.

mod archive;
mod content;
mod distribution;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod info;
mod insecure;
mod labels;
mod lease;
mod manifest;
mod name;
mod pull;
mod registry;
mod retry;
mod shared_pulls;
mod unpack;

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use containerd_client::services::v1::{
    CreateImageRequest, DeleteImageRequest, GetImageRequest, Image, ListImagesRequest, UpdateImageRequest,
};
use containerd_client::types::Descriptor;
use parking_lot::{Mutex, MutexGuard};
use proto::model::Registry;
use proto::with_causes;
use tokio::io::AsyncRead;
use tokio::sync::watch;
use tonic::Code;

pub(super) use info::ImageInfo;
pub(super) use manifest::ImageConfig;
pub(crate) use name::Name;
pub(super) use pull::holds_snapshot;

use super::client::{Client, failed, or_absent};
use super::{Error, ImageSummary, PullPhase, PullProgress, RegistryAuth, ResolvedImage};
use crate::timed::timed;
pub(super) use lease::Lease;
use pull::Pull;
use registry::{Fetched, Registries, Session};
use retry::Retry;
use shared_pulls::{PullHandle, SharedPulls};

/// The number of image configurations in memory, each with a few KiB.
const MAX_CACHED_INFOS: usize = 256;
/// The time limit for a digest for which a user waits, with all that is repeated.
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct Images {
    shared: Arc<Shared>,
    pulls: SharedPulls,
}

struct Shared {
    client: Client,
    snapshotter: String,
    registries: Registries,
    /// Images that are present and unpacked, by their digest.
    infos: Mutex<HashMap<String, Arc<ImageInfo>>>,
    /// The directory for archives while they are read.
    scratch: PathBuf,
}

impl Images {
    pub(super) async fn open(
        client: Client,
        snapshotter: String,
        insecure: &[String],
        certs_dir: PathBuf,
        scratch: PathBuf,
    ) -> Result<Self, Error> {
        lease::release_stale(&client).await?;
        let registries = Registries::new(insecure, certs_dir)?;
        let infos = Mutex::default();
        let shared = Shared { client, snapshotter, registries, infos, scratch };
        Ok(Self { shared: Arc::new(shared), pulls: SharedPulls::default() })
    }

    pub(super) async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        let name = Name::parse(image)?;
        let auth = login_for(&name, auth);
        let key = (name.full(), auth.cloned());
        let (shared, auth) = (self.shared.clone(), auth.cloned());
        self.pulls.join(key, progress, |handle| shared.pull(name, auth, handle)).await
    }

    /// The digest to which the image's name leads in its registry. A user waits for it, and can go on without it.
    pub(super) async fn resolve(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<String, Error> {
        let name = Name::parse(image)?;
        let auth = login_for(&name, auth);
        let request = || self.shared.registries.resolve(&name, auth, false);
        let progress = watch::Sender::default();
        let querying = Retry::first_contact(&progress).at_most(QUERY_TIMEOUT).repeat(request);
        let answer = tokio::time::timeout(QUERY_TIMEOUT, querying).await;
        let (_, top) = answer.map_err(|_| Error::Unreachable {
            registry: name.registry().to_owned(),
            reason: format!("no answer within {} s", QUERY_TIMEOUT.as_secs()),
        })??;
        Ok(top.digest)
    }

    /// An image of this node, by its name.
    pub(super) async fn info(&self, image: &str) -> Result<Arc<ImageInfo>, Error> {
        let name = Name::parse(image)?;
        let absent = || Error::NoSuchImage { image: name.full() };
        let digest = self.shared.digest_of(&name).await?.ok_or_else(absent)?;
        self.shared.info(&name, &digest).await?.ok_or_else(absent)
    }

    pub(super) async fn load(
        &self,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Vec<String>, Error> {
        let shared = &self.shared;
        let lease = Lease::take(&shared.client).await?;
        let loaded = archive::load(&lease.client(), &shared.snapshotter, &shared.scratch, archive).await;
        let named = match loaded {
            Ok(images) => shared.name_all(images).await,
            Err(error) => Err(error),
        };
        lease.release().await;
        named
    }

    /// `used`: the names of the containers' images.
    pub(super) async fn list(&self, used: &BTreeSet<String>) -> Result<Vec<ImageSummary>, Error> {
        let answer = self.shared.client.images().list(ListImagesRequest::default()).await;
        let images = answer.map_err(failed("list images"))?.into_inner().images;
        let (mut tags, mut summaries) = (labels::tags(&images), Vec::new());
        for image in images {
            let digest = image.target.as_ref().map(|target| target.digest.clone()).unwrap_or_default();
            // Images that another tool has stored incompletely are listed as well.
            let info = info::read(&self.shared.client, &image.name, &digest).await.ok().flatten();
            summaries.push(ImageSummary {
                is_pulled: labels::is_pulled(&image),
                created: labels::created(&image),
                tag: tags.remove(&image.name),
                is_used: used.contains(&image.name),
                reference: image.name,
                digest,
                size_bytes: info.map_or(0, |info| info.size_bytes),
            });
        }
        Ok(summaries)
    }

    pub(super) async fn remove(&self, image: &str) -> Result<(), Error> {
        let name = Name::parse(image)?.full();
        let request = DeleteImageRequest { name: name.clone(), sync: true, ..DeleteImageRequest::default() };
        let removed = or_absent(self.shared.client.images().delete(request).await);
        self.shared.lock().clear();
        match removed.map_err(failed("remove an image"))? {
            Some(_) => Ok(()),
            None => Err(Error::NoSuchImage { image: name }),
        }
    }

    /// Cancels all pulls and waits until they have ended.
    pub(super) async fn shutdown(&self) {
        self.pulls.shutdown().await;
    }
}

impl Shared {
    async fn pull(
        self: Arc<Self>,
        name: Name,
        auth: Option<RegistryAuth>,
        handle: PullHandle,
    ) -> Result<ResolvedImage, Error> {
        let present = self.digest_of(&name).await?;
        if let (Some(digest), Some(_)) = (&present, name.digest())
            && self.info(&name, digest).await?.is_some()
        {
            return Ok(done(&name, digest, &handle));
        }
        match self.pull_from_registry(&name, auth.as_ref(), present.as_deref(), &handle).await {
            Ok(digest) => Ok(done(&name, &digest, &handle)),
            Err(error) => match present {
                // If the pull fails, the image of this node is used, as in Docker.
                Some(digest) if self.info(&name, &digest).await?.is_some() => {
                    tracing::warn!(
                        image = name.full(),
                        error = with_causes(&error),
                        "cannot pull the image: using the local one"
                    );
                    Ok(done(&name, &digest, &handle))
                }
                _ => Err(error),
            },
        }
    }

    async fn pull_from_registry(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        present: Option<&str>,
        handle: &PullHandle,
    ) -> Result<String, Error> {
        if let Some(digest) = present
            && self.info(name, digest).await?.is_some()
            && timed(&name.full(), "compare", self.registries.has_digest(name, auth, digest)).await
        {
            return Ok(digest.to_owned());
        }
        let image = name.full();
        let resolving = timed(&image, "resolve", self.resolve(name, auth, present.is_some(), handle));
        let (session, top) = tokio::select! {
            resolved = resolving => resolved?,
            () = handle.until_cancelled() => return Err(cancelled(name)),
        };
        let digest = top.digest.clone();
        if present == Some(&*digest) && self.info(name, &digest).await?.is_some() {
            return Ok(digest);
        }
        let lease = Lease::take(&self.client).await?;
        let progress = handle.progress();
        let (client, snapshotter) = (lease.client(), &*self.snapshotter);
        let pull = Pull { client, snapshotter, session, name, progress };
        let outcome = tokio::select! {
            outcome = self.fetch_and_name(pull, top) => outcome,
            () = handle.until_cancelled() => Err(cancelled(name)),
        };
        lease.release().await;
        outcome.map(|()| digest)
    }

    /// Asks the registry for the image's document. Waits for the registry only if there is no local image to use
    /// instead.
    async fn resolve(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        fallback: bool,
        handle: &PullHandle,
    ) -> Result<(Session, Fetched), Error> {
        let request = || self.registries.resolve(name, auth, fallback);
        match (fallback, name.digest()) {
            (true, _) => request().await,
            // The registry has told this digest once, so it exists.
            (false, Some(_)) => Retry::new(handle.progress()).repeat(request).await,
            (false, None) => Retry::first_contact(handle.progress()).repeat(request).await,
        }
    }

    async fn fetch_and_name(&self, pull: Pull<'_>, top: Fetched) -> Result<(), Error> {
        let target = target(&top.document, &top.digest);
        let info = pull.fetch(top).await?;
        self.lock().insert(target.digest.clone(), Arc::new(info));
        self.set_name(pull.name.full(), target, labels::new(pull.name, true)).await
    }

    /// The digest to which the name leads on this node. An image with another name may have its digest or its tag; it
    /// then gets this name as well.
    async fn digest_of(&self, name: &Name) -> Result<Option<String>, Error> {
        const ACTION: &str = "look for an image";
        let request = GetImageRequest { name: name.full() };
        let found = or_absent(self.client.images().get(request).await).map_err(failed(ACTION))?;
        if let Some(target) = found.and_then(|found| found.into_inner().image?.target) {
            return Ok(Some(target.digest));
        }
        let filters = vec![match name.digest() {
            Some(digest) => format!("target.digest==\"{digest}\""),
            None => labels::tag_filter(&name.full()),
        }];
        let found = self.client.images().list(ListImagesRequest { filters }).await.map_err(failed(ACTION))?;
        let newest = found.into_inner().images.into_iter().max_by_key(labels::created);
        let Some((is_pulled, target)) =
            newest.and_then(|image| Some((labels::is_pulled(&image), image.target?)))
        else {
            return Ok(None);
        };
        let digest = target.digest.clone();
        self.set_name(name.full(), target, labels::new(name, is_pulled)).await?;
        Ok(Some(digest))
    }

    /// `None` if the image is not complete. If only its snapshots are missing, it is unpacked again.
    async fn info(&self, name: &Name, digest: &str) -> Result<Option<Arc<ImageInfo>>, Error> {
        if let Some(info) = self.lock().get(digest) {
            return Ok(Some(info.clone()));
        }
        let Some(info) = info::read(&self.client, &name.full(), digest).await? else {
            return Ok(None);
        };
        if !info.snapshot.is_empty()
            && !unpack::exists(&self.client, &self.snapshotter, &info.snapshot).await?
        {
            let (layers, diff_ids) = (&info.layers, &info.diff_ids);
            let unpacked = unpack::unpack(&self.client, &self.snapshotter, layers, diff_ids, || ()).await;
            if let Err(error) = unpacked {
                tracing::warn!(
                    image = name.full(),
                    error = with_causes(&error),
                    "cannot unpack an incomplete local image"
                );
                return Ok(None);
            }
        }
        let info = Arc::new(info);
        let mut infos = self.lock();
        if infos.len() >= MAX_CACHED_INFOS {
            infos.clear();
        }
        infos.insert(digest.to_owned(), info.clone());
        Ok(Some(info))
    }

    async fn name_all(&self, images: Vec<archive::StoredImage>) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        for image in images {
            for name in image.names {
                self.set_name(name.clone(), image.target.clone(), HashMap::new()).await?;
                names.push(name);
            }
        }
        Ok(names)
    }

    async fn set_name(
        &self,
        name: String,
        target: Descriptor,
        labels: HashMap<String, String>,
    ) -> Result<(), Error> {
        let image = Image { name, labels, target: Some(target), ..Image::default() };
        let request = CreateImageRequest { image: Some(image.clone()), ..CreateImageRequest::default() };
        let created = self.client.images().create(request).await.map(drop);
        let outcome = match created {
            Err(status) if status.code() == Code::AlreadyExists => {
                let request = UpdateImageRequest { image: Some(image), ..UpdateImageRequest::default() };
                self.client.images().update(request).await.map(drop)
            }
            created => created,
        };
        outcome.map_err(failed("name an image"))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<ImageInfo>>> {
        self.infos.lock()
    }
}

fn cancelled(name: &Name) -> Error {
    Error::Pull { image: name.full(), reason: "it was cancelled".to_owned(), retry: true }
}

/// Returns the login if it is for the image's registry. No other registry gets it.
fn login_for<'a>(name: &Name, auth: Option<&'a RegistryAuth>) -> Option<&'a RegistryAuth> {
    let auth = auth?;
    let is_usable = auth.is_for(&Registry::at(name.registry()));
    if !is_usable {
        let (image, registry) = (name.full(), &auth.server_address);
        tracing::warn!(image, registry, "the credentials are for another registry: not using them");
    }
    is_usable.then_some(auth)
}

fn done(name: &Name, digest: &str, handle: &PullHandle) -> ResolvedImage {
    handle.progress().send_modify(|progress| progress.phase = PullPhase::Done);
    ResolvedImage { reference: name.full(), digest: digest.to_owned() }
}

/// Describes the document to which an image's name leads.
fn target(document: &[u8], digest: &str) -> Descriptor {
    #[derive(serde::Deserialize, Default)]
    #[serde(rename_all = "camelCase", default)]
    struct Kind {
        media_type: String,
        manifests: Option<serde::de::IgnoredAny>,
    }
    let kind: Kind = serde_json::from_slice(document).unwrap_or_default();
    let media_type = match (kind.media_type.is_empty(), kind.manifests) {
        (false, _) => kind.media_type,
        (true, Some(_)) => manifest::OCI_INDEX.to_owned(),
        (true, None) => manifest::OCI_MANIFEST.to_owned(),
    };
    Descriptor {
        media_type,
        digest: digest.to_owned(),
        size: document.len().try_into().unwrap_or(i64::MAX),
        ..Descriptor::default()
    }
}
