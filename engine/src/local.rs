//! The containers, networks, volumes and images that users of this machine work with. See `docs/containers.md`.

use std::path::Path;
use std::sync::Arc;

use crate::container::standalone::{self, Parts, SwarmTasks, UserContainers};
use crate::events::Events;
use crate::exec::Processes;
use crate::image::{Builder, ImageStore};
use crate::network::local::LocalNetworks;
use crate::runtime::containerd::Containerd;
use crate::volume::Volumes;
use crate::{Engine, Owner};

/// A handle; all clones share the same objects.
#[derive(Clone)]
pub struct Local {
    pub builder: Builder,
    pub containers: UserContainers,
    pub tasks: SwarmTasks,
    pub events: Events,
    pub images: ImageStore,
    pub networks: LocalNetworks,
    pub processes: Processes,
    pub volumes: Volumes,
}

impl Local {
    /// Reads what an earlier process has saved, and adopts its containers.
    pub async fn open(
        engine: &Engine,
        runtime: Arc<Containerd>,
        data_root: &Path,
        buildkit_host: &str,
    ) -> Result<Self, standalone::Error> {
        let events = engine.events();
        let services = engine.services();
        // A node has this directory from joining a swarm until leaving it.
        services.set_swarm_data(data_root.join("worker"));
        runtime.volumes().publish_to(events.clone());
        runtime.volumes().keep_for(services.clone());
        let parts = Parts {
            images: ImageStore::new(runtime.clone(), events.clone(), services),
            networks: LocalNetworks::open(engine.networks(Owner::User), data_root, events.clone()).await?,
            processes: Processes::new(runtime.clone(), events.clone()),
            tasks: SwarmTasks::new(runtime.clone(), engine.networks(Owner::SwarmTask)),
            volumes: runtime.volumes().clone(),
            events,
            runtime,
        };
        let containers = UserContainers::open(parts.clone(), data_root).await?;
        let Parts { events, images, networks, processes, tasks, volumes, .. } = parts;
        Ok(Self {
            builder: Builder::open(images.clone(), buildkit_host, data_root).await,
            containers,
            tasks,
            events,
            images,
            networks,
            processes,
            volumes,
        })
    }
}
