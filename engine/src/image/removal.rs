//! Removes names and images by Docker's rules.
//!
//! Invariant: the image of a running container is not deleted. With `force` it loses its names. An image that a
//! service needs is treated like a stopped container's image.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::lookup::{self, Found};
use super::name::{Name, repository_of, short_name};
use super::store::{CatalogEntry, StoredName};
use super::{ImageDetails, Images};
use crate::Owner;
use crate::events::Kind;
use crate::services::{Unanswered, Usage};

#[derive(Debug, PartialEq, Eq)]
pub enum Removal {
    /// The short name that was removed.
    Untagged(String),
    /// The id of the image that was deleted.
    Deleted(String),
}

pub struct Pruned {
    pub removals: Vec<Removal>,
    /// The bytes of the layers that no other image has.
    pub reclaimed_bytes: u64,
    /// The reason why all images have stayed.
    pub unanswered: Option<Unanswered>,
}

#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// Clients look for Docker's words in it.
    #[error("conflict: {0}")]
    Conflict(String),
    #[error(transparent)]
    Runtime(#[from] crate::Error),
}

/// A container of any owner.
#[derive(Debug)]
pub(super) struct Container {
    id: String,
    is_running: bool,
    /// The name by which a task has its image. A user's container has it by the id.
    image_name: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
enum Plan<'a> {
    /// The image has other names.
    Untag(Vec<&'a StoredName>),
    /// The image loses all names, and stays for a running container.
    Hide,
    Delete,
}

impl Images {
    /// Removes a name, and the image with its last one. An id means all names.
    pub async fn remove(&self, name_or_id: &str, force: bool) -> Result<Vec<Removal>, RemoveError> {
        let _naming = self.store.naming.lock().await;
        let catalog = self.store.catalog().await?;
        let found = lookup::find(&catalog, name_or_id)?;
        let containers = self.containers(&catalog).await?.remove(found.image.id()).unwrap_or_default();
        let plan = plan(&found, &containers, force).map_err(RemoveError::Conflict)?;
        if !force {
            let usage = self.services.of_images(lost_names(found.image, &plan)).await;
            check_unneeded(name_or_id, usage).map_err(RemoveError::Conflict)?;
        }
        Ok(self.apply(found.image, plan).await?)
    }

    /// Deletes the images that are `chosen`, and that no container and no service needs.
    pub async fn prune(&self, chosen: impl Fn(&ImageDetails) -> bool) -> Result<Pruned, crate::Error> {
        let _naming = self.store.naming.lock().await;
        let catalog = self.store.catalog().await?;
        let containers = self.containers(&catalog).await?;
        let usage = self.usage(&catalog).await;
        let (mut removals, mut freed, mut kept) = (Vec::new(), HashMap::new(), HashSet::new());
        for image in &catalog {
            let details = self.details(image).await?;
            let layers = details.description.layers.iter();
            if containers.contains_key(image.id()) || is_needed(image, &usage) || !chosen(&details) {
                kept.extend(layers.map(|layer| layer.chain_id.clone()));
                continue;
            }
            freed.extend(layers.map(|layer| (layer.chain_id.clone(), layer.size_bytes)));
            removals.extend(self.apply(image, Plan::Delete).await?);
        }
        let bytes: u64 =
            freed.iter().filter(|(layer, _)| !kept.contains(*layer)).map(|(_, bytes)| bytes).sum();
        self.events.publish(
            Kind::Image,
            "prune",
            "",
            BTreeMap::from([("reclaimed".into(), bytes.to_string())]),
        );
        Ok(Pruned { removals, reclaimed_bytes: bytes, unanswered: usage.err() })
    }

    pub(super) async fn usage(&self, catalog: &[CatalogEntry]) -> Result<Usage, Unanswered> {
        let names = Vec::from_iter(catalog.iter().flat_map(|image| lost_names(image, &Plan::Delete)));
        self.services.of_images(names).await
    }

