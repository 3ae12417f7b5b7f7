//! The runtime with containerd: one that the operator runs, or one that this process starts.
//!
//! containerd has the state of all containers; this module keeps only copies that it can read again. Each container is
//! a container, a snapshot and a task in containerd, all with the same id.

mod control;
mod daemon_paths;
mod description;
mod end;
mod exec;
mod inspection;
mod lifecycle;
mod list;
mod mounts;
mod options;
mod probe;
mod readiness;
mod record;
mod shared_memory;
mod shims;
mod start;
mod stdio;
mod task_error;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use containerd_api::introspection::PluginsRequest;
use containerd_api::namespaces::{CreateNamespaceRequest, Namespace};
use lock_map::KeyedLocks;
use parking_lot::Mutex;
use tokio::io::AsyncRead;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tonic::Code;

use super::apparmor::AppArmor;
use super::cgroup::Cgroups;
use super::exits::Exits;
use super::host_mounts::HostMounts;
use super::rootfs::RootFs;
use super::supervisor::Supervisor;
use super::{
    ContainerConfig, ContainerState, Controller, Error, Exit, HealthCheck, ImageSummary, OnExit, Probed,
    PullProgress, RegistryAuth, RemoteImage, ResolvedImage, Runtime, Signal, Started,
};
use crate::containerd::{Client, NAMESPACE, failed};
use crate::image::store::{Images, Requester};
use crate::logs::writer::Limits;
use crate::logs::{self, LogQuery, LogStream};
use crate::plugin;
use crate::volume::Volumes;
use shims::Shims;

pub use description::{AppliedSettings, ProgramVersion, RuntimeInfo};
pub use exec::{ExecConfig, StartedExec};
pub use inspection::FileSettings;
pub use stdio::{ProcessId, TerminalSize};

pub const DEFAULT_CGROUP_PARENT: &str = "/swarmd";
/// The snapshotters that can be used, the preferred one first.
const SNAPSHOTTERS: [&str; 2] = ["overlayfs", "native"];

/// Settings of this node's runtime.
#[derive(Debug, Clone)]
pub struct Config {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    /// The socket of a running containerd. `None`: this process starts one.
    pub containerd: Option<PathBuf>,
    /// The parent of the containers' control groups. Several daemons may share it.
    pub cgroup_parent: String,
    /// The cgroup for the containerd that this process starts, and for its shims. `None`: the cgroup of this process.
    pub containerd_cgroup: Option<String>,
    /// The OCI runtime. `None`: `runc` from the PATH.
    pub runtime_binary: Option<PathBuf>,
    /// The init for containers that use one. `None`: `docker-init` or `tini` from the PATH, if it is there by then.
    pub init_binary: Option<PathBuf>,
    /// The `swarm-logger` program.
    pub logger: PathBuf,
    pub log_limits: Limits,
    /// `host`, `host:port` or CIDR block.
    pub insecure_registries: Vec<String>,
    /// The URLs of mirrors of the Docker Hub.
    pub registry_mirrors: Vec<String>,
    /// The CAs and client certificates of registries, as in `/etc/docker/certs.d`. The directory does not have to exist.
    pub certs_dir: PathBuf,
    /// The directories with the sockets of volume plugins.
    pub plugin_dirs: Vec<PathBuf>,
    /// The directories with the files of the Container Device Interface. A later one takes precedence.
    pub cdi_dirs: Vec<PathBuf>,
    /// The sockets that this process serves for `swarmctl` and for Docker's clients. Containers may mount them.
    pub socket: Option<PathBuf>,
    pub docker_socket: Option<PathBuf>,
}

impl Config {
    /// The default settings for a node with these directories.
    pub fn new(
        data_root: impl Into<PathBuf>,
        exec_root: impl Into<PathBuf>,
        logger: impl Into<PathBuf>,
    ) -> Self {
        let data_root = data_root.into();
        Self {
            certs_dir: data_root.join("certs.d"),
            data_root,
            exec_root: exec_root.into(),
            containerd: None,
            cgroup_parent: DEFAULT_CGROUP_PARENT.to_owned(),
            containerd_cgroup: None,
            runtime_binary: None,
            init_binary: None,
            logger: logger.into(),
            log_limits: Limits::default(),
            insecure_registries: Vec::new(),
            registry_mirrors: Vec::new(),
            plugin_dirs: plugin::directories_from_environment(),
            cdi_dirs: vec!["/etc/cdi".into(), "/var/run/cdi".into()],
            socket: None,
            docker_socket: None,
        }
    }

    fn scratch(&self) -> PathBuf {
        self.data_root.join("tmp")
    }

    /// The directory for the generated files and the output of one container.
    fn container_dir(&self, id: &str) -> PathBuf {
        self.data_root.join("containers").join(id)
    }

    fn log_dir(&self, id: &str) -> PathBuf {
        self.container_dir(id).join("log")
    }

    /// The directory in which runc keeps the state of containers, for each namespace of containerd.
    pub(super) fn runc_root(&self) -> PathBuf {
        self.exec_root.join("runc")
    }
}

