//! Makes an image from the files of a container.

use serde_json::Value;

use super::store::{LayerWriter, NewLayer};
use super::{Images, parse_tag};
use crate::Error;

impl Images {
    /// Returns the writer for the changes of the container, unless `tag` is invalid.
    pub fn begin_commit(&self, tag: Option<&str>) -> Result<LayerWriter, Error> {
        tag.map(parse_tag).transpose()?;
        self.store.new_layer()
    }

    /// `parent` is the id of the container's image, and `config` the new configuration without `rootfs`. Returns the new id.
    pub async fn commit(
        &self,
        parent: &str,
        layer: NewLayer,
        config: Value,
        tag: Option<&str>,
    ) -> Result<String, Error> {
        let id = self.store.commit(parent, layer, config).await?;
        if let Some(tag) = tag {
            self.tag(&id, tag).await?;
        }
        Ok(id)
    }
}
