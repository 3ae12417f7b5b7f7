//! The runtime with containerd: one that the operator runs, or one that this process starts.
//!
//! containerd has the state of all containers; this module keeps only copies that it can read again. Each container is
//! a container, a snapshot and a task in containerd, all with the same id.
//!
//! [`Containerd`] drives the life of a container (`lifecycle`, `start`, `end`). Each of its parts owns one concern and the
//! state for it, and knows only the parts that it holds.

mod barriers;
mod control;
mod daemon_paths;
mod data_users;
mod description;
mod end;
mod exec;
mod file_systems;
mod inventory;
mod lifecycle;
mod mount_labels;
mod mounts;
mod options;
mod pause_locks;
mod pins;
mod probe;
mod readiness;
mod record;
mod reserve;
mod shared_memory;
mod shims;
mod specs;
mod start;
mod stdio;
mod task_error;
mod writable_layer;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use compile_once::async_trait;
use containerd_api::introspection::PluginsRequest;
use containerd_api::namespaces::{CreateNamespaceRequest, Namespace};
use containerd_api::snapshots::ListSnapshotsRequest;
use lock_map::KeyedLocks;
use parking_lot::Mutex;
use proto::requests::Blob;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::apparmor::AppArmor;
use super::cgroup::Cgroups;
use super::exits::Exits;
use super::freezer::Freezer;
use super::host_mounts::HostMounts;
use super::rootfs::RootFs;
use super::selinux::SeLinux;
use super::supervisor::Supervisor;
use super::{
    Config, ContainerConfig, ContainerState, Controller, ExecConfig, Exit, OnExit, ProcessId, Runtime,
    Signal, Started,
};
use crate::Error;
use crate::containerd::{Client, NAMESPACE, failed, garbage, or_absent};
use crate::events::Events;
use crate::health::{HealthCheck, Probed};
use crate::image::store::{Requester, Store};
use crate::image::{Images, PullProgress, RegistryAuth, ResolvedImage};
use crate::logs::{LogQuery, LogStream, Logs};
use crate::services::Bytes;
use crate::services::Services;
use crate::volume::Volumes;
use barriers::Barriers;
use control::Control;
use exec::Execs;
use file_systems::FileSystems;
use inventory::Inventory;
use mount_labels::MountLabels;
use mounts::Mounts;
use pins::Pins;
use probe::Probes;
use shims::Shims;
use specs::Specs;
use stdio::Stdio;

pub(crate) use barriers::Barrier;
pub(crate) use data_users::{DataUser, MountFilter, Scope};
pub use description::{AppliedSettings, ProgramVersion, RuntimeInfo};
pub use exec::StartedExec;
pub use file_systems::FileSettings;
pub use specs::INIT_PROGRAMS;

/// The snapshotters that can be used, the preferred one first.
const SNAPSHOTTERS: [&str; 2] = ["overlayfs", "native"];
/// `swarmctl info` must answer even if containerd hangs.
const VERSION_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

pub struct Containerd {
    pub inventory: Arc<Inventory>,
    pub control: Control,
    pub stdio: Arc<Stdio>,
    pub execs: Arc<Execs>,
    pub file_systems: FileSystems,
    pub mounts: Arc<Mounts>,
    pub logs: Logs,
    pub(crate) barriers: Arc<Barriers>,
    pub(crate) freezer: Freezer,
    images: Arc<Store>,
    specs: Specs,
    pub(crate) probes: Probes,
    pins: Pins,
    shims: Shims,
    config: Arc<Config>,
    client: Client,
    version: String,
    snapshotter: String,
    supervisor: Option<Supervisor>,
    /// Dropping it ends the collection of garbage.
    collector: Mutex<JoinSet<Infallible>>,
}

impl Containerd {
    /// Connects to containerd. If the settings name none, it starts one, or adopts the one that an earlier process has
    /// started.
    ///
    /// # Errors
    /// A program that is missing, or a containerd that does not answer in time.
    pub async fn start(mut config: Config) -> Result<Self, Error> {
        config.complete().await?;
        let selinux = Arc::new(SeLinux::open(config.selinux, &config.data_root)?);
        let cgroups = Cgroups::detect(&config.cgroup_parent);
        let exits = Exits { containers: config.data_root.join("containers"), cgroups };
        let supervisor = match config.containerd {
            Some(_) => None,
            None => Some(Supervisor::start(&config, exits.clone()).await?),
        };
        let socket = config.containerd.as_deref().or(supervisor.as_ref().map(Supervisor::socket));
        let socket = socket.expect("one of them is there").to_owned();
        let opening = async {
            let version = readiness::wait_for_answer(&Client::lazy(&socket), supervisor.as_ref()).await?;
            Self::open(config, socket, version, exits, selinux.clone()).await
        };
        let opened = Box::pin(opening).await;
        // It may be the cause, and only a daemon that starts reports its warnings.
        if let (Err(_), Some(warning)) = (&opened, selinux.warning()) {
            tracing::warn!("{warning}");
        }

        match opened {
            Ok(opened) => Ok(Self { supervisor, ..opened }),
            Err(error) => match supervisor {
                Some(supervisor) => {
                    supervisor.shutdown().await;
                    Err(supervisor.explain(error))
                }
                None => Err(error),
            },
        }
    }