pub struct Containerd {
    config: Config,
    client: Client,
    version: String,
    snapshotter: String,
    pub(crate) images: Images,
    rootfs: RootFs,
    cgroups: Cgroups,
    exits: Exits,
    shims: Shims,
    volumes: Volumes,
    host_mounts: HostMounts,
    apparmor: AppArmor,
    /// One caller at a time mounts the file system of a container, since an overlay must not be mounted twice.
    mount_locks: KeyedLocks,
    waiting: stdio::Waiting,
    /// Limits how many health checks are started at the same time.
    probe_starts: Semaphore,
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
        check(&mut config)?;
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
            Self::open(config, socket, version, exits).await
        };
        match Box::pin(opening).await {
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

    async fn open(config: Config, socket: PathBuf, version: String, exits: Exits) -> Result<Self, Error> {
        let client = Client::lazy(&socket);
        make_namespace(&client).await?;
        let snapshotter = snapshotter(&client).await?;
        create_private_directories(&config.data_root)?;
        let scratch = config.scratch();
        let rootfs = RootFs::new(client.clone(), snapshotter.clone(), &scratch)?;
        let images = Images::open(client.clone(), snapshotter.clone(), &config, scratch).await?;
        let cgroups = exits.cgroups.clone();
        let shims = Shims::open(client.clone(), socket, &config, cgroups.clone()).await?;
        let runc = config.runtime_binary.as_ref().expect("it was settled at the start");
        super::runc_wrapper::install(&config.exec_root, &config.logger, runc)?;
        let mut collector = JoinSet::new();
        collector.spawn(crate::containerd::garbage::collect(client.clone()));
        let opened = Self {
            volumes: Volumes::open(&config.data_root, config.plugin_dirs.clone()).await?,
            host_mounts: HostMounts::new(&config.exec_root),
            apparmor: AppArmor::detect(),
            config,
            client,
            version,
            snapshotter,
            images,
            rootfs,
            cgroups,
            exits,
            shims,
            mount_locks: KeyedLocks::default(),
            waiting: Mutex::default(),
            probe_starts: Semaphore::new(probe::STARTS),
            supervisor: None,
            collector: Mutex::new(collector),
        };
        opened.adopt_mounts().await?;
        opened.renew_sockets().await?;
        Ok(opened)
    }

    pub fn volumes(&self) -> &Volumes {
        &self.volumes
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

    /// Returns whether containers share the layers of their images instead of copying them.
    pub fn shares_layers(&self) -> bool {
        self.snapshotter != "native"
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

    async fn resolve_image(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<RemoteImage, Error> {
        self.images.resolve(image, auth).await
    }

    async fn create(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.create_container(config).await
    }

    async fn start(&self, id: &str) -> Result<Started, Error> {
        self.start_container(id).await
    }

    async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        self.watch_container(id, on_exit).await
    }

    async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.signal(ProcessId { container: id, exec: "" }, signal).await
    }

    async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error> {
        self.stop_container(id, signal, grace).await
    }

    fn missing_controllers(&self) -> Vec<Controller> {
        self.cgroups.missing()
    }

    async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        let record = self.record(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        Ok(record.health)
    }

    async fn probe(&self, id: &str, check: &HealthCheck) -> Result<Probed, Error> {
        self.run_probe(id, check).await
    }

    async fn remove(&self, id: &str) -> Result<(), Error> {
        self.remove_container(id).await
    }

    async fn list(&self) -> Result<Vec<ContainerState>, Error> {
        self.list_containers().await
    }

    async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        self.inspect_container(id).await
    }

    async fn load_image(&self, archive: Box<dyn AsyncRead + Send + Unpin>) -> Result<Vec<String>, Error> {
        self.images.load(archive).await
    }

    async fn images(&self) -> Result<Vec<ImageSummary>, Error> {
        let containers = self.list_containers().await?;
        let used: BTreeSet<String> = containers.into_iter().map(|container| container.image).collect();
        self.images.list(&used).await
    }

    async fn remove_image(&self, image: &str) -> Result<(), Error> {
        self.images.remove(image).await
    }

    fn log_attributes(&self, id: &str) -> BTreeMap<String, String> {
        let saved = std::fs::read(self.config.log_dir(id).join(stdio::ATTRIBUTES)).ok();
        saved.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        // The generated files exist as long as the container does.
        let files = super::files::directory(&self.config.container_dir(id));
        logs::read(self.config.log_dir(id), query, move || files.exists())
    }

    async fn remove_logs(&self, id: &str) -> Result<(), Error> {
        failpoint::reached("container: remove output");
        let directory = self.config.container_dir(id);
        match tokio::fs::remove_dir_all(&directory).await {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io("remove", directory)(error))
            }
            _ => Ok(()),
        }
    }
}

/// Fills in missing settings, and makes all paths absolute, since other processes use them.
fn check(config: &mut Config) -> Result<(), Error> {
    for path in [&mut config.data_root, &mut config.exec_root, &mut config.logger, &mut config.certs_dir] {
        *path = std::path::absolute(&*path).map_err(Error::io("find", &*path))?;
    }
    if !config.logger.is_file() {
        return Err(Error::config("logger", format!("{} does not exist", config.logger.display())));
    }
    if !config.cgroup_parent.starts_with('/') || config.cgroup_parent.contains("..") {
        return Err(Error::config(
            "cgroup parent",
            format!("{:?} is not an absolute path", config.cgroup_parent),
        ));
    }
    if config.runtime_binary.is_none() {
        let runc = super::supervisor::find_program("runc");
        let missing = || Error::NotInstalled { program: "runc", package: "runc" };
        config.runtime_binary = Some(runc.ok_or_else(missing)?);
    }
    Ok(())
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

/// Encodes a path for a URL.
fn percent_encode(path: &Path) -> String {
    let text = path.to_string_lossy();
    text.bytes().fold(String::new(), |encoded, byte| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'/' | b'-' | b'_' | b'.' | b'~' => {
            encoded + &char::from(byte).to_string()
        }
        _ => format!("{encoded}%{byte:02X}"),
    })
}
