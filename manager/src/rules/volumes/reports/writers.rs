//! Remembers the images that have written a stack's data.
//!
//! The record outlives the service. So after a rename or a removal, a deploy still knows which version the data expects, and
//! which new service takes the old one's place.

use proto::capabilities::Capability;
use proto::model::{TaskState, Volume, VolumeKind};

use super::Report;
use crate::rules::volumes::affinity;
use crate::rules::volumes::project_files::mount_at;

/// The most images that one volume remembers.
const MAX_IMAGES: usize = 4;

pub(super) fn note(report: &Report<'_>, volume: &mut Volume) {
    let Report { view, task, status, node } = *report;
    let is_running = task.desired == TaskState::Running && status.state == TaskState::Running;
    let is_stack_data = volume.owner.is_some() && volume.holds_data() && volume.node() == Some(&node.id);
    let writes = || volume.kind.slot_mount().is_some() || affinity::written(view, task).contains(&volume.id);

    if is_running
        && is_stack_data
        && !task.service_annotations.is_one_off()
        && writes()
        && view.nodes().managers().all(|manager| manager.can(Capability::SafeData))
    {
        let has_just_started = task.status.state < TaskState::Running;
        add(&mut volume.writer_images, &task.spec.container.image, has_just_started);

        if let VolumeKind::Unnamed(own) = &volume.kind {
            volume.is_from_mount = mount_at(&task.spec.container, &own.path).is_some();
        }
    }
}

/// Only a start displaces another image, so that the repeated reports of several writers change nothing.
fn add(images: &mut Vec<String>, image: &str, has_just_started: bool) {
    let has_same_tag = |known: &String| without_digest(known) == without_digest(image);
    let displaces = images.len() >= MAX_IMAGES || images.iter().any(has_same_tag);
    if images.iter().any(|known| known == image) || (displaces && !has_just_started) {
        return;
    }

    images.retain(|known| !has_same_tag(known));
    images.insert(0, image.into());
    images.truncate(MAX_IMAGES);
}

fn without_digest(image: &str) -> &str {
    image.split_once('@').map_or(image, |(tag, _)| tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tag_has_the_version_that_has_started_last() {
        let mut images = Vec::new();
        for image in ["db:1@sha256:a", "cron@sha256:b", "db:1@sha256:c", "cron@sha256:b"] {
            add(&mut images, image, true);
        }
        add(&mut images, "db:1@sha256:a", false);
        assert_eq!(images, ["db:1@sha256:c", "cron@sha256:b"]);

        (2..9).for_each(|tag| add(&mut images, &format!("db:{tag}"), true));
        add(&mut images, "db:2", false);
        assert_eq!(images, ["db:8", "db:7", "db:6", "db:5"]);
    }
}