    #[expect(clippy::too_many_lines, reason = "a flat list of the parts and what each uses")]
    async fn open(
        config: Config,
        socket: PathBuf,
        version: String,
        exits: Exits,
        selinux: Arc<SeLinux>,
    ) -> Result<Self, Error> {
        let config = Arc::new(config);
        let freezer = Freezer::open(config.clone(), exits.cgroups.clone());
        let client = Client::lazy(&socket);
        make_namespace(&client).await?;
        let snapshotter = snapshotter(&client).await?;
        check_snapshots(&client, &snapshotter).await?;
        create_private_directories(&config.data_root)?;
        reserve::fill(&config.data_root).await;
        let rootfs = Arc::new(RootFs::new(client.clone(), snapshotter.clone(), &config.scratch())?);
        let images =
            Store::open(client.clone(), snapshotter.clone(), config.registries()?, config.scratch()).await?;
        let images = Arc::new(images);
        let cgroups = exits.cgroups.clone();
        let shims = Shims::open(client.clone(), socket, &config, cgroups.clone()).await?;
        let runc = config.runtime_binary.as_ref().expect("it was settled at the start");
        super::runc_wrapper::install(&config.exec_root, &config.logger, runc)?;
        let volumes = Volumes::open(&config.data_root, config.plugin_dirs.clone()).await?;

        let logs = config.logs();
        let inventory = Arc::new(Inventory { client: client.clone(), exits, volumes: volumes.clone() });
        let barriers = Arc::new(Barriers::new(inventory.clone()));
        let mounts = Arc::new(Mounts {
            config: config.clone(),
            inventory: inventory.clone(),
            rootfs: rootfs.clone(),
            images: images.clone(),
            volumes,
            host: HostMounts::new(&config.exec_root),
            labels: MountLabels {
                config: config.clone(),
                inventory: inventory.clone(),
                selinux: selinux.clone(),
                locks: KeyedLocks::default(),
            },
        });
        let stdio = Arc::new(Stdio {
            client: client.clone(),
            config: config.clone(),
            inventory: inventory.clone(),
            logs: logs.clone(),
            waiting: Mutex::default(),
        });
        let execs = Arc::new(Execs {
            client: client.clone(),
            inventory: inventory.clone(),
            stdio: stdio.clone(),
            pause_locks: Arc::default(),
            barriers: barriers.clone(),
        });
        mounts.adopt_mounts().await?;
        mounts.labels.adopt().await?;
        daemon_paths::renew_sockets(&config, &inventory).await?;
        Ok(Self {
            control: Control {
                runc_root: config.runc_root(),
                client: client.clone(),
                inventory: inventory.clone(),
                cgroups: cgroups.clone(),
                pause_locks: execs.pause_locks.clone(),
                barriers: barriers.clone(),
            },
            file_systems: FileSystems {
                config: config.clone(),
                client: client.clone(),
                inventory: inventory.clone(),
                snapshotter: snapshotter.clone(),
                rootfs: rootfs.clone(),
                selinux: selinux.clone(),
                mount_locks: KeyedLocks::default(),
            },
            specs: Specs {
                config: config.clone(),
                rootfs,
                mounts: mounts.clone(),
                cgroups,
                apparmor: AppArmor::open().await,
                selinux,
            },
            probes: Probes {
                client: client.clone(),
                config: config.clone(),
                inventory: inventory.clone(),
                execs: execs.clone(),
                starts: Semaphore::new(probe::STARTS),
            },
            pins: Pins { client: client.clone(), are_needed: config.containerd.is_some() },
            collector: Mutex::new(JoinSet::from_iter([garbage::collect(client.clone())])),
            images,
            supervisor: None,
            inventory,
            stdio,
            execs,
            mounts,
            logs,
            barriers,
            freezer,
            shims,
            config,
            client,
            version,
            snapshotter,
        })
    }

    /// The service for the images in this containerd.
    pub fn images(&self, events: Events, services: Services) -> Images {
        Images::new(self.images.clone(), self.inventory.clone(), events, services)
    }

    pub(crate) fn exec_root(&self) -> &std::path::Path {
        &self.config.exec_root
    }

    /// Returns whether containers lack the AppArmor profile although the kernel has AppArmor. It tries to repair that.
    pub async fn lacks_apparmor_profile(&self) -> bool {
        self.specs.apparmor.is_failing().await
    }

    pub fn volumes(&self) -> &Volumes {
        &self.mounts.volumes
    }

    /// Cancels pulls, and stops containerd if this process has started it. Containers go on.
    pub async fn shutdown(&self) {
        self.collector.lock().abort_all();
        self.images.shutdown().await;
        self.shims.shutdown().await;
        if let Some(supervisor) = &self.supervisor {
            supervisor.shutdown().await;
        }
    }

    /// The version of containerd at the start.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Asks containerd, which may have been upgraded since the start.
    pub async fn current_version(&self) -> String {
        let mut service = self.client.version();
        match tokio::time::timeout(VERSION_TIMEOUT, service.version(())).await {
            Ok(Ok(answer)) => answer.into_inner().version,
            _ => self.version.clone(),
        }
    }

