//! The images of this machine, which tasks and users' containers share.
//!
//! [`Images`] is the one service for all clients. It finds images by what users call them, decides what may be removed, and
//! publishes the events. Below it, `store` keeps the images in containerd, and `registry` talks to registries.
//!
//! Docker's API sees one image for each digest ([`ImageDetails`]). `swarmctl` lists one row for each name ([`ImageSummary`]).

pub(crate) mod auth;
mod auto_prune;
mod build;
mod commit;
mod garbage;
mod import;
mod lookup;
pub(crate) mod manifest;
pub(crate) mod name;
pub(crate) mod names;
mod platform;
pub(crate) mod registry;
mod removal;
pub(crate) mod store;
pub(crate) mod summary;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use compile_once::async_trait;
use proto::with_causes;
use serde_json::Value;

use super::events::{Events, Kind};
use crate::Error;
use crate::services::Services;
pub use auth::RegistryAuth;
pub use auto_prune::AutoPrune;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use build::{BUILDAH_VERSIONS, DOCKERFILES};
pub use build::{Build, BuildError, BuildOptions, Builder, Built, NamedContext};
pub use garbage::disk_use;
use name::Name;
pub use name::{repository_of, short_name};
pub use platform::Platform;
pub use removal::{Pruned, Removal, RemoveError};
use store::CatalogEntry;
pub(crate) use store::Store;
pub use store::{Description, Layer, ManifestDescriptor, Pushed, RegistryError, SavedArchive, Step};
pub use summary::LayerProgress;
pub use summary::{ImageSummary, PullPhase, PullProgress, RemoteImage, ResolvedImage};
pub use transfer::Pulled;

/// A handle; all clones share the same images.
#[derive(Clone)]
pub struct Images {
    store: Arc<Store>,
    users: Arc<dyn Users>,
    events: Events,
    services: Services,
}

/// Lists the containers of all owners.
#[async_trait]
pub(crate) trait Users: Send + Sync {
    async fn list(&self) -> Result<Vec<User>, Error>;
}

/// A container, as far as it concerns its image.
pub(crate) struct User {
    pub id: String,
    /// The full name by which it was created.
    pub image: String,
    pub is_running: bool,
}

#[derive(Debug, Clone)]
pub struct ImageDetails {
    /// `sha256:…`
    pub id: String,
    /// A name for [`ContainerConfig::image`](crate::runtime::ContainerConfig::image) that always means this image.
    pub reference: String,
    /// The object `config` of the image's configuration.
    pub config: Value,
    /// Short names, such as `nginx:latest`.
    pub tags: Vec<String>,
    /// Short names, such as `nginx@sha256:…`.
    pub digests: Vec<String>,
    /// The unpacked size of all layers.
    pub size_bytes: u64,
    pub last_tagged: Option<SystemTime>,
    pub description: Arc<Description>,
}

impl Images {
    pub(crate) fn new(store: Arc<Store>, users: Arc<dyn Users>, events: Events, services: Services) -> Self {
        store.read_through(services.clone());
        Self { store, users, events, services }
    }

    /// The newest image first.
    pub async fn list(&self) -> Result<Vec<ImageDetails>, Error> {
        let mut images = Vec::new();
        for entry in self.store.catalog().await? {
            images.push(self.details(&entry).await?);
        }
        images.sort_by_key(|image| std::cmp::Reverse(image.description.created));
        Ok(images)
    }

    /// Finds an image by a name with a tag or digest, by its id, or by the beginning of that.
    pub async fn inspect(&self, name_or_id: &str) -> Result<ImageDetails, Error> {
        let catalog = self.store.catalog().await?;
        self.details(lookup::find(&catalog, name_or_id)?.image).await
    }

