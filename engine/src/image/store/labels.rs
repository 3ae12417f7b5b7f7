//! The labels by which the names in containerd remember where their images came from.
//!
//! An image that is pulled as `app:1@sha256:…` is named by its digest, since several versions of one tag can be in use.
//! Its tag is a label. The tag belongs to the version that was pulled last, unless an image has it as its name.

use std::collections::HashMap;
use std::time::SystemTime;

use containerd_api::images::Image;

use crate::image::name::Name;

const PULLED: &str = "swarm.pulled";
/// No user has asked for this name. An image that has only such names is removed once nothing needs it.
const OF_SWARM: &str = "swarm.collectable";
const TAG: &str = "swarm.tag";

/// The labels for a new name of an image.
pub(super) fn new(name: &Name, is_pulled: bool) -> HashMap<String, String> {
    let mut labels = untagged(is_pulled);
    labels.extend(name.tagged().map(|tag| (TAG.to_owned(), tag)));
    labels
}

/// The labels for a new name that does not give its tag to the image.
pub(super) fn untagged(is_pulled: bool) -> HashMap<String, String> {
    HashMap::from_iter(is_pulled.then(|| (PULLED.to_owned(), "true".to_owned())))
}

pub(super) fn is_of_swarm(image: &Image) -> bool {
    image.labels.contains_key(OF_SWARM)
}

/// Marks a new name as the swarm's, unless a user owns one of the names from which it derives.
pub(super) fn of_swarm(mut labels: HashMap<String, String>, origins: &[Image]) -> HashMap<String, String> {
    if origins.iter().all(is_of_swarm) {
        labels.insert(OF_SWARM.to_owned(), "true".to_owned());
    }
    labels
}

pub(super) fn of_user(mut labels: HashMap<String, String>) -> HashMap<String, String> {
    labels.remove(OF_SWARM);
    labels
}

pub(super) fn is_pulled(image: &Image) -> bool {
    image.labels.contains_key(PULLED)
}

/// containerd's filter for all versions of a tag.
pub(super) fn tag_filter(tag: &str) -> String {
    format!("labels.\"{TAG}\"==\"{tag}\"")
}

/// The tags that belong to images with a digest as their name, by that name.
pub(super) fn tags(images: &[Image]) -> HashMap<String, String> {
    let mut by_age: Vec<&Image> = images.iter().collect();
    by_age.sort_by_key(|image| created(image));
    let mut owners: HashMap<&String, &String> =
        by_age.into_iter().filter_map(|image| Some((image.labels.get(TAG)?, &image.name))).collect();
    images.iter().for_each(|image| _ = owners.remove(&image.name));
    owners.into_iter().map(|(tag, name)| (name.clone(), tag.clone())).collect()
}

/// The time at which the image got this name.
pub(super) fn created(image: &Image) -> Option<SystemTime> {
    image.created_at.and_then(|at| SystemTime::try_from(at).ok())
}
