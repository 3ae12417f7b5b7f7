//! Removes unused images while the disk is fuller than the operator has set.

use std::collections::HashMap;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use proto::with_causes;
use tokio::time::{Instant, sleep};

use super::{ImageSummary, Images, names};
use crate::Error;
use crate::services::Services;

/// The pause between two checks of the disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// An image is not removed automatically until no container has used it for this time.
const UNUSED_FOR: Duration = Duration::from_secs(30 * 60);

impl Images {
    /// Removes unused images while `disk_use`, in percent, is above `threshold`: the longest unused ones first, and only
    /// those that came from a registry.
    pub async fn collect_garbage(
        &self,
        threshold: u8,
        disk_use: impl Fn() -> Result<u8, Error> + Send + Sync,
    ) -> Infallible {
        let mut unused = Unused::default();
        loop {
            if let Err(error) = self.collect(threshold, &disk_use, &mut unused).await {
                tracing::warn!(error = with_causes(&error), "cannot look for unused images");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn collect(
        &self,
        threshold: u8,
        disk_use: &(impl Fn() -> Result<u8, Error> + Sync),
        unused: &mut Unused,
    ) -> Result<(), Error> {
        let candidates = unused.observe(self.names().await?, Instant::now());
        if candidates.is_empty() || disk_use()? <= threshold {
            return Ok(());
        }
        for image in unneeded(candidates, &self.services).await? {
            let percent = disk_use()?;
            if percent <= threshold {
                break;
            }
            if self.remove_stored(&image.reference).await? {
                tracing::info!(
                    image = image.reference,
                    percent,
                    "removed an unused image, since the disk gets full"
                );
            }
        }
        Ok(())
    }
}

/// The time since which no container has used each name.
#[derive(Default)]
struct Unused(HashMap<String, Instant>);

impl Unused {
    /// Returns the images that may be removed, in the order of their removal.
    fn observe(&mut self, mut images: Vec<ImageSummary>, now: Instant) -> Vec<ImageSummary> {
        images.retain(|image| !image.is_used);
        let since = |image: &ImageSummary| self.0.get(&image.reference).copied().unwrap_or(now);
        self.0 = images.iter().map(|image| (image.reference.clone(), since(image))).collect();
        images.retain(|image| image.is_pulled && now - self.0[&image.reference] >= UNUSED_FOR);
        images.sort_by_key(|image| (self.0[&image.reference], image.created));
        images
    }
}

/// Leaves out the images that a service needs.
async fn unneeded(mut images: Vec<ImageSummary>, services: &Services) -> Result<Vec<ImageSummary>, Error> {
    let usage = names::usage(&images, services).await?;
    images.retain(|image| names::service_of(image, &usage).is_none());
    Ok(images)
}

/// The use of the disk with this directory, in percent, as `df` shows it.
pub fn disk_use(directory: &Path) -> Result<u8, Error> {
    let disk =
        statvfs(directory).map_err(|errno| Error::io("read the free space of", directory)(errno.into()))?;
    let used = disk.blocks().saturating_sub(disk.blocks_free());
    let usable = (used + disk.blocks_available()).max(1);
    Ok(u8::try_from((used * 100).div_ceil(usable)).unwrap_or(100))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use super::*;
    use crate::image::names::tests::image;
    use crate::services::fake::{self, Shop};

    #[test]
    fn only_images_go_that_are_long_unused_and_can_be_pulled_again() {
        let used = ImageSummary { is_used: true, ..image("a:1") };
        let loaded = ImageSummary { is_pulled: false, ..image("b:1") };
        let newer = ImageSummary { created: Some(SystemTime::now()), ..image("c:1") };
        let images = vec![used, loaded, newer.clone(), image("d:1")];
        let start = Instant::now();
        let mut unused = Unused::default();
        assert_eq!(unused.observe(images.clone(), start), []);
        assert_eq!(unused.observe(images.clone(), start + UNUSED_FOR - CHECK_INTERVAL), []);
        assert_eq!(unused.observe(images, start + UNUSED_FOR), [image("d:1"), newer]);
        assert_eq!(unused.observe(vec![image("a:1")], start + 2 * UNUSED_FOR), [], "its time has just begun");
    }

    #[tokio::test(start_paused = true)]
    async fn the_image_of_a_service_stays_and_all_stay_without_a_manager() {
        let services = fake::node();
        let images = vec![image("a:1"), image("b:1")];
        assert!(matches!(unneeded(images.clone(), &services).await, Err(Error::Unanswered(_))));
        let _connected = services.connect(Arc::new(Shop(&["docker.io/library/a:1"])));
        assert_eq!(unneeded(images, &services).await.unwrap(), [image("b:1")]);
    }
}
