//! Runs the containers of one machine, with their images, volumes, networks, logs and name servers.
//!
//! The engine works without a swarm, and has two clients: the worker, which runs tasks, and Docker's API, which serves users.
//! Both come through [`Engine`], which has one field for each kind of object. Images, volumes, logs and events belong to the
//! machine. Containers and sandboxes belong to an [`Owner`], and each client gets handles for its own, so neither can remove
//! what the other has created.
//!
//! ```no_run
//! # async fn example(engine: engine::Engine) -> Result<(), Box<dyn std::error::Error>> {
//! use engine::container::StopOptions;
//!
//! // What `docker stop web` and `docker image rm nginx` do.
//! let web = engine.containers.find("web")?;
//! engine.containers.stop(&web.id, StopOptions::default()).await?;
//! engine.images.remove("nginx", true).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Below the objects, [`runtime`] runs containers with containerd, and [`network`] derives the state that `netdriver` gives the
//! kernel. See `docs/internals/engine.md`.
//!
//! Invariant: containers and networks outlive the engine. The next process adopts them without interrupting them.

mod blocking;
pub mod conditions;
pub mod container;
mod containerd;
pub mod copies;
pub mod disk;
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
pub mod local_damage;
pub mod logs;
mod name;
pub mod network;
pub mod network_config;
mod owner;
mod pidfd;
pub mod plugin;
mod program;
pub mod records;
mod remount;
mod resolv_conf;
pub mod runtime;
pub mod services;
pub mod timed;
mod unprivileged;
pub mod volume;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

pub use container::Containers;
pub use error::{Error, TlsFault, Verdict};
pub use owner::{NotOwned, Owner};

use compile_once::compile_once;
use conditions::Conditions;
use container::SwarmTasks;
use container::standalone::{Parts, UserContainers};
use copies::Copies;
use disk::Disk;
use events::Events;
use exec::{Processes, TokenExecs};
use image::{Builder, Images};
use logs::Logs;
use network::Networks;
use network::local::LocalNetworks;
use runtime::Runtime;
use runtime::containerd::{AppliedSettings, Containerd, RuntimeInfo};
use services::Services;
use volume::Volumes;

/// The program `swarm-logger`. Called by the name `swarm-runc`, it passes the secret variables of a container to runc.
/// Called by the name `swarm-thaw`, it ends a freeze that swarmd has failed to end.
pub fn logger_main() -> ExitCode {
    runtime::runc_wrapper::run().or_else(runtime::freezer::watchdog::run).unwrap_or_else(logs::program::main)
}

/// A handle; all clones share the same objects.
#[derive(Clone)]
pub struct Engine {
    /// The containers of users.
    pub containers: UserContainers,
    /// The containers of tasks, as users see them.
    pub tasks: SwarmTasks,
    pub images: Images,
    pub builder: Builder,
    pub volumes: Volumes,
    pub networks: LocalNetworks,
    pub exec: Processes,
    pub logs: Logs,
    pub events: Events,
    /// The handles with which the worker runs tasks.
    pub for_tasks: Handles,
    runtime: Arc<Containerd>,
}

/// The containers and sandboxes of one owner, for a client that brings its own supervisor.
#[derive(Clone)]
pub struct Handles {
    pub containers: Containers,
    pub networks: Networks,
    pub services: Services,
    pub conditions: Conditions,
    /// `None` if the runtime has no volumes.
    pub disk: Option<Disk>,
    /// `None` if the runtime has no volumes.
    pub copies: Option<Copies>,
    pub token_execs: TokenExecs,
}

impl Engine {
    /// Reads what an earlier process has saved, and adopts the containers of users. The work of `networks` must be running.
    #[compile_once]
    pub async fn open(
        runtime: Arc<Containerd>,
        networks: &Networks,
        data_root: &Path,
        buildkit_host: &str,
    ) -> Result<Self, container::Error> {
        let events = Events::default();
        let services = Services::default();
        // A node has this directory from joining a swarm until leaving it.
        services.set_swarm_data(data_root.join("worker"));
        let volumes = runtime.volumes().clone();
        volumes.publish_to(events.clone());
        volumes.keep_for(services.clone());
        let copies = Copies::open(runtime.clone()).await;
        let images = runtime.images(events.clone(), services.clone());
        let exec = Processes::new(runtime.clone(), events.clone());
        let for_tasks = Handles::new(Owner::SwarmTask, runtime.clone(), networks, events.clone(), services);
        let tasks =
            SwarmTasks::new(runtime.clone(), for_tasks.containers.clone(), for_tasks.networks.clone());
        let networks = LocalNetworks::open(networks.of(Owner::User), data_root, events.clone()).await?;
        let parts = Parts {
            runtime: Containers::new(Owner::User, runtime.clone(), events.clone()),
            events: events.clone(),
            images: images.clone(),
            networks: networks.clone(),
            processes: exec.clone(),
            tasks: tasks.clone(),
            volumes: volumes.clone(),
        };
        let containers = UserContainers::open(parts, data_root).await?;
        let services = for_tasks.services.clone();
        let disk = Disk::new(volumes.clone(), Some(containers.clone()), Some(images.clone()), services);
        let token_execs = exec.of_tokens.clone();
        Ok(Self {
            containers,
            builder: Builder::open(images.clone(), buildkit_host, data_root).await,
            logs: runtime.logs.clone(),
            tasks,
            images,
            volumes,
            networks,
            exec,
            events,
            for_tasks: Handles { disk: Some(disk), copies: Some(copies), token_execs, ..for_tasks },
            runtime,
        })
    }

    /// Reports as a condition of the node that containers lack their AppArmor profile.
    pub async fn monitor_apparmor(&self) -> std::convert::Infallible {
        let is_failing = || self.runtime.lacks_apparmor_profile();
        self.for_tasks.conditions.monitor_check(proto::model::NodeCondition::AppArmorFailed, is_failing).await
    }

    pub fn runtime_info(&self) -> RuntimeInfo {
        self.runtime.info()
    }

    /// The settings that the runtime has given to a container of any owner.
    pub async fn applied_settings(&self, id: &str) -> Result<AppliedSettings, Error> {
        self.runtime.applied_settings(id).await
    }

    /// The size of the files that a container of any owner has written.
    pub async fn written_bytes(&self, id: &str) -> Result<u64, Error> {
        self.runtime.file_systems.written_bytes(id).await
    }
}

impl Handles {
    pub fn new(
        owner: Owner,
        runtime: Arc<dyn Runtime>,
        networks: &Networks,
        events: Events,
        services: Services,
    ) -> Self {
        Self {
            containers: Containers::new(owner, runtime, events),
            networks: networks.of(owner),
            services,
            conditions: Conditions::default(),
            disk: None,
            copies: None,
            token_execs: TokenExecs::default(),
        }
    }
}
