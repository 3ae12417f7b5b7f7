//! Moves images from and to registries and archives.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use proto::requests::Blob;
use tokio::io::AsyncRead;
use tokio::sync::watch;

use super::name::{Name, repository_of, short_name};
use super::store::{CatalogEntry, Loaded, Pushed, RegistryError, Requester, SavedArchive};
use super::summary::LayerProgress;
use super::{ImageDetails, Images, PullProgress, RegistryAuth, lookup};
use crate::Error;
use crate::services::Bytes;

/// The result of a pull.
#[derive(Debug)]
pub struct Pulled {
    /// The short name.
    pub name: String,
    pub digest: String,
    /// The name has led to another image before, or to none.
    pub is_new: bool,
}

impl Images {
    /// Asks the registry in any case, and fails if it does not answer. An image that the swarm holds comes from there.
    pub async fn pull(
        &self,
        name: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<Pulled, Error> {
        let full = Name::parse(name)?.full();
        let catalog = self.store.catalog().await?;
        let digest = match self.services.find_image(&full).await {
            Some(digest) => self.pull_from_swarm(&full, digest, progress).await?,
            None => self.store.pull(name, auth, Requester::User, progress).await?.digest,
        };
        let is_new = !lookup::find(&catalog, &full).is_ok_and(|before| before.image.id() == digest);
        let name = short_name(&full).to_owned();
        self.publish("pull", &name, repository_of(&name));
        Ok(Pulled { name, digest, is_new })
    }

    async fn pull_from_swarm(
        &self,
        name: &str,
        digest: String,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<String, Error> {
        self.store.pull_from_swarm(&format!("{}@{digest}", repository_of(name)), progress).await?;
        if !name.contains('@') {
            self.tag(&digest, name).await?;
        }
        Ok(digest)
    }

    /// Pushes the image with this tag. A name without a tag means all tags in its repository.
    pub async fn push(
        &self,
        name: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<Vec<LayerProgress>>,
    ) -> Result<Vec<Pushed>, RegistryError> {
        if name.contains('@') {
            let reason = "only a tag can be pushed, not a digest".to_owned();
            return Err(Error::Reference { reference: name.to_owned(), reason }.into());
        }
        let catalog = self.store.catalog().await?;
        let (tags, mut pushed) = (meant_tags(&catalog, name), Vec::new());
        if tags.is_empty() {
            return Err(Error::NoSuchImage { image: name.to_owned() }.into());
        }
        for (image, tag) in tags {
            pushed.push(self.store.push(image.id(), &Name::parse(tag)?, auth, progress).await?);
            self.publish("push", short_name(tag), short_name(repository_of(tag)));
        }
        Ok(pushed)
    }

    /// Asks the registry that the login names whether it accepts it. Nothing is saved.
    pub async fn check_login(&self, auth: &RegistryAuth) -> Result<(), RegistryError> {
        self.store.check_login(auth).await
    }

    /// Imports an OCI or Docker archive. Returns the short names of its images, and the ids of those without a name.
    pub async fn load(&self, archive: Box<dyn AsyncRead + Send + Unpin>) -> Result<Vec<String>, Error> {
        let (mut loaded, mut ids) = (Vec::new(), HashSet::new());
        for Loaded { id, names } in self.store.load_for_user(archive).await? {
            // An OCI layout has an entry for each name of an image.
            if ids.insert(id.clone()) {
                self.publish("load", &id, &id);
            }
            loaded.extend(names.iter().map(|name| short_name(name).to_owned()));
            loaded.extend(names.is_empty().then_some(id));
        }
        Ok(BTreeSet::from_iter(loaded).into_iter().collect())
    }

    /// Imports the only image of an archive from an untrusted client. The image is stored as if it had been pulled as
    /// `name`, and the names in the archive are ignored.
    pub async fn load_as(
        &self,
        name: &str,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<ImageDetails, Error> {
        let id = self.store.load_as(name, archive).await?;
        self.publish("load", &id, name);
        self.inspect(&id).await
    }

    /// Reads a blob only if it is a part of the image that the request names.
    pub async fn read_blob(&self, blob: &Blob) -> Result<Bytes, Error> {
        self.store.read_blob(blob).await
    }

    /// Imports an archive that this machine has made of one image, and returns the id.
    pub(super) async fn load_one(&self, archive: Box<dyn AsyncRead + Send + Unpin>) -> Result<String, Error> {
        let loaded = self.store.load_for_user(archive).await?.into_iter().next();
        Ok(loaded.expect("an archive without an image is an error").id)
    }

    /// A name without a tag means all tags in its repository. An image that is named by its id or digest has no name in the archive.
    pub async fn save(&self, names: &[&str]) -> Result<SavedArchive, Error> {
        let catalog = self.store.catalog().await?;
        let mut images = BTreeMap::<&str, (&CatalogEntry, BTreeSet<&str>)>::new();
        for name in BTreeSet::from_iter(names) {
            let mut meant =
                Vec::from_iter(meant_tags(&catalog, name).into_iter().map(|(image, tag)| (image, Some(tag))));
            if meant.is_empty() {
                meant.push((lookup::find(&catalog, name)?.image, None));
            }
            for (image, tag) in meant {
                images.entry(image.id()).or_insert((image, BTreeSet::new())).1.extend(tag);
            }
        }
        let images = Vec::from_iter(images.into_values().map(|(image, tags)| (image, Vec::from_iter(tags))));
        let archive = self.store.save(&images).await?;
        images.iter().for_each(|(image, _)| self.publish("save", image.id(), image.id()));
        Ok(archive)
    }
}

/// The full name of this tag, or of all tags in this repository, each with its image.
fn meant_tags<'a>(catalog: &'a [CatalogEntry], given: &str) -> Vec<(&'a CatalogEntry, &'a str)> {
    let Ok(full) = Name::parse(given).map(|name| name.full()) else { return Vec::new() };
    let is_meant = |tag: &str| {
        tag == full || (repository_of(given) == given && repository_of(tag) == repository_of(&full))
    };
    let tags = catalog.iter().flat_map(|image| image.tags().into_iter().map(move |tag| (image, tag)));
    tags.filter(|(_, tag)| is_meant(tag)).collect()
}
