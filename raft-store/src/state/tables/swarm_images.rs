//! The images that the swarm holds, which are also found by their tags and by the nodes that hold them.

use std::ops::Deref;
use std::sync::Arc;

use proto::model::{ImageDigest, ImageReference, NodeId, SwarmImage, Text};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Default)]
pub struct SwarmImages {
    table: Table<SwarmImage>,
    by_tag: Index<Text, ImageDigest>,
    by_holder: Index<NodeId, ImageDigest>,
}

impl Deref for SwarmImages {
    type Target = Table<SwarmImage>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl SwarmImages {
    /// `tag` is a full name. There are several images only if two managers have added the name at the same time.
    pub fn by_tag<'a>(&'a self, tag: &str) -> impl Iterator<Item = &'a Arc<SwarmImage>> + use<'a> {
        self.by_tag.values(&tag.into()).filter_map(|id| self.get(id))
    }

    pub fn by_holder<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<SwarmImage>> + use<'a> {
        self.by_holder.values(node).filter_map(|id| self.get(id))
    }

    /// Returns the image that `reference` means, if the swarm holds it. A digest wins over a tag.
    pub fn resolve(&self, reference: &str) -> Option<&Arc<SwarmImage>> {
        // Most swarms have none, and then no task's image needs to be parsed.
        if self.is_empty() {
            return None;
        }

        let reference: ImageReference = reference.parse().ok()?;
        match &reference.digest {
            // An image that a stack has uploaded must not stand in for the image of a registry.
            Some(digest) => self
                .get(&digest.as_str().into())
                .filter(|image| !image.is_of_stacks() || reference.registry == SwarmImage::STACK_REGISTRY),
            None => self.by_tag(&reference.with_tag()).next(),
        }
    }

    pub(super) fn insert(&mut self, image: Arc<SwarmImage>) {
        self.add_to_indexes(&image);
        self.table.insert(image);
    }

    pub(super) fn remove(&mut self, id: &ImageDigest) -> Option<Arc<SwarmImage>> {
        let image = self.table.remove(id)?;
        self.remove_from_indexes(&image);
        Some(image)
    }

    fn add_to_indexes(&mut self, image: &SwarmImage) {
        for tag in image.tags.keys() {
            self.by_tag.insert(&tag.as_str().into(), image.id.clone());
        }
        for node in image.holders.keys() {
            self.by_holder.insert(node, image.id.clone());
        }
    }

    fn remove_from_indexes(&mut self, image: &SwarmImage) {
        for tag in image.tags.keys() {
            self.by_tag.remove(&tag.as_str().into(), &image.id);
        }
        for node in image.holders.keys() {
            self.by_holder.remove(node, &image.id);
        }
    }
}
