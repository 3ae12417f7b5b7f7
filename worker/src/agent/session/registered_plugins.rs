//! Tells managers about the volume plugins of this node, so that tasks go to the nodes that can mount their volumes.
//!
//! A manager learns the plugins when the node registers, so a change ends the session.

use std::convert::Infallible;

use engine::disk::Disk;
use engine::volume::Drivers;
use proto::model::{LOCAL_PLUGINS_LABEL, NodeDescription};

use super::Error;

#[derive(Default)]
pub struct RegisteredPlugins {
    /// `None` if the runtime has no volumes.
    drivers: Option<Drivers>,
    /// The plugins with the scope `local`.
    local: Vec<String>,
}

impl RegisteredPlugins {
    pub async fn read(disk: Option<&Disk>) -> Self {
        let Some(disk) = disk else { return Self::default() };
        let drivers = disk.drivers().await;
        Self { local: drivers.local().await, drivers: Some(drivers) }
    }

    pub fn add_to(&self, description: &mut NodeDescription) {
        let names = self.drivers.iter().flat_map(|drivers| &drivers.names);
        description.engine.plugins.extend(names.map(|name| ("Volume".to_owned(), name.clone())));
        if !self.local.is_empty() {
            description.engine.labels.insert(LOCAL_PLUGINS_LABEL.into(), self.local.join(","));
        }
    }

    pub async fn until_changed(self) -> Result<Infallible, Error> {
        let Some(drivers) = self.drivers else { return std::future::pending().await };
        drivers.changed().await;
        Err(Error::NewPlugins)
    }
}
