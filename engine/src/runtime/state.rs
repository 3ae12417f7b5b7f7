//! The state of a container, as the runtime reports it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::ContainerConfig;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerState {
    pub id: String,
    pub image: String,
    pub labels: BTreeMap<String, String>,
    pub status: Status,
}

/// The state of a container, with the settings that users see of it.
#[derive(Debug, Clone, PartialEq)]
pub struct ContainerDetails {
    pub state: ContainerState,
    pub created: SystemTime,
    /// Its `args` begin with the program. It has no secrets.
    pub config: ContainerConfig,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// The container was never started, or the machine was restarted since.
    Created,
    Running {
        pid: u32,
    },
    Exited(Exit),
}

/// A container that was started. `pid` is the id of its first process in the node's process namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Started {
    pub pid: u32,
    /// The container has a health check.
    pub is_checked: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exit {
    /// If a signal has ended the process, 128 plus the number of the signal.
    pub code: u32,
    /// The kernel killed a process of the container for lack of memory.
    pub oom: bool,
    /// The container's logger was killed. The code is then never 0.
    pub lost_logger: bool,
    pub at: SystemTime,
}

impl Exit {
    /// Explains [`lost_logger`](Self::lost_logger) to users.
    pub const LOST_LOGGER: &str = "its swarm-logger was killed, so it could no longer write its output";
}
