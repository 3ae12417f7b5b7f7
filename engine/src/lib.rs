//! Runs the containers of one machine, with their images, volumes, logs, networks and name servers. See `docs/engine.md`.
//!
//! The engine works without a swarm. Each client gets handles for one [`Owner`], so none can remove what another has made.

pub mod container;
mod containerd;
pub mod dns;
pub mod endpoints;
mod error;
pub mod events;
pub mod exec;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod go_json;
pub mod health;
pub mod image;
pub mod kernel;
pub mod local;
pub mod logs;
mod name;
pub mod network;
pub mod network_config;
mod owner;
pub mod plugin;
mod program;
pub mod records;
mod resolv_conf;
pub mod runtime;
pub mod services;
pub mod timed;
pub mod volume;

use std::process::ExitCode;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

pub use container::Containers;
pub use error::{Error, Verdict};
pub use image::garbage::Images;
pub use owner::{NotOwned, Owner};

use container::ContainerEvents;
use events::Events;
use kernel::Kernel;
use network::Networks;
use runtime::Runtime;
use services::Services;

/// The program `swarm-logger`. Called by the name `swarm-runc`, it passes the secret variables of a container to runc.
pub fn logger_main() -> ExitCode {
    runtime::runc_wrapper::run().unwrap_or_else(logs::program::main)
}

#[derive(Clone)]
pub struct Engine {
    runtime: Arc<dyn Runtime>,
    networks: Networks,
    container_events: ContainerEvents,
    services: Services,
}

impl Engine {
    /// Returns the engine, and a future that does its work until `stop`. Containers and networks outlive both.
    pub fn new(
        runtime: Arc<dyn Runtime>,
        kernel: Arc<dyn Kernel>,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (networks, work) = Networks::new(kernel, Owner::User, stop);
        (
            Self {
                runtime,
                networks,
                container_events: ContainerEvents::default(),
                services: Services::default(),
            },
            work,
        )
    }

    pub fn containers(&self, owner: Owner) -> Containers {
        Containers::new(owner, self.runtime.clone()).with_events(self.container_events.clone())
    }

    pub fn events(&self) -> Events {
        self.container_events.events.clone()
    }

    pub fn networks(&self, owner: Owner) -> Networks {
        self.networks.of(owner)
    }

    pub fn images(&self) -> Images {
        Images::new(self.runtime.clone()).with_services(self.services())
    }

    pub fn services(&self) -> Services {
        self.services.clone()
    }
}
