//! The images that the swarm holds, which are also found by their tags.

use proto::model::SwarmImage;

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
