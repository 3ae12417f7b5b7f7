//! The settings of this node's runtime, and the paths that follow from them.

use std::path::{Path, PathBuf};

use super::{BindOptions, Propagation, files, oci_runtime, selinux};
use crate::image::registry::{Mirrors, Registries};
use crate::logs::Logs;
use crate::logs::writer::Limits;
use crate::{Error, plugin, program};

pub const DEFAULT_CGROUP_PARENT: &str = "/swarmd";

/// Settings of this node's runtime.
#[derive(Debug, Clone)]
pub struct Config {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    /// The socket of a running containerd. `None`: this process starts one.
    pub containerd: Option<PathBuf>,
    /// The parent of the containers' cgroups. Several daemons may share it.
    pub cgroup_parent: String,
    /// The cgroup for the containerd that this process starts, and for its shims. `None`: the cgroup of this process.
    pub containerd_cgroup: Option<String>,
    /// The OCI runtime. `None`: crun where it works, and otherwise runc.
    pub runtime_binary: Option<PathBuf>,
    /// The init for containers that use one. `None`: `docker-init` or `tini` from the PATH, if it is there by then.
    pub init_binary: Option<PathBuf>,
    pub selinux: selinux::Mode,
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
            selinux: selinux::Mode::default(),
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

    pub(super) fn registries(&self) -> Result<Registries, Error> {
        let registries = Registries::new(&self.insecure_registries, self.certs_dir.clone())?;
        Ok(registries.with_mirrors(Mirrors::parse(&self.registry_mirrors)?))
    }

    pub(super) fn logs(&self) -> Logs {
        Logs::new(self.data_root.join("containers"), files::directory)
    }

    pub(super) fn scratch(&self) -> PathBuf {
        self.data_root.join("tmp")
    }

    /// The directory for the generated files and the output of one container.
    pub(super) fn container_dir(&self, id: &str) -> PathBuf {
        self.data_root.join("containers").join(id)
    }

    pub(super) fn log_dir(&self, id: &str) -> PathBuf {
        self.logs().directory(id)
    }

    /// The directory in which runc keeps the state of containers, for each namespace of containerd.
    pub(super) fn runc_root(&self) -> PathBuf {
        self.exec_root.join("runc")
    }

    /// Fills in missing settings, and makes all paths absolute, since other processes use them.
    pub(super) async fn complete(&mut self) -> Result<(), Error> {
        for path in [&mut self.data_root, &mut self.exec_root, &mut self.logger, &mut self.certs_dir] {
            *path = std::path::absolute(&*path).map_err(Error::io("find", &*path))?;
        }
        if !self.logger.is_file() {
            return Err(Error::config("logger", format!("{} does not exist", self.logger.display())));
        }
        if !self.cgroup_parent.starts_with('/') || self.cgroup_parent.contains("..") {
            return Err(Error::config(
                "cgroup parent",
                format!("{:?} is not an absolute path", self.cgroup_parent),
            ));
        }
        if self.runtime_binary.is_none() {
            let chosen = oci_runtime::choose(&self.exec_root, &self.runc_root()).await?;
            // Only our own containerd has our PATH.
            self.runtime_binary =
                Some(if self.containerd.is_none() { program::name_or_path(chosen) } else { chosen });
        }
        Ok(())
    }

    /// A private mount of such a path would keep the daemon's mounts busy, and would miss those that the node adds later.
    fn overlaps_data_root(&self, path: &Path) -> bool {
        path.starts_with(&self.data_root) || self.data_root.starts_with(path)
    }

    /// The propagation of a bind mount that names none.
    pub fn default_propagation(&self, source: &Path, options: &BindOptions) -> Propagation {
        // A mount that arrives later would be writable.
        let must_stay_read_only = options.files_only || options.read_only_recursive == Some(true);

        if self.overlaps_data_root(source) && !must_stay_read_only {
            Propagation::RSlave
        } else {
            Propagation::RPrivate
        }
    }
}
