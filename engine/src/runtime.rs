//! Runs containers: the trait [`Runtime`], its implementation with containerd, and a fake one for tests.
//!
//! The runtime creates a container from plain settings ([`ContainerConfig`]): it provides the image, the snapshot, the
//! OCI spec and the output. The runner of a task decides when the container is created, started and stopped. The
//! network namespace is created by others, and the runtime gets its path.
//!
//! Invariant: an id always means the same container. After a restart of this process, [`Runtime::list`] finds every
//! container again, and [`Runtime::remove`] leaves nothing of a container but its logs.

mod apparmor;
mod cgroup;
mod config;
pub mod containerd;
mod controllers;
pub(crate) mod counters;
mod exits;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
mod fifo;
mod files;
mod files_only;
mod folders;
pub(crate) mod freezer;
mod host_mounts;
mod kill;
mod oci_runtime;
mod process;
pub mod requirements;
mod rootfs;
pub(crate) mod runc_wrapper;
mod secrets;
pub mod selinux;
mod settings;
mod shim_client;
mod spec;
mod state;
pub(super) mod supervisor;
mod usage;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use compile_once::async_trait;
use proto::requests::Blob;
use tokio::sync::watch;

pub use config::{
    Archive, BindOptions, BlockIo, ContainerConfig, Device, DeviceLimit, DeviceRule, HostEntry, LabelOptions,
    Mount, MountKind, Propagation, Relabel, Resources, RunningContainer, SecretFile, SharedMemory,
    TmpfsOptions, Ulimit, VolumeOptions,
};
pub use controllers::{CgroupSupport, Controller};
pub use counters::Counters;
pub use process::{ExecConfig, ProcessId, TerminalSize};
pub use proto::model::Signal;
pub use rootfs::view::View;
pub use settings::{Config, DEFAULT_CGROUP_PARENT};
pub use state::{ContainerDetails, ContainerState, Exit, Started, Status};
pub use usage::{CpuUsage, DiskUsage, MemoryUsage, Traffic, Usage};
pub(crate) use volumes::FILLING_MARK;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use {
    selinux::LXC_CONTEXTS,
    shim_client::SHIM_ANSWERS,
    spec::{CDI_FILES, SECCOMP_PROFILES},
};

pub use crate::resolv_conf::Dns;

use crate::Error;
use crate::health::{HealthCheck, Probed};
use crate::image::{PullProgress, RegistryAuth, ResolvedImage};
use crate::logs::{LogQuery, LogStream};
use crate::services::Bytes;

/// Is called with the exit of a container's process.
pub type OnExit<'a> = dyn Fn(&Exit) + Sync + 'a;

/// Containers on this node.
///
/// All methods may be cancelled by dropping their future. Their work is then completed, found by a later
/// [`list`](Runtime::list), or undone by [`remove`](Runtime::remove).
#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// Makes sure that `image` is on this node, by Docker's rules for a task: a digest that is present needs no
    /// registry. For a tag the registry is queried; if it cannot be reached, a local image with the name is used.
    /// Without one, the pull waits for minutes while the registry is busy.
    ///
    /// Several pulls of one image share one download. `progress` always has the latest state.
    async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error>;

    /// Like `pull`, for an image that the swarm holds. `image` has a digest.
    async fn pull_from_swarm(
        &self,
        image: &str,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error>;

    /// Like `pull_from_swarm`, but also fails unless other nodes can read the whole image from this one.
    async fn hold_for_swarm(&self, image: &str) -> Result<(), Error>;

    /// Reads a part of an image of this node, for another node.
    async fn read_blob(&self, blob: &Blob) -> Result<Bytes, Error>;

    /// Creates the container without starting it. The image must be present. The network namespace does not have to
    /// exist before [`start`](Runtime::start).
    async fn create(&self, config: &ContainerConfig) -> Result<(), Error>;

    /// Starts a created container, once. A second call succeeds if the container runs, and fails with [`Error::Exists`]
    /// if it has ended. A program that cannot be executed is an error of this call.
    async fn start(&self, id: &str) -> Result<Started, Error>;

    /// Returns when the container has ended, also over a restart of containerd. There must be a call for each container
    /// that runs: it frees the container's resources, and its return means that the output is complete.
    async fn wait(&self, id: &str) -> Result<Exit, Error> {
        self.watch(id, &|_| {}).await
    }

    /// Like [`wait`](Runtime::wait), and calls `died` as soon as the process has ended. To free the resources takes
    /// longer.
    async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error>;

    /// Sends a signal to the first process of a running container.
    async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error>;

    /// Sends `signal`, waits for at most `grace`, and then kills the container. Without `signal` it uses that of the
    /// container's settings, then that of the image, then SIGTERM. Returns when the container has ended; succeeds if it
    /// did not run.
    async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error>;

    /// The cgroup controllers that this machine lacks. Containers run without the limits that need them.
    fn missing_controllers(&self) -> Vec<Controller>;

    /// Returns whether SELinux confines new containers.
    fn has_selinux(&self) -> bool {
        false
    }

    /// Reads from the kernel, and so blocks for a moment.
    fn counters(&self, id: &str, pid: u32) -> Counters;

    /// The health check of the container; `None` if it has none.
    async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error>;

    /// Runs a health check once in a running container, with the container's user and environment. After its timeout it
    /// is killed with all processes that it has started. A check that an earlier call has left is killed first, so
    /// there is one at a time.
    async fn probe(&self, id: &str, check: &HealthCheck) -> Result<Probed, Error>;

    /// Runs a hook of the container like a [`probe`](Runtime::probe), and kills it after `limit`.
    async fn run_lifecycle_hook(&self, id: &str, hook: &ExecConfig, limit: Duration)
    -> Result<Probed, Error>;

    /// Removes the container with everything that belongs to it, except its logs and named volumes. Kills it if it
    /// runs. Succeeds if there is no such container.
    async fn remove(&self, id: &str) -> Result<(), Error>;

    /// All containers of this node, for adoption after a restart.
    async fn list(&self) -> Result<Vec<ContainerState>, Error>;

    /// One container; `None` if there is none with this id.
    async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error>;

    /// The output of a container. It exists until [`remove_logs`](Runtime::remove_logs), also after the container was
    /// removed. For an unknown id the stream ends at once.
    fn logs(&self, id: &str, query: LogQuery) -> LogStream;

    /// The labels and variables that the options of the log driver select. They are kept as long as the output.
    fn log_attributes(&self, id: &str) -> BTreeMap<String, String>;

    /// The directory with the output, if that is in files. It may be moved away once the container is removed.
    fn log_directory(&self, id: &str) -> Option<PathBuf>;

    /// Deletes the output of a removed container. Succeeds if there is none.
    async fn remove_logs(&self, id: &str) -> Result<(), Error>;
}
