//! The images as `swarmctl` shows them: one row for each name.
//!
//! An image that a service needs counts as used. An image may still be removed between its pull and the creation of a
//! container. The runner of the task then pulls it again.

use std::collections::BTreeSet;

use tokio::io::AsyncRead;

use super::name::Name;
use super::{ImageSummary, Images, RegistryAuth, RemoteImage, Removal};
use crate::Error;
use crate::services::{Services, Usage};

/// The fewest digits by which users name a digest: as many as Docker shows.
const MIN_DIGITS: usize = 12;

impl Images {
    pub async fn names(&self) -> Result<Vec<ImageSummary>, Error> {
        let used = self.users.list().await?.into_iter().map(|container| container.image);
        self.store.list(&used.collect()).await
    }

    /// Imports an OCI or Docker archive, and returns the full names of its images. Those without a name are left out.
    pub async fn load_named(&self, archive: Box<dyn AsyncRead + Send + Unpin>) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        for image in self.store.load(archive).await? {
            self.publish("load", &image.id, &image.id);
            names.extend(image.names);
        }
        Ok(names)
    }

    /// Asks the registry for the digest to which the name leads now, and for its platforms. Downloads nothing.
    pub async fn resolve(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<RemoteImage, Error> {
        self.store.resolve(image, auth).await
    }

    /// Like [`resolve`](Self::resolve) without the platforms. It uses none of a registry's limit of pulls.
    pub async fn newest_digest(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<String, Error> {
        self.store.digest(image, auth).await
    }

    /// Removes a name, or all names whose digest begins with `given`.
    ///
    /// # Errors
    /// There is no such image, or a container or a service needs it and `force` is not set.
    pub async fn remove_names(&self, given: &str, force: bool) -> Result<(), Error> {
        let meant = meant(self.names().await?, given)?;
        if !force {
            check_unused(&meant, &self.services).await?;
        }
        for image in meant {
            self.remove_stored(&image.reference).await?;
        }
        Ok(())
    }

    /// Calls [`prune`](Self::prune), and returns the names that are gone. Only `all` includes the images with a tag.
    ///
    /// # Errors
    /// The managers cannot say what the services need.
    pub async fn prune_names(&self, all: bool) -> Result<Vec<ImageSummary>, Error> {
        let mut names = self.names().await?;
        let pruned = self.prune(|image| all || image.tags.is_empty()).await?;
        if let Some(unanswered) = pruned.unanswered {
            return Err(Error::Unanswered(unanswered));
        }
        let deleted = BTreeSet::from_iter(pruned.removals.into_iter().filter_map(|removal| match removal {
            Removal::Deleted(id) => Some(id),
            Removal::Untagged(_) => None,
        }));
        names.retain(|image| deleted.contains(&image.digest));
        Ok(names)
    }
}

/// A name wins over the beginning of a digest.
fn meant(mut images: Vec<ImageSummary>, given: &str) -> Result<Vec<ImageSummary>, Error> {
    let matches = if images.iter().any(|image| has_name(image, given)) { has_name } else { has_digest };
    images.retain(|image| matches(image, given));
    if images.is_empty() { Err(Error::NoSuchImage { image: given.to_owned() }) } else { Ok(images) }
}

async fn check_unused(images: &[ImageSummary], services: &Services) -> Result<(), Error> {
    if let Some(used) = images.iter().find(|image| image.is_used) {
        return Err(Error::ImageInUse { image: used.name().to_owned() });
    }
    let usage = usage(images, services).await?;
    images.iter().try_for_each(|image| match service_of(image, &usage) {
        Some(service) if service.is_empty() => Err(Error::ImageHeld { image: image.name().to_owned() }),
        Some(service) => Err(Error::ImageNeeded { image: image.name().to_owned(), service: service.clone() }),
        None => Ok(()),
    })
}

pub(super) async fn usage(images: &[ImageSummary], services: &Services) -> Result<Usage, Error> {
    let mut names = Vec::from_iter(images.iter().map(|image| image.digest.clone()));
    names.extend(images.iter().map(|image| image.name().to_owned()));
    services.of_images(names).await.map_err(Error::Unanswered)
}

/// The service that needs the image, by its digest or by its tag.
pub(super) fn service_of<'a>(image: &ImageSummary, usage: &'a Usage) -> Option<&'a String> {
    usage.images.get(&image.digest).or_else(|| usage.images.get(image.name()))
}

/// `name` may be incomplete, such as `nginx`.
fn has_name(image: &ImageSummary, name: &str) -> bool {
    let full = Name::parse(name).map_or_else(|_| name.to_owned(), |name| name.full());
    image.reference == name || image.reference == full || image.name() == full
}

/// `digits` may lack the algorithm.
fn has_digest(image: &ImageSummary, digits: &str) -> bool {
    let digits = digits.strip_prefix("sha256:").unwrap_or(digits).to_ascii_lowercase();
    let hash = image.digest.strip_prefix("sha256:").unwrap_or(&image.digest);
    digits.len() >= MIN_DIGITS && hash.starts_with(&digits)
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use super::*;
    use crate::services::fake::{self, Shop};

    /// An image whose digest consists of the first letter of its name.
    pub(in crate::image) fn image(name: &str) -> ImageSummary {
        let digest = format!("sha256:{}", name[..1].repeat(64));
        let reference = Name::parse(name).unwrap().full();
        let created = Some(SystemTime::UNIX_EPOCH);
        ImageSummary { reference, tag: None, digest, size_bytes: 1, created, is_pulled: true, is_used: false }
    }

    #[test]
    fn an_image_is_meant_by_any_of_its_names_or_by_its_digest() {
        let images = ["b", "c:1", "c:2", "registry.example/d:1"].map(image);
        let meant = |given: &str| meant(images.to_vec(), given);
        assert_eq!(meant("docker.io/library/b:latest").unwrap(), images[..1]);
        assert_eq!(meant(&"C".repeat(12)).unwrap(), images[1..3]);
        assert_eq!(meant("registry.example/d:1").unwrap(), images[3..]);
        for absent in ["a:1", "cccccc", ""] {
            assert!(matches!(meant(absent), Err(Error::NoSuchImage { .. })), "{absent}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn containers_and_services_keep_their_images_and_all_stay_without_a_manager() {
        let services = fake::node();
        let check = async |image| check_unused(&[image], &services).await;
        assert!(matches!(check(image("b:1")).await, Err(Error::Unanswered(_))));

        let _connected = services.connect(Arc::new(Shop(&["docker.io/library/a:1"])));
        assert!(matches!(check(image("a:1")).await, Err(Error::ImageNeeded { .. })));
        assert!(matches!(
            check(ImageSummary { is_used: true, ..image("b:1") }).await,
            Err(Error::ImageInUse { .. })
        ));
        check(image("b:1")).await.unwrap();
    }
}
