//! Pulls, pushes, loads, saves, lists and removes the images of this node.
//!
//! In containerd, an image is a name in the image store. It leads to documents and layers in the content store, which
//! labels connect for the garbage collector, and to a chain of snapshots.
//!
//! Invariant: an image that has a name is complete, since its name is created last.

mod archive;
mod blob_file;
mod catalog;
mod commit;
pub(super) mod content;
mod description;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod info;
mod labels;
mod layer_files;
mod load;
pub(super) mod pull;
mod pull_policy;
mod push;
mod resolve;
mod save;
mod shared_pulls;
mod source;
mod swarm;
pub(super) mod unpack;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use containerd_api::Descriptor;
use containerd_api::images::GetImageRequest;
use lock_map::KeyedLocks;
use parking_lot::{Mutex, MutexGuard};
use proto::model::Registry;
use proto::with_causes;
use tokio::sync::watch;

pub(crate) use catalog::{CatalogEntry, StoredName};
pub use commit::{LayerWriter, NewLayer};
pub use description::{Description, Layer, ManifestDescriptor, Step};
pub(crate) use info::ImageInfo;
pub(crate) use load::Loaded;
pub(crate) use pull::holds_snapshot;
pub use push::{Pushed, RegistryError};
pub use save::SavedArchive;

use super::name::{Name, repository_of};
use super::registry::Registries;
use super::{ImageSummary, PullProgress, RegistryAuth, ResolvedImage, manifest};
use crate::containerd::lease::{self, Leases};
use crate::containerd::{Client, failed, or_absent};
use crate::services::Services;
use crate::{Error, go_json};
use shared_pulls::SharedPulls;

/// The number of image configurations in memory, each with a few KiB.
const MAX_CACHED_INFOS: usize = 256;

/// The rules for pulls and names differ between the swarm and the users of Docker's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Requester {
    Swarm,
    User,
}

pub(crate) struct Store {
    shared: Arc<Shared>,
    pulls: SharedPulls,
    leases: Leases,
    /// Lets one caller at a time tag or remove, since both decide by all names of an image.
    pub naming: tokio::sync::Mutex<()>,
}

struct Shared {
    client: Client,
    snapshotter: String,
    registries: Registries,
    services: OnceLock<Services>,
    /// Images that are present, unpacked and verified, by their digest.
    infos: Mutex<HashMap<String, Arc<ImageInfo>>>,
    /// Lets one caller at a time verify an image, by its digest.
    verifying: KeyedLocks,
    /// The images whose blobs were verified for other nodes, by their digest.
    servable: Mutex<HashSet<String>>,
    descriptions: Mutex<HashMap<String, Arc<Description>>>,
    /// The digests of the images of users' containers, by container.
    users: Mutex<HashMap<String, String>>,
    /// The directory for archives while they are read.
    scratch: PathBuf,
}

impl Store {
    pub(crate) async fn open(
        client: Client,
        snapshotter: String,
        registries: Registries,
        scratch: PathBuf,
    ) -> Result<Self, Error> {
        lease::release_stale(&client).await?;
        let (services, infos, descriptions, users) = Default::default();
        let shared = Shared {
            client,
            snapshotter,
            registries,
            services,
            infos,
            descriptions,
            users,
            scratch,
            verifying: KeyedLocks::default(),
            servable: Mutex::default(),
        };
        Ok(Self {
            shared: Arc::new(shared),
            pulls: SharedPulls::default(),
            leases: Leases::default(),
            naming: Default::default(),
        })
    }

