//! Adds the store and the swarm's images to a backup, and finds the images that no backup needs any more.
//!
//! Invariant: a state is saved after its images, so a disaster in between leaves the previous state on top.

use std::collections::BTreeSet;

use proto::model::{Backup, BackupOrigin, BackupTarget, ImageDigest, SwarmImage};
use raft_store::{Store, Tables, View};
use restic::{Repository, STATE_FILE, STATE_TAG, Snapshot, backup_tag};
use tokio_util::io::StreamReader;

use super::image_archive;
use crate::error::enumerate;
use crate::features::copies::operations::failure::Failure;
use crate::infra::nodes::requests::Tunnels;

pub(crate) const IMAGE_FILE: &str = "image.tar";

/// These begin the tags with a digest: on the image's own snapshot, and on each state that needs it.
const IMAGE_TAG: &str = "image=";
const NEEDS_TAG: &str = "needs=";

pub(crate) fn image_tag(image: &ImageDigest) -> String {
    format!("{IMAGE_TAG}{image}")
}

pub struct Saver<'a> {
    pub store: &'a Store,
    pub tunnels: &'a Tunnels,
    pub target: &'a BackupTarget,
    pub repository: &'a Repository,
}

impl Saver<'_> {
    /// An image that cannot be read is a failure, but the state is saved all the same.
    pub async fn save(&self, backup: &Backup) -> Result<(), Failure> {
        let view = self.store.view();
        let failures = self.save_images(&view).await?;
        self.save_state(view, backup).await?;

        if failures.is_empty() { Ok(()) } else { Err(Failure::Permanent(enumerate(&failures))) }
    }

    /// Returns a reason for each image that the repository still lacks.
    async fn save_images(&self, view: &Tables) -> Result<Vec<String>, Failure> {
        let mut images = changed_images(view, &self.target.name);
        if !images.is_empty() {
            let saved = self.repository.snapshots().await?;
            images.retain(|image| !saved.iter().any(|snapshot| snapshot.has_tag(&image_tag(&image.id))));
        }

        let mut failures = Vec::new();
        for image in images {
            if let Err(reason) = self.save_image(view, image).await {
                failures.push(format!("image {}: {reason}", image.name()));
            }
        }
        Ok(failures)
    }

    async fn save_image(&self, view: &Tables, image: &SwarmImage) -> Result<(), String> {
        let tag = image_tag(&image.id);
        let holders = Vec::from_iter(crate::features::images::sources(view, image));

        let mut reason = "no node that holds it is up".to_owned();
        for holder in holders {
            let archive = StreamReader::new(image_archive::read(self.tunnels, &holder.id, &image.id));
            match self.repository.backup_stream(IMAGE_FILE, archive, &[&tag]).await {
                Ok(_) => return Ok(()),
                Err(error) => reason = error.to_string(),
            }
        }
        Err(reason)
    }

    async fn save_state(&self, view: View, backup: &Backup) -> Result<(), Failure> {
        let mut tags = vec![
            STATE_TAG.to_owned(),
            backup_tag(backup.id.as_str()),
            restic::order_tag(self.store.clock().now()),
        ];
        tags.extend(view.swarm_images().iter().map(|image| format!("{NEEDS_TAG}{}", image.id)));
        let tags = Vec::from_iter(tags.iter().map(String::as_str));

        let store = self.store.clone();
        let key = self.target.recovery_key.clone();
        let sealing = tokio::task::spawn_blocking(move || {
            let mut file = Vec::new();
            raft_store::backup::Backup::write_view(&store, &view, key.expose(), &mut file).map(|()| file)
        });
        let file = sealing.await.unwrap_or_else(|panic| Err(panic.into()));
        let file = file.map_err(|error| Failure::Permanent(format!("cannot seal the state: {error}")))?;

        self.repository.backup_bytes(STATE_FILE, &file, &tags).await?;
        Ok(())
    }
}

/// The images that the target may lack. A complete backup keeps all that were there when it began.
fn changed_images<'a>(view: &'a Tables, target: &str) -> Vec<&'a SwarmImage> {
    let own = view.backups().iter().filter(|it| it.target == target && it.origin != BackupOrigin::Imported);
    let complete = own.filter(|backup| backup.has_succeeded());
    let saved_until = complete.map(|backup| backup.started_at).max();

    let images = view.swarm_images().iter().map(|image| &**image);
    images.filter(|image| Some(image.meta.updated_at) >= saved_until).collect()
}

/// Returns the ids of the backups whose state is among `snapshots`, with all the images that it needs.
pub fn whole_states(snapshots: &[Snapshot]) -> BTreeSet<String> {
    let images = BTreeSet::from_iter(snapshots.iter().flat_map(|snapshot| digests(snapshot, IMAGE_TAG)));
    let is_whole = |state: &&Snapshot| digests(state, NEEDS_TAG).all(|digest| images.contains(digest));

    let states = snapshots.iter().filter(|snapshot| snapshot.has_tag(STATE_TAG)).filter(is_whole);
    let prefix = backup_tag("");
    states.flat_map(|state| &state.tags).filter_map(|tag| tag.strip_prefix(&prefix)).map(Into::into).collect()
}

fn digests<'a>(snapshot: &'a Snapshot, kind: &'a str) -> impl Iterator<Item = &'a str> {
    snapshot.tags.iter().filter_map(move |tag| tag.strip_prefix(kind))
}

/// Returns the images among `snapshots` that no state among them needs.
pub fn unneeded_images<'a>(snapshots: &[&'a Snapshot]) -> Vec<&'a Snapshot> {
    let needed = BTreeSet::from_iter(snapshots.iter().flat_map(|snapshot| digests(snapshot, NEEDS_TAG)));
    let is_unneeded = |snapshot: &&Snapshot| digests(snapshot, IMAGE_TAG).any(|it| !needed.contains(it));
    snapshots.iter().copied().filter(is_unneeded).collect()
}
