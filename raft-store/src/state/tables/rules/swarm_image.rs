//! The images that the swarm holds, which are also found by their tags.

use std::sync::Arc;

use proto::model::{ImageReference, SwarmImage};

use super::Rules;
use crate::state::tables::Tables;

impl Rules for SwarmImage {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 14
    }

    fn add_to_indexes(&self, tables: &mut Tables) {
        self.tags.keys().for_each(|tag| tables.images_by_tag.insert(&tag.as_str().into(), self.id.clone()));
        self.holders.keys().for_each(|node| tables.images_by_holder.insert(node, self.id.clone()));
    }

    fn remove_from_indexes(&self, tables: &mut Tables) {
        self.tags.keys().for_each(|tag| tables.images_by_tag.remove(&tag.as_str().into(), &self.id));
        self.holders.keys().for_each(|node| tables.images_by_holder.remove(node, &self.id));
    }
}

impl Tables {
    /// Returns the image that `reference` means, if the swarm holds it. A digest wins over a tag.
    pub fn find_swarm_image(&self, reference: &str) -> Option<&Arc<SwarmImage>> {
        // Most swarms have none, and then no task's image needs to be parsed.
        self.swarm_images().next()?;
        let reference: ImageReference = reference.parse().ok()?;
        match &reference.digest {
            // An image that a stack has uploaded must not stand in for the image of a registry.
            Some(digest) => self
                .swarm_image(&digest.as_str().into())
                .filter(|image| !image.is_of_stacks() || reference.registry == SwarmImage::STACK_REGISTRY),
            None => self.swarm_images_by_tag(&reference.with_tag()).next(),
        }
    }
}