    /// All containers by the id of their image.
    pub(super) async fn containers(
        &self,
        catalog: &[CatalogEntry],
    ) -> Result<HashMap<String, Vec<Container>>, crate::Error> {
        let names =
            catalog.iter().flat_map(|image| image.names.iter().map(|stored| (&*stored.name, image.id())));
        let ids: HashMap<&str, &str> = names.collect();
        let (states, mut users) = (self.users.list().await?, self.store.users());
        let mut containers = HashMap::<String, Vec<Container>>::new();
        for state in states {
            let by_digest = state.image.split_once('@').map(|(_, digest)| digest);
            let by_name = by_digest.or_else(|| ids.get(&*state.image).copied()).map(str::to_owned);
            let Some(image) = users.remove(&state.id).or(by_name) else { continue };
            let image_name = Owner::SwarmTask.has(&state.id).then_some(state.image);
            containers.entry(image).or_default().push(Container {
                id: state.id,
                is_running: state.is_running,
                image_name,
            });
        }
        for (id, image) in users {
            containers.entry(image).or_default().push(Container { id, is_running: false, image_name: None });
        }
        Ok(containers)
    }

    /// Removes one name, and the image if that was its last one. Returns false if the name has gone meanwhile.
    pub(super) async fn remove_stored(&self, name: &str) -> Result<bool, crate::Error> {
        let _naming = self.store.naming.lock().await;
        for image in self.store.catalog().await? {
            if let Some(stored) = image.names.iter().find(|stored| stored.name == name) {
                let plan = if image.names.len() == 1 { Plan::Delete } else { Plan::Untag(vec![stored]) };
                return self.apply(&image, plan).await.map(|_| true);
            }
        }
        Ok(false)
    }

    /// Deletes the image, unless it has been named since it was listed. Returns whether it did.
    pub(super) async fn remove_unchanged(&self, listed: &CatalogEntry) -> Result<bool, crate::Error> {
        let _naming = self.store.naming.lock().await;
        let catalog = self.store.catalog().await?;
        match catalog.iter().find(|image| image.id() == listed.id() && image.named == listed.named) {
            Some(image) => self.apply(image, Plan::Delete).await.map(|_| true),
            None => Ok(false),
        }
    }

    async fn apply(&self, image: &CatalogEntry, plan: Plan<'_>) -> Result<Vec<Removal>, crate::Error> {
        let (id, is_deleted) = (image.id(), plan == Plan::Delete);
        let names = match plan {
            Plan::Untag(names) => names,
            Plan::Hide => {
                self.store.keep_untagged(image).await?;
                image.visible_names().collect()
            }
            Plan::Delete => image.names.iter().collect(),
        };
        self.store.remove_names(&names).await?;
        let mut removals = Vec::new();
        for stored in names.into_iter().filter(|stored| !Name::is_of_id(&stored.name)) {
            let name = short_name(stored.tag.as_ref().unwrap_or(&stored.name));
            self.publish("untag", id, name);
            removals.push(Removal::Untagged(name.to_owned()));
        }
        if is_deleted {
            self.publish("delete", id, id);
            removals.push(Removal::Deleted(id.to_owned()));
        }
        Ok(removals)
    }
}

/// Without an answer, the services may need any image.
pub(super) fn is_needed(image: &CatalogEntry, usage: &Result<Usage, Unanswered>) -> bool {
    let Ok(usage) = usage else { return true };
    lost_names(image, &Plan::Delete).iter().any(|name| usage.images.contains_key(name))
}

/// The tags and the digest by which a task no longer finds the image after `plan`.
fn lost_names(image: &CatalogEntry, plan: &Plan<'_>) -> Vec<String> {
    match plan {
        Plan::Untag(names) => names.iter().filter_map(|stored| stored.tag.clone()).collect(),
        Plan::Hide | Plan::Delete => {
            image.tags().into_iter().chain([image.id()]).map(str::to_owned).collect()
        }
    }
}

/// The error is the conflict.
fn check_unneeded(name: &str, usage: Result<Usage, Unanswered>) -> Result<(), String> {
    let reason = match usage.map(|mut usage| usage.images.pop_first()) {
        Ok(None) => return Ok(()),
        Ok(Some((_, service))) if service.is_empty() => "this node holds the image for the swarm".into(),
        Ok(Some((_, service))) => {
            format!("image is being used by service {service}, in its spec or previous spec")
        }
        Err(unanswered) => unanswered.to_string(),
    };
    Err(format!("unable to remove {name} (must be forced) - {reason}"))
}

/// The error is the conflict.
fn plan<'a>(found: &Found<'a>, containers: &[Container], force: bool) -> Result<Plan<'a>, String> {
    let (image, id) = (found.image, short_id(found.image.id()));
    let running = containers.iter().find(|container| container.is_running);
    let Some(name) = &found.name else {
        let conflict =
            |remedy, reason: &str| Err(format!("unable to delete {id} ({remedy}) - image is {reason}"));
        let used_by = |state, container: &Container| {
            format!("being used by {state} container {}", short_id(&container.id))
        };
        return match (running, containers.first()) {
            (Some(container), _) => conflict("cannot be forced", &used_by("running", container)),
            _ if force => Ok(Plan::Delete),
            (_, Some(container)) => conflict("must be forced", &used_by("stopped", container)),
            _ if image.tags().len() > 1 || image.repositories().len() > 1 => {
                conflict("must be forced", "referenced in multiple repositories")
            }
            _ => Ok(Plan::Delete),
        };
    };
    let names = meant_names(image, name);
    let is_last = names.len() == image.visible_names().count();
    let needs_name = |container: &&Container| {
        is_last || names.iter().any(|stored| container.image_name.as_ref() == Some(&stored.name))
    };
    match containers.iter().find(needs_name) {
        Some(container) if !force => Err(format!(
            "unable to remove repository reference {:?} (must force) - container {} is using its referenced image {id}",
            short_name(name),
            short_id(&container.id),
        )),
        _ if !is_last => Ok(Plan::Untag(names)),
        _ if running.is_some() => Ok(Plan::Hide),
        _ => Ok(Plan::Delete),
    }
}

