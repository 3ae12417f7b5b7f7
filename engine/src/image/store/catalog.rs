//! The images of this node as Docker sees them: one image for each digest, with all of its names.
//!
//! The id of an image is the digest to which its names lead, as with Docker's containerd image store. containerd keeps no image
//! without a name, so one that has lost its last name gets [`Name::of_id`], which users of Docker's API do not see.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use containerd_api::Descriptor;
use containerd_api::images::{
    CreateImageRequest, DeleteImageRequest, GetImageRequest, Image, ListImagesRequest, UpdateImageRequest,
};
use tonic::Code;

use super::description::{self, Description};
use super::{MAX_CACHED_INFOS, Requester, Shared, Store, labels};
use crate::Error;
use crate::containerd::{failed, or_absent};
use crate::image::name::{Name, repository_of};

#[derive(Debug, Clone, Default)]
pub(crate) struct CatalogEntry {
    pub target: Descriptor,
    pub names: Vec<StoredName>,
    /// The last time at which the image got a name.
    pub named: Option<SystemTime>,
    /// A user has pulled, loaded, built or tagged it, or may have under an earlier version.
    pub is_of_user: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredName {
    /// The full name in containerd, with a tag or a digest.
    pub name: String,
    /// The full name with a tag that it stands for; see [`labels`].
    pub tag: Option<String>,
}

impl CatalogEntry {
    pub(crate) fn id(&self) -> &str {
        &self.target.digest
    }

    /// The names that users see.
    pub(crate) fn visible_names(&self) -> impl Iterator<Item = &StoredName> {
        self.names.iter().filter(|stored| !Name::is_of_id(&stored.name))
    }

    pub(crate) fn tags(&self) -> BTreeSet<&str> {
        self.names.iter().filter_map(|stored| stored.tag.as_deref()).collect()
    }

    /// The full names of the repositories in which the image has a name.
    pub(crate) fn repositories(&self) -> BTreeSet<&str> {
        self.visible_names().map(|stored| repository_of(&stored.name)).collect()
    }
}

impl Store {
    pub(crate) async fn catalog(&self) -> Result<Vec<CatalogEntry>, Error> {
        let images = self.shared.list(Vec::new()).await?;
        let (mut tags, mut entries) = (labels::tags(&images), BTreeMap::<String, CatalogEntry>::new());
        for image in images {
            let named = image.updated_at.and_then(|at| SystemTime::try_from(at).ok());
            let is_of_user = !labels::is_of_swarm(&image);
            let Image { name, target: Some(target), .. } = image else { continue };
            let tag = if name.contains('@') { tags.remove(&name) } else { Some(name.clone()) };
            let entry = entries.entry(target.digest.clone()).or_default();
            (entry.target, entry.named) = (target, entry.named.max(named));
            entry.is_of_user |= is_of_user;
            entry.names.push(StoredName { name, tag });
        }
        Ok(entries.into_values().collect())
    }

    /// `None` if a part of the image is missing.
    pub(crate) async fn describe(&self, id: &str) -> Result<Option<Arc<Description>>, Error> {
        let shared = &self.shared;
        if let Some(description) = shared.descriptions.lock().get(id) {
            return Ok(Some(description.clone()));
        }
        let Some(description) = description::read(&shared.client, &shared.snapshotter, id).await? else {
            return Ok(None);
        };
        let (description, mut descriptions) = (Arc::new(description), shared.descriptions.lock());
        if descriptions.len() >= MAX_CACHED_INFOS {
            descriptions.clear();
        }
        descriptions.insert(id.to_owned(), description.clone());
        Ok(Some(description))
    }

    /// Gives the image another name, which protects it from the automatic collection.
    pub(crate) async fn tag(&self, image: &CatalogEntry, name: &Name) -> Result<(), Error> {
        self.shared.set_name(name.full(), image.target.clone(), HashMap::new(), Requester::User).await
    }

    /// Lets the automatic collection remove an image that a deploy has just built.
    pub(crate) async fn leave_to_swarm(&self, id: &str) -> Result<(), Error> {
        for Image { name, target, labels, .. } in self.shared.names_of(id).await? {
            self.shared.write_name(name, target.unwrap_or_default(), labels::of_swarm(labels, &[])).await?;
        }
        Ok(())
    }

