//! The properties of a container that log drivers send along with its output.

use std::collections::BTreeMap;

use proto::log_driver::{Placeholder, Tag};
use serde::{Deserialize, Serialize};

use crate::dns::SHORT_ID;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    pub id: String,
    pub name: String,
    pub image: String,
    /// A digest such as `sha256:…`.
    pub image_id: String,
    /// The program and its arguments, separated by spaces.
    pub command: String,
    /// A [`timestamp`](super::timestamp).
    pub created: String,
}

impl Origin {
    pub fn expand(&self, tag: &Tag, labels: &BTreeMap<String, String>) -> String {
        let hostname = hostname();
        tag.expand(|placeholder| match placeholder {
            Placeholder::Id => short(&self.id),
            Placeholder::FullId => &self.id,
            Placeholder::Name => &self.name,
            Placeholder::ImageId => short(self.image_id.rsplit(':').next().unwrap_or_default()),
            Placeholder::ImageFullId => &self.image_id,
            Placeholder::ImageName => &self.image,
            Placeholder::Command => &self.command,
            Placeholder::Hostname => &hostname,
            // The rules of collectors look for this word.
            Placeholder::DaemonName => "docker",
            Placeholder::Label(name) => labels.get(name).map_or("", String::as_str),
        })
    }
}

pub(super) fn short(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

/// The name of the node.
pub(super) fn hostname() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}
