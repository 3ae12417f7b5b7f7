//! The containers, networks, volumes and images that users of this machine work with. See `docs/containers.md`.

pub mod events;
pub mod images;
pub mod networks;
pub mod processes;
pub mod records;
pub mod volumes;

use std::path::Path;
use std::sync::Arc;

use crate::runtime::containerd::Containerd;
use crate::{Engine, Owner};
use events::Events;
use images::ImageStore;
use networks::LocalNetworks;
use processes::Processes;
use volumes::Volumes;

/// A handle; all clones share the same objects.
#[derive(Clone)]
pub struct Local {
    pub events: Events,
    pub images: ImageStore,
    pub networks: LocalNetworks,
    pub processes: Processes,
    pub volumes: Volumes,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Networks(#[from] networks::Error),
    #[error(transparent)]
    Volumes(#[from] volumes::Error),
}

impl Local {
    /// Reads what an earlier process has saved.
    pub async fn open(
        engine: &Engine,
        runtime: Arc<Containerd>,
        data_root: &Path,
    ) -> Result<Self, OpenError> {
        let events = Events::default();
        Ok(Self {
            images: ImageStore::new(runtime.clone(), events.clone()),
            networks: LocalNetworks::open(engine.networks(Owner::User), data_root, events.clone()).await?,
            processes: Processes::new(runtime, events.clone()),
            volumes: Volumes::open(data_root, events.clone()).await?,
            events,
        })
    }
}
