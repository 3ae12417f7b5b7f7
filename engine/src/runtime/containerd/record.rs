//! The data that this module saves with each container in containerd, for later processes.
//!
//! It is an extension of the container, since containerd limits the size of labels.
//!
//! The settings of the health check are part of the record, so they survive even if the image loses its name.

use std::collections::BTreeMap;

use containerd_api::containers::Container;
use oci_spec::runtime::{Linux, LinuxNamespace, LinuxNamespaceType, Mount, Process, Spec};
use prost_types::Any;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Owner;
use crate::health::HealthCheck;
use crate::logs::writer::Limits;
use crate::runtime::ContainerConfig;
use crate::runtime::exits::RecordedExit;
use crate::runtime::folders::Folders;
use crate::runtime::rootfs::view::Bind;
use crate::runtime::selinux::{Context, Labels};

const EXTENSION: &str = "swarm.container";

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub labels: BTreeMap<String, String>,
    /// The topmost snapshot of the image; empty if the image has no layers.
    pub snapshot: String,
    /// The number of the signal.
    pub stop_signal: Option<u8>,
    /// The supplementary groups, which an exec with another user has as well.
    pub groups: Vec<String>,
    pub tty: bool,
    pub open_stdin: bool,
    pub attachable: bool,
    pub log_limits: Option<Limits>,
    #[serde(default)]
    pub log_driver: String,
    #[serde(default)]
    pub log_options: std::collections::BTreeMap<String, String>,
    /// The settings of the image, for a user's container: it may be started again after the image was removed.
    pub image: Option<Value>,
    /// The settings of a task, which has no other record on this node, without its labels and its variables.
    pub task: Option<Box<ContainerConfig>>,
    pub health: Option<HealthCheck>,
    pub folders: Folders,
    /// The end of the container. The task in containerd has this as well, but it is removed then.
    pub exit: Option<RecordedExit>,
}

impl Record {
    /// Takes over the settings that may change between two runs.
    pub(super) fn with(self, config: &ContainerConfig) -> Self {
        let of_task =
            || Box::new(ContainerConfig { labels: BTreeMap::new(), env: Vec::new(), ..config.clone() });
        Self {
            task: Owner::SwarmTask.has(&config.id).then(of_task),
            labels: config.labels.clone(),
            groups: config.groups.clone(),
            tty: config.tty,
            open_stdin: config.open_stdin && config.attachable,
            attachable: config.attachable,
            log_limits: config.log_limits,
            log_driver: config.log_driver.clone(),
            log_options: config.log_options.clone(),
            exit: None,
            ..self
        }
    }

    pub(super) fn extensions(&self) -> std::collections::HashMap<String, Any> {
        let value = serde_json::to_vec(self).expect("a record is plain JSON");
        let any = Any { type_url: EXTENSION.to_owned(), value };
        std::collections::HashMap::from([(EXTENSION.to_owned(), any)])
    }

    /// Empty for a container that another program has created.
    pub(super) fn of(container: &Container) -> Self {
        let found = container.extensions.get(EXTENSION);
        found.and_then(|any| serde_json::from_slice(&any.value).ok()).unwrap_or_default()
    }
}

/// The OCI specification of a container, as containerd has saved it. Its parts are empty if it cannot be read.
pub(super) struct SavedSpec(pub Option<Spec>);

impl SavedSpec {
    pub(super) fn of(container: &Container) -> Self {
        Self(container.spec.as_ref().and_then(|spec| serde_json::from_slice(&spec.value).ok()))
    }

    pub(super) fn hostname(&self) -> &str {
        self.0.as_ref().and_then(|spec| spec.hostname().as_deref()).unwrap_or_default()
    }

    pub(super) fn process(&self) -> Option<&Process> {
        self.0.as_ref()?.process().as_ref()
    }

    pub(super) fn args(&self) -> &[String] {
        self.process().and_then(|process| process.args().as_deref()).unwrap_or_default()
    }

    pub(super) fn env(&self) -> &[String] {
        self.process().and_then(|process| process.env().as_deref()).unwrap_or_default()
    }

    pub(super) fn linux(&self) -> Option<&Linux> {
        self.0.as_ref()?.linux().as_ref()
    }

    pub(super) fn namespace(&self, kind: LinuxNamespaceType) -> Option<&LinuxNamespace> {
        self.linux()?.namespaces().iter().flatten().find(|namespace| namespace.typ() == kind)
    }

    pub(super) fn selinux_labels(&self) -> Option<Labels> {
        Some(Labels {
            process: self.process()?.selinux_label().as_deref().and_then(Context::parse),
            file: Context::parse(self.linux()?.mount_label().as_deref()?)?,
        })
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.0.as_ref().and_then(|spec| spec.root().as_ref()?.readonly()).unwrap_or_default()
    }

    pub(super) fn mounts(&self) -> &[Mount] {
        self.0.as_ref().and_then(|spec| spec.mounts().as_deref()).unwrap_or_default()
    }

    pub(super) fn binds(&self) -> Vec<Bind> {
        let bind = |mount: &Mount| {
            let has = |option: &str| mount.options().iter().flatten().any(|other| other == option);
            let source = mount.source().clone().unwrap_or_default();
            Bind {
                read_only: has("ro"),
                recursive: has("rbind"),
                source,
                target: mount.destination().clone(),
            }
        };
        self.mounts().iter().filter(|mount| mount.typ().as_deref() == Some("bind")).map(bind).collect()
    }
}
