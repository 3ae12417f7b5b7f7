//! Lists, loads and removes images. Unused ones are also removed when the disk is fuller than the operator has set.
//!
//! An image that a service needs counts as used. An image may still be removed between its pull and the creation of a
//! container. The runner of the task then pulls it again.

use std::collections::HashMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use proto::with_causes;
use tokio::io::AsyncRead;
use tokio::time::{Instant, sleep};

use super::name::Name;
use super::{ImageSummary, RegistryAuth, RemoteImage};
use crate::Error;
use crate::runtime::Runtime;
use crate::services::{Services, Usage};

/// The fewest digits by which users name a digest: as many as Docker shows.
const MIN_DIGITS: usize = 12;
/// The pause between two checks of the disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// An image is not removed automatically until no container has used it for this time.
const UNUSED_FOR: Duration = Duration::from_secs(30 * 60);

/// The images of this machine, which all owners share.
#[derive(Clone)]
pub struct Images {
    runtime: Arc<dyn Runtime>,
    services: Services,
}

impl Images {
    pub fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime, services: Services::default() }
    }

    pub(crate) fn with_services(self, services: Services) -> Self {
        Self { services, ..self }
    }

    pub async fn list(&self) -> Result<Vec<ImageSummary>, Error> {
        self.runtime.images().await
    }

    /// Imports an OCI or Docker archive, and returns the names of its images.
    pub async fn load(&self, archive: Box<dyn AsyncRead + Send + Unpin>) -> Result<Vec<String>, Error> {
        self.runtime.load_image(archive).await
    }

    /// Asks the registry for the digest to which the name leads now, and for its platforms.
    pub async fn resolve(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<RemoteImage, Error> {
        self.runtime.resolve_image(image, auth).await
    }

    /// Removes an image, which the user names by an image name or the beginning of a digest.
    ///
    /// # Errors
    /// If there is no such image, or if a container or a service needs it and `force` is not set.
    pub async fn remove(&self, image: &str, force: bool) -> Result<(), Error> {
        let images = self.list().await?;
        let mut meant: Vec<_> = images.iter().filter(|present| has_name(present, image)).cloned().collect();
        if meant.is_empty() {
            meant = images.into_iter().filter(|present| has_digest(present, image)).collect();
        }
        if meant.is_empty() {
            return Err(Error::NoSuchImage { image: image.to_owned() });
        }
        if !force {
            self.check_unused(&meant).await?;
        }
        for image in meant {
            self.runtime.remove_image(&image.reference).await?;
        }
        Ok(())
    }

    /// Removes the images that no container and no service needs, and returns them. Those with a tag, and those that did not
    /// come from a registry, are only removed with `all`.
    pub async fn prune(&self, all: bool) -> Result<Vec<ImageSummary>, Error> {
        let (mut images, mut removed) = (self.list().await?, Vec::new());
        // A name without a tag has a digest.
        images.retain(|image| !image.is_used && (all || (image.is_pulled && image.name().contains('@'))));
        for image in self.unneeded(images).await? {
            if remove_present(&*self.runtime, &image).await? {
                removed.push(image);
            }
        }
        Ok(removed)
    }

    /// Removes unused images while `disk_use`, in percent, is above `threshold`: the longest unused ones first, and only
    /// those that came from a registry.
    pub async fn collect_garbage(
        &self,
        threshold: u8,
        disk_use: impl Fn() -> Result<u8, Error> + Send + Sync,
    ) -> Infallible {
        let mut unused_since = HashMap::new();
        loop {
            if let Err(error) = self.collect(threshold, &disk_use, &mut unused_since).await {
                tracing::warn!(error = with_causes(&error), "cannot look for unused images");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn collect(
        &self,
        threshold: u8,
        disk_use: &(impl Fn() -> Result<u8, Error> + Sync),
        unused_since: &mut HashMap<String, Instant>,
    ) -> Result<(), Error> {
        let mut images = self.list().await?;
        images.retain(|image| !image.is_used);
        unused_since.retain(|name, _| images.iter().any(|image| image.reference == *name));
        for image in &images {
            unused_since.entry(image.reference.clone()).or_insert_with(Instant::now);
        }
        images.retain(|image| image.is_pulled && unused_since[&image.reference].elapsed() >= UNUSED_FOR);
        images.sort_by_key(|image| (unused_since[&image.reference], image.created));
        if images.is_empty() || disk_use()? <= threshold {
            return Ok(());
        }
        for image in self.unneeded(images).await? {
            let percent = disk_use()?;
            if percent <= threshold {
                break;
            }
            if remove_present(&*self.runtime, &image).await? {
                tracing::info!(
                    image = image.reference,
                    percent,
                    "removed an unused image, since the disk gets full"
                );
            }
        }
        Ok(())
    }

    async fn check_unused(&self, images: &[ImageSummary]) -> Result<(), Error> {
        if let Some(used) = images.iter().find(|image| image.is_used) {
            return Err(Error::ImageInUse { image: used.name().to_owned() });
        }
        let usage = self.usage(images).await?;
        images.iter().try_for_each(|image| match service_of(image, &usage) {
            Some(service) => {
                Err(Error::ImageNeeded { image: image.name().to_owned(), service: service.clone() })
            }
            None => Ok(()),
        })
    }

    /// Those of `images` that no service needs.
    async fn unneeded(&self, mut images: Vec<ImageSummary>) -> Result<Vec<ImageSummary>, Error> {
        let usage = self.usage(&images).await?;
        images.retain(|image| service_of(image, &usage).is_none());
        Ok(images)
    }

    async fn usage(&self, images: &[ImageSummary]) -> Result<Usage, Error> {
        let mut names = Vec::from_iter(images.iter().map(|image| image.digest.clone()));
        names.extend(images.iter().map(|image| image.name().to_owned()));
        self.services.of_images(names).await.map_err(Error::Unanswered)
    }
}

/// The use of the disk with this directory, in percent, as `df` shows it.
pub fn disk_use(directory: &Path) -> Result<u8, Error> {
    let disk =
        statvfs(directory).map_err(|errno| Error::io("read the free space of", directory)(errno.into()))?;
    let used = disk.blocks().saturating_sub(disk.blocks_free());
    let usable = (used + disk.blocks_available()).max(1);
    Ok(u8::try_from((used * 100).div_ceil(usable)).unwrap_or(100))
}

/// The service that needs the image, by its digest or by its tag.
fn service_of<'a>(image: &ImageSummary, usage: &'a Usage) -> Option<&'a String> {
    usage.images.get(&image.digest).or_else(|| usage.images.get(image.name()))
}

/// Returns false if the image has gone meanwhile.
async fn remove_present(runtime: &dyn Runtime, image: &ImageSummary) -> Result<bool, Error> {
    match runtime.remove_image(&image.reference).await {
        Ok(()) => Ok(true),
        // Other programs give images names of their own.
        Err(Error::NoSuchImage { .. } | Error::Reference { .. }) => Ok(false),
        Err(error) => Err(error),
    }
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
mod tests {
    use std::time::SystemTime;

    use futures_util::FutureExt;

    use super::*;
    use crate::runtime::fake::Fake;
    use crate::services::fake::{self, Shop};

    /// An image whose digest consists of the first letter of its name.
    fn image(name: &str) -> ImageSummary {
        let digest = format!("sha256:{}", name[..1].repeat(64));
        let reference = Name::parse(name).unwrap().full();
        let created = Some(SystemTime::UNIX_EPOCH);
        ImageSummary { reference, tag: None, digest, size_bytes: 1, created, is_pulled: true, is_used: false }
    }

    fn node(images: impl IntoIterator<Item = ImageSummary>) -> Arc<Fake> {
        let node = Fake::new();
        images.into_iter().for_each(|image| node.put_image(image));
        Arc::new(node)
    }

    async fn names(node: &Fake) -> Vec<String> {
        let images = node.images().await.unwrap().into_iter();
        images.map(|image| image.reference.trim_start_matches("docker.io/library/").to_owned()).collect()
    }

    #[tokio::test]
    async fn an_image_is_removed_by_any_of_its_names_unless_it_is_used() {
        let used = ImageSummary { is_used: true, ..image("a:1") };
        let node = node([used, image("b"), image("c:1"), image("c:2"), image("registry.example/d:1")]);
        let refused = Images::new(node.clone()).remove("a:1", false).await.unwrap_err();
        assert!(matches!(refused, Error::ImageInUse { .. }), "{refused:?}");
        for name in ["docker.io/library/b:latest", &"C".repeat(12), "registry.example/d:1"] {
            Images::new(node.clone()).remove(name, false).await.unwrap();
        }
        assert_eq!(names(&node).await, ["a:1"]);
        Images::new(node.clone()).remove("a:1", true).await.unwrap();
        for absent in ["a:1", "aaaaaa", ""] {
            assert!(
                matches!(
                    Images::new(node.clone()).remove(absent, true).await,
                    Err(Error::NoSuchImage { .. })
                ),
                "{absent}"
            );
        }
    }

    #[tokio::test]
    async fn pruning_keeps_used_images_and_without_all_also_those_with_a_tag_or_from_an_archive() {
        let by_digest = |name: &str| image(&format!("{name}@sha256:{}", name.repeat(64)));
        let used = ImageSummary { is_used: true, ..image("a:1") };
        let loaded = ImageSummary { is_pulled: false, ..by_digest("d") };
        let newest = ImageSummary { tag: Some("docker.io/library/e:1".into()), ..by_digest("e") };
        let node = node([used, by_digest("b"), image("c:1"), loaded.clone(), newest]);
        assert_eq!(Images::new(node.clone()).prune(false).await.unwrap(), [by_digest("b")]);
        Images::new(node.clone()).remove("e:1", false).await.unwrap();
        assert_eq!(Images::new(node.clone()).prune(true).await.unwrap(), [image("c:1"), loaded]);
        assert_eq!(names(&node).await, ["a:1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_disk_loses_images_that_are_long_unused_and_can_be_pulled_again() {
        let used = ImageSummary { is_used: true, ..image("a:1") };
        let loaded = ImageSummary { is_pulled: false, ..image("b:1") };
        let newer = ImageSummary { created: Some(SystemTime::now()), ..image("c:1") };
        let node = node([used, loaded, newer, image("d:1")]);
        let fake = node.clone();
        // Each image takes a quarter of the disk.
        let disk_use = move || {
            let images = fake.images().now_or_never().expect("the fake does not wait")?;
            Ok(u8::try_from(images.len() * 25).unwrap())
        };
        let images = Images::new(node.clone());
        let mut collector = Box::pin(images.collect_garbage(80, disk_use));
        let _ = tokio::time::timeout(UNUSED_FOR - CHECK_INTERVAL / 2, &mut collector).await;
        assert_eq!(names(&node).await.len(), 4);
        let _ = tokio::time::timeout(2 * UNUSED_FOR, &mut collector).await;
        assert_eq!(names(&node).await, ["a:1", "b:1", "c:1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_image_of_a_service_stays_and_all_stay_without_a_manager() {
        let (node, services) = (node([image("a:1"), image("b:1"), image("c:1")]), fake::node());
        let images = Images::new(node.clone()).with_services(services.clone());
        let collect_on_full_disk =
            || tokio::time::timeout(2 * UNUSED_FOR, images.collect_garbage(80, || Ok(100)));
        assert!(matches!(images.prune(true).await, Err(Error::Unanswered(_))));
        let _ = collect_on_full_disk().await;
        assert_eq!(names(&node).await.len(), 3);

        let _connected = services.connect(Arc::new(Shop(&["docker.io/library/a:1"])));
        assert!(matches!(images.remove("a:1", false).await, Err(Error::ImageNeeded { .. })));
        images.remove("b:1", false).await.unwrap();
        let _ = collect_on_full_disk().await;
        assert_eq!(images.prune(true).await.unwrap(), []);
        assert_eq!(names(&node).await, ["a:1"]);
    }
}