/// A digest means all names of the image in that repository. The last tag in a repository takes the digest with it.
fn meant_names<'a>(image: &'a CatalogEntry, name: &str) -> Vec<&'a StoredName> {
    let in_repository = |stored: &&StoredName| repository_of(&stored.name) == repository_of(name);
    let mut names = Vec::from_iter(image.visible_names().filter(in_repository));
    let has_other_tag = |stored: &&StoredName| stored.tag.as_ref().is_some_and(|tag| tag != name);
    if !name.contains('@') && names.iter().any(has_other_tag) {
        names.retain(|stored| stored.tag.as_deref() == Some(name));
    }
    names
}

fn short_id(id: &str) -> &str {
    let digits = id.strip_prefix("sha256:").unwrap_or(id);
    digits.get(..12).unwrap_or(digits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::lookup::tests::image;

    fn planned(names: &[&str], given: &str, container: Option<Container>, force: bool) -> String {
        let catalog = [image("abc", names)];
        match plan(&lookup::find(&catalog, given).unwrap(), container.as_slice(), force) {
            Ok(Plan::Untag(names)) => format!("Untag {}", names.len()),
            Ok(plan) => format!("{plan:?}"),
            Err(conflict) => conflict.split(['(', ')']).nth(1).unwrap().to_owned(),
        }
    }

    #[test]
    fn an_image_goes_with_its_last_name_unless_a_container_needs_it() {
        let user = |is_running| Some(Container { id: "c".into(), is_running, image_name: None });
        let task = |name: &str| user(true).map(|task| Container { image_name: Some(name.into()), ..task });
        for (names, given, container, force, expected) in [
            (&["a:1"][..], "a:1", None, false, "Delete"),
            (&["a:1", "a@"], "a:1", None, false, "Delete"),
            (&["a:1", "a:2", "a@"], "a:1", user(true), false, "Untag 1"),
            (&["a:1", "b:1", "a@"], "a:1", None, false, "Untag 2"),
            (&["a:1", "b:1"], "a:1", task("docker.io/library/a:1"), false, "must force"),
            (&["a:1", "b:1"], "b:1", task("docker.io/library/a:1"), false, "Untag 1"),
            (&["a:1"], "a:1", user(false), false, "must force"),
            (&["a:1"], "a:1", user(false), true, "Delete"),
            (&["a:1"], "a:1", user(true), true, "Hide"),
            (&["a:1", "a@"], "abc", None, false, "Delete"),
            (&["a:1", "b:1"], "abc", None, false, "must be forced"),
            (&["a:1"], "abc", user(false), false, "must be forced"),
            (&["a:1", "b:1"], "abc", user(false), true, "Delete"),
            (&["a:1"], "abc", user(true), true, "cannot be forced"),
        ] {
            assert_eq!(planned(names, given, container, force), expected, "{given} of {names:?}, {force}");
        }
    }
}