    pub(crate) async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        requester: Requester,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        let name = Name::parse(image)?;
        let (shared, auth) = (self.shared.clone(), login_for(&name, auth).cloned());
        let key = (name.full(), auth.clone(), requester);
        self.pulls.join(key, progress, |handle| shared.pull(name, auth, requester, handle)).await
    }

    /// An image of this node, by its name.
    pub(crate) async fn info(&self, image: &str) -> Result<Arc<ImageInfo>, Error> {
        let name = Name::parse(image)?;
        let absent = || Error::NoSuchImage { image: name.full() };
        let digest = self.shared.digest_of(&name).await?.ok_or_else(absent)?;
        self.shared.info(&name, &digest).await?.ok_or_else(absent)
    }

    /// Has the images with this topmost snapshot verified before their next use.
    pub(crate) fn suspect(&self, snapshot: &str) {
        self.shared.lock().retain(|_, info| info.snapshot != snapshot);
    }

    /// `used`: the names of the containers' images.
    pub(crate) async fn list(&self, used: &BTreeSet<String>) -> Result<Vec<ImageSummary>, Error> {
        let images = self.shared.list(Vec::new()).await?;
        let used_by_id: BTreeSet<String> = self.users().into_values().collect();
        let (mut tags, mut summaries) = (labels::tags(&images), Vec::new());
        for image in images {
            let digest = image.target.as_ref().map(|target| target.digest.clone()).unwrap_or_default();
            // Images that another tool has stored incompletely are listed as well.
            let info = info::read(&self.shared.client, &image.name, &digest).await.ok().flatten();
            summaries.push(ImageSummary {
                is_pulled: labels::is_pulled(&image),
                created: labels::created(&image),
                tag: tags.remove(&image.name),
                is_used: used.contains(&image.name) || used_by_id.contains(&digest),
                reference: image.name,
                digest,
                size_bytes: info.map_or(0, |info| info.size_bytes),
            });
        }
        Ok(summaries)
    }

    /// Cancels all pulls and waits until they have ended.
    pub(crate) async fn shutdown(&self) {
        self.pulls.shutdown().await;
        self.leases.shutdown().await;
    }
}

impl Shared {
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
        let images = self.list(filters).await?;
        let is_known_in_repository =
            images.iter().any(|image| repository_of(&image.name) == repository_of(&name.full()));
        let newest = images.iter().max_by_key(|image| labels::created(image));
        let Some((is_pulled, target)) =
            newest.and_then(|image| Some((labels::is_pulled(image), image.target.clone()?)))
        else {
            return Ok(None);
        };

        let digest = target.digest.clone();
        if !Name::is_of_id(&name.full()) {
            // Otherwise a service could move any tag of this node to its own image, with `debian:12@<its digest>`.
            let labels = if is_known_in_repository {
                labels::new(name, is_pulled)
            } else {
                labels::untagged(is_pulled)
            };
            self.write_name(name.full(), target, labels::of_swarm(labels, &images)).await?;
        }
        Ok(Some(digest))
    }

    /// `None` if the image is not complete. If only its snapshots are missing or damaged, it is unpacked
    /// again.
    async fn info(&self, name: &Name, digest: &str) -> Result<Option<Arc<ImageInfo>>, Error> {
        let _verifying = self.verifying.lock(digest).await;
        if let Some(info) = self.lock().get(digest) {
            return Ok(Some(info.clone()));
        }
        let Some(info) = info::read(&self.client, &name.full(), digest).await? else {
            return Ok(None);
        };

        match unpack::unpack(&self.client, &self.snapshotter, &info.layers, &info.diff_ids, || ()).await {
            Ok(_) => {}
            Err(error @ Error::Unavailable { .. }) => return Err(error),
            Err(error) => {
                tracing::warn!(image = name.full(), error = with_causes(&error), "a local image is damaged");
                // One download then replaces all that is damaged.
                self.verify_blobs(&info).await?;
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

    /// Reads the whole image, and returns whether it is intact now. Its damaged blobs are removed.
    async fn verify(&self, name: &Name, digest: &str) -> Result<bool, Error> {
        self.lock().remove(digest);
        let Some(info) = self.info(name, digest).await? else { return Ok(false) };
        self.verify_blobs(&info).await
    }

    async fn verify_blobs(&self, info: &ImageInfo) -> Result<bool, Error> {
        let mut is_intact = true;
        for layer in &info.layers {
            is_intact &= !content::discard_if_damaged(&self.client, &layer.digest).await?;
        }
        Ok(is_intact)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<ImageInfo>>> {
        self.infos.lock()
    }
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

/// Describes the document to which an image's name leads.
pub(super) fn target(document: &[u8], digest: &str) -> Descriptor {
    #[derive(serde::Deserialize, Default)]
    #[serde(rename_all = "camelCase", default)]
    struct Kind {
        media_type: String,
        manifests: Option<serde::de::IgnoredAny>,
    }
    let kind: Kind = go_json::from_slice(document).unwrap_or_default();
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
