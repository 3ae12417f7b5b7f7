//! Removes what deploys leave behind: the images that the swarm has fetched or built, and an oversized build
//! cache.
//!
//! Invariant: an image stays if a user has given it a name, a container has it, or the managers need it or do
//! not answer.

use std::collections::HashMap;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use proto::with_causes;
use tokio::time::{Instant, sleep};

use super::store::CatalogEntry;
use super::{Builder, Images, disk_use, removal};
use crate::Error;
use crate::blocking::blocking;

const CHECK_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The newest version of a tag is likely to be deployed again, or its deploy is still building other images.
const TAGGED_KEPT_FOR: Duration = Duration::from_secs(6 * 3600);
const TAGGED_KEPT_ON_FULL_DISK: Duration = Duration::from_secs(30 * 60);
const FULL_DISK_PERCENT: u8 = 80;
const MAX_BUILD_CACHE_BYTES: u64 = 10 << 30;

pub struct AutoPrune {
    images: Images,
    /// The first check that found each of the swarm's images without a container, by the image's id.
    unused_since: HashMap<String, Instant>,
}

impl AutoPrune {
    pub fn new(images: Images) -> Self {
        Self { images, unused_since: HashMap::new() }
    }

    pub async fn run(&mut self, builder: &Builder, data_root: &Path) -> Infallible {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check(builder, data_root).await {
                tracing::warn!(error = with_causes(&error), "cannot remove what earlier deploys have left");
            }
        }
    }

    async fn check(&mut self, builder: &Builder, data_root: &Path) -> Result<(), Error> {
        let root = data_root.to_owned();
        let (percent, max_cache_bytes) = blocking(move || (disk_use(&root), max_cache_bytes(&root))).await;

        // A machine that has left its swarm may have the only copies for a swarm that is about to be
        // restored.
        if self.images.services.is_node() {
            self.prune_images(percent?, Instant::now()).await?;
        } else {
            self.unused_since.clear();
        }
        builder.limit_cache(max_cache_bytes).await
    }

    /// Removes the images that are due at `now`, on a disk that is `disk_percent` full.
    pub async fn prune_images(&mut self, disk_percent: u8, now: Instant) -> Result<(), Error> {
        let mut images = self.images.store.catalog().await?;
        let containers = self.images.containers(&images).await?;
        images.retain(|image| !image.is_of_user && !containers.contains_key(image.id()));

        let since = |id: &str| self.unused_since.get(id).copied().unwrap_or(now);
        self.unused_since = images.iter().map(|image| (image.id().to_owned(), since(image.id()))).collect();
        images.retain(|image| now - self.unused_since[image.id()] >= kept_for(image, disk_percent));

        let usage = self.images.usage(&images).await;
        for image in images.iter().filter(|image| !removal::is_needed(image, &usage)) {
            if self.images.remove_unchanged(image).await? {
                tracing::info!(image = image.id(), "removed an image that the swarm no longer needs");
            }
        }
        Ok(())
    }
}

fn kept_for(image: &CatalogEntry, disk_percent: u8) -> Duration {
    if image.tags().is_empty() {
        CHECK_INTERVAL
    } else if disk_percent > FULL_DISK_PERCENT {
        TAGGED_KEPT_ON_FULL_DISK
    } else {
        TAGGED_KEPT_FOR
    }
}

fn max_cache_bytes(data_root: &Path) -> u64 {
    let share = statvfs(data_root)
        .map(|disk| (disk.blocks() / 10).min(disk.blocks_available()) * disk.fragment_size());
    share.unwrap_or(u64::MAX).min(MAX_BUILD_CACHE_BYTES)
}