    /// Keeps the image when its names are removed.
    pub(crate) async fn keep_untagged(&self, image: &CatalogEntry) -> Result<(), Error> {
        self.shared.write_name(Name::of_id(image.id()), image.target.clone(), HashMap::new()).await
    }

    /// Removes names, of which some may have gone. With the last name of an image, containerd deletes its files.
    pub(crate) async fn remove_names(&self, names: &[&StoredName]) -> Result<(), Error> {
        for (number, stored) in names.iter().enumerate() {
            self.shared.remove_name(stored.name.clone(), number + 1 == names.len()).await?;
        }
        self.shared.lock().clear();
        self.shared.servable.lock().clear();
        Ok(())
    }

    /// Records that a user's container has this image, whatever happens to its names.
    pub(crate) fn add_user(&self, id: &str, container: &str) {
        self.shared.users.lock().insert(container.to_owned(), id.to_owned());
    }

    pub(crate) fn remove_user(&self, container: &str) {
        self.shared.users.lock().remove(container);
    }

    /// The ids of the images of users' containers, by container.
    pub(crate) fn users(&self) -> HashMap<String, String> {
        self.shared.users.lock().clone()
    }
}

impl Shared {
    /// Names an image. If a user does so, the image that had the name stays, as in Docker. Otherwise it stays only for a
    /// user's container.
    pub(super) async fn set_name(
        &self,
        name: String,
        target: Descriptor,
        labels: HashMap<String, String>,
        requester: Requester,
    ) -> Result<(), Error> {
        let wanted =
            |id: &str| requester == Requester::User || self.users.lock().values().any(|used| used == id);
        self.keep_displaced(&name, &target, wanted).await?;
        let untagged = Name::of_id(&target.digest);
        self.write_name(name, target, labels).await?;
        match requester {
            Requester::User => self.remove_name(untagged, false).await,
            Requester::Swarm => Ok(()),
        }
    }

    pub(super) async fn write_name(
        &self,
        name: String,
        target: Descriptor,
        labels: HashMap<String, String>,
    ) -> Result<(), Error> {
        let image = Image { name, labels, target: Some(target), ..Image::default() };
        let request = CreateImageRequest { image: Some(image.clone()) };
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

    /// Keeps the image that is about to lose `name` to `target`, if it has no other name and is `wanted`.
    async fn keep_displaced(
        &self,
        name: &str,
        target: &Descriptor,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let found = self.named(name).await?;
        let Some(Image { target: Some(displaced), labels, .. }) = found else { return Ok(()) };
        if displaced.digest == target.digest
            || !wanted(&displaced.digest)
            || self.names_of(&displaced.digest).await?.len() > 1
        {
            return Ok(());
        }
        self.write_name(Name::of_id(&displaced.digest), displaced, labels).await
    }

    /// Protects a name that the swarm has created from the automatic collection.
    pub(super) async fn keep_for_user(&self, name: &str) -> Result<(), Error> {
        let Some(image) = self.named(name).await?.filter(labels::is_of_swarm) else { return Ok(()) };
        self.write_name(image.name, image.target.unwrap_or_default(), labels::of_user(image.labels)).await
    }

    pub(super) async fn named(&self, name: &str) -> Result<Option<Image>, Error> {
        let found = or_absent(self.client.images().get(GetImageRequest { name: name.to_owned() }).await);
        Ok(found.map_err(failed("look for an image"))?.and_then(|found| found.into_inner().image))
    }

    pub(super) async fn names_of(&self, digest: &str) -> Result<Vec<Image>, Error> {
        self.list(vec![format!("target.digest==\"{digest}\"")]).await
    }

    pub(super) async fn list(&self, filters: Vec<String>) -> Result<Vec<Image>, Error> {
        let answer = self.client.images().list(ListImagesRequest { filters }).await;
        Ok(answer.map_err(failed("list images"))?.into_inner().images)
    }

    /// `sync`: it returns when containerd has collected its garbage.
    async fn remove_name(&self, name: String, sync: bool) -> Result<(), Error> {
        let request = DeleteImageRequest { name, sync };
        or_absent(self.client.images().delete(request).await).map(drop).map_err(failed("remove an image"))
    }
}