    /// Returns whether containers share the layers of their images instead of copying them.
    pub fn shares_layers(&self) -> bool {
        self.snapshotter != "native"
    }

    /// Says why SELinux does not confine containers as it should, and what to do.
    pub fn selinux_warning(&self) -> Option<String> {
        self.specs.selinux.warning()
    }

    /// The process id of the containerd that this process supervises, while it runs.
    pub fn containerd_pid(&self) -> Option<u32> {
        self.supervisor.as_ref().and_then(Supervisor::pid)
    }
}

#[async_trait]
impl Runtime for Containerd {
    async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.images.pull(image, auth, Requester::Swarm, progress).await
    }

    async fn pull_from_swarm(
        &self,
        image: &str,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.images.pull_from_swarm(image, progress).await
    }

    async fn hold_for_swarm(&self, image: &str) -> Result<(), Error> {
        self.images.hold_for_swarm(image).await
    }

    async fn read_blob(&self, blob: &Blob) -> Result<Bytes, Error> {
        self.images.read_blob(blob).await
    }

    async fn create(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.create_container(config).await
    }

    async fn start(&self, id: &str) -> Result<Started, Error> {
        reserve::fill(&self.config.data_root).await;
        self.start_container(id).await
    }

    async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        self.watch_container(id, on_exit).await
    }

    async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.control.signal(ProcessId { container: id, exec: "" }, signal).await
    }

    async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error> {
        self.stop_container(id, signal, grace).await
    }

    fn counters(&self, id: &str, pid: u32) -> super::Counters {
        self.control.counters(id, pid)
    }

    fn missing_controllers(&self) -> Vec<Controller> {
        self.control.cgroups.missing()
    }

    fn has_selinux(&self) -> bool {
        self.specs.selinux.confines()
    }

    async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        let record = self.inventory.existing_record(id).await?;
        Ok(record.health)
    }

    async fn probe(&self, id: &str, check: &HealthCheck) -> Result<Probed, Error> {
        self.probes.run_probe(id, check).await
    }

    async fn run_lifecycle_hook(
        &self,
        id: &str,
        hook: &ExecConfig,
        limit: Duration,
    ) -> Result<Probed, Error> {
        let process = ProcessId { container: id, exec: "lifecycle-hook" };
        self.probes.run(process, hook, limit, &CancellationToken::new()).await
    }

    async fn remove(&self, id: &str) -> Result<(), Error> {
        self.remove_container(id).await
    }

    async fn list(&self) -> Result<Vec<ContainerState>, Error> {
        self.inventory.list_containers().await
    }

    async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        self.inventory.inspect_container(id).await
    }

    fn log_attributes(&self, id: &str) -> BTreeMap<String, String> {
        self.logs.attributes(id)
    }

    fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        self.logs.read(id, query)
    }

    fn log_directory(&self, id: &str) -> Option<PathBuf> {
        Some(self.logs.directory(id))
    }

    async fn remove_logs(&self, id: &str) -> Result<(), Error> {
        self.logs.remove(id).await
    }
}

/// Creates the directories for output and volumes, which only root may read. Containers reach them through their
/// mounts.
fn create_private_directories(data_root: &Path) -> Result<(), Error> {
    for name in ["containers", "volumes"] {
        let path = data_root.join(name);
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&path);
        made.map_err(Error::io("create", path))?;
    }
    Ok(())
}

async fn make_namespace(client: &Client) -> Result<(), Error> {
    let namespace = Namespace { name: NAMESPACE.to_owned(), ..Namespace::default() };
    match client.namespaces().create(CreateNamespaceRequest { namespace: Some(namespace) }).await {
        Err(status) if status.code() != Code::AlreadyExists => Err(failed("make a namespace")(status)),
        _ => Ok(()),
    }
}

/// A snapshotter opens its database only at the first request. Damage would otherwise show as failures of all tasks.
async fn check_snapshots(client: &Client, snapshotter: &str) -> Result<(), Error> {
    let request = ListSnapshotsRequest { snapshotter: snapshotter.into() };
    let first = async { client.snapshots().list(request).await?.into_inner().message().await };
    or_absent(first.await).map(drop).map_err(failed("read its snapshots"))
}

async fn snapshotter(client: &Client) -> Result<String, Error> {
    const ACTION: &str = "list its snapshotters";
    let filters = vec!["type==io.containerd.snapshotter.v1".to_owned()];
    let answer = client.introspection().plugins(PluginsRequest { filters }).await.map_err(failed(ACTION))?;
    let usable = answer.into_inner().plugins.into_iter().filter(|plugin| plugin.init_err.is_none());
    let usable: Vec<String> = usable.map(|plugin| plugin.id).collect();
    let found = SNAPSHOTTERS.into_iter().find(|name| usable.iter().any(|id| id == name));
    let none =
        || Error::Containerd { action: ACTION, reason: "neither overlayfs nor native works".to_owned() };
    found.map(str::to_owned).ok_or_else(none)
}