    /// Looks up many names at once, and returns the id for each name that leads to an image.
    pub async fn ids<'a>(&self, names: BTreeSet<&'a str>) -> Result<HashMap<&'a str, String>, Error> {
        let catalog = if names.is_empty() { Vec::new() } else { self.store.catalog().await? };
        let with_id = |name| Some((name, lookup::find(&catalog, name).ok()?.image.id().to_owned()));
        Ok(names.into_iter().filter_map(with_id).collect())
    }

    /// Looks up many names at once, and returns the ports that each readable image exposes, such as `80/tcp`.
    pub async fn exposed_ports<'a>(
        &self,
        names: BTreeSet<&'a str>,
    ) -> Result<HashMap<&'a str, Vec<String>>, Error> {
        let mut exposed = HashMap::new();
        for (name, id) in self.ids(names).await? {
            if let Ok(Some(description)) = self.store.describe(&id).await
                && let Some(ports) = description.file["config"]["ExposedPorts"].as_object()
            {
                exposed.insert(name, ports.keys().cloned().collect());
            }
        }
        Ok(exposed)
    }

    /// Users are not saved: the owner of the containers adds them again after a restart.
    pub fn add_user(&self, image_id: &str, container_id: &str) {
        self.store.add_user(image_id, container_id);
    }

    pub fn remove_user(&self, container_id: &str) {
        self.store.remove_user(container_id);
    }

    /// The number of containers of all owners, by the id of their image. An image that a prune keeps for the services has one
    /// at least.
    pub async fn count_users(&self) -> Result<HashMap<String, usize>, Error> {
        let catalog = self.store.catalog().await?;
        let (containers, usage) = (self.containers(&catalog).await?, self.usage(&catalog).await);
        let count = |image: &CatalogEntry| {
            let containers = containers.get(image.id()).map_or(0, Vec::len);
            (image.id().to_owned(), containers.max(removal::is_needed(image, &usage).into()))
        };
        Ok(catalog.iter().map(count).collect())
    }

    /// Gives an image another name. The image that had this name stays without it.
    pub async fn tag(&self, name_or_id: &str, new_name: &str) -> Result<(), Error> {
        let name = parse_tag(new_name)?;
        let _naming = self.store.naming.lock().await;
        let catalog = self.store.catalog().await?;
        let image = lookup::find(&catalog, name_or_id)?.image;
        self.store.tag(image, &name).await?;
        self.publish("tag", image.id(), short_name(&name.full()));
        Ok(())
    }

    async fn details(&self, image: &CatalogEntry) -> Result<ImageDetails, Error> {
        let id = image.id();
        // An image that another tool has stored incompletely is shown too, so that it can be removed.
        let description = match self.store.describe(id).await {
            Err(error @ (Error::Pull { .. } | Error::Platform { .. })) => {
                tracing::debug!(error = with_causes(&error), "cannot read an image");
                Arc::default()
            }
            description => description?.unwrap_or_default(),
        };
        let config = description.file["config"].as_object().cloned().unwrap_or_default();
        Ok(ImageDetails {
            id: id.to_owned(),
            reference: Name::of_id(id),
            config: config.into(),
            tags: image.tags().into_iter().map(|tag| short_name(tag).to_owned()).collect(),
            digests: image
                .repositories()
                .into_iter()
                .map(|name| format!("{}@{id}", short_name(name)))
                .collect(),
            size_bytes: description.layers.iter().map(|layer| layer.size_bytes).sum(),
            last_tagged: image.named,
            description,
        })
    }

    fn publish(&self, action: &str, id: &str, name: &str) {
        self.events.publish(Kind::Image, action, id, BTreeMap::from([("name".to_owned(), name.to_owned())]));
    }
}

fn parse_tag(text: &str) -> Result<Name, Error> {
    let name = Name::parse(text)?;
    let full = name.full();

    let reason = if full.contains('@') {
        "refusing to create a tag with a digest reference"
    } else if short_name(&full).starts_with("sha256:") {
        "refusing to create an ambiguous tag using digest algorithm as name"
    } else {
        return Ok(name);
    };
    Err(Error::Reference { reference: text.to_owned(), reason: reason.to_owned() })
}
