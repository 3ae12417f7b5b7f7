//! Tells managers about the volume plugins of this node, so that tasks go to the nodes that can mount their volumes.
//!
//! A manager learns the plugins when the node registers, so a change ends the session.

use std::convert::Infallible;

use engine::disk::Disk;
use engine::volume::Drivers;
use proto::model::NodeDescription;

use super::Error;

/// `None` if the runtime has no volumes.
pub struct RegisteredPlugins(Option<Drivers>);

impl RegisteredPlugins {
    pub async fn read(disk: Option<&Disk>) -> Self {
        match disk {
            Some(disk) => Self(Some(disk.drivers().await)),
            None => Self(None),
        }
    }

    pub fn add_to(&self, description: &mut NodeDescription) {
        let names = self.0.iter().flat_map(|drivers| &drivers.names);
        description.engine.plugins.extend(names.map(|name| ("Volume".to_owned(), name.clone())));
    }

    pub async fn until_changed(self) -> Result<Infallible, Error> {
        let Some(drivers) = self.0 else { return std::future::pending().await };
        drivers.changed().await;
        Err(Error::NewPlugins)
    }
}
