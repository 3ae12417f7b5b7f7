//! The part of a service's spec from which each task is made.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ContainerSpec, Driver, Mount, NetworkId, Platform, Policy};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskSpec {
    pub container: ContainerSpec,
    pub limits: Resources,
    pub reservations: Resources,
    /// The reserved number of each kind of generic resource.
    pub generic_resources: BTreeMap<String, u64>,
    /// Swap beside the limit of memory; -1: no limit. `None`: as much as that limit.
    pub swap_bytes: Option<i64>,
    /// 0 to 100.
    pub swappiness: Option<u8>,
    pub restart: RestartPolicy,
    pub placement: Placement,
    pub network_mode: NetworkMode,
    /// Empty unless the mode is `Attached`.
    pub networks: Vec<AttachmentConfig>,
    /// The name of a service. The task joins the network namespace of one of its tasks. The mode is then `None`.
    pub network_owner: Option<String>,
    pub log_driver: Option<Driver>,
    /// A counter; raising it replaces the tasks though nothing else changed.
    pub force_update: u64,
    /// The rules for the task's connections to the outside.
    pub egress: Policy,
    /// The task may reach the clouds' metadata services.
    pub allow_metadata: bool,
}

impl TaskSpec {
    /// The service whose network, PID or IPC namespace the task joins. A valid spec names only one.
    pub fn namespace_owner(&self) -> Option<&String> {
        self.namespace_owners().next()
    }

    pub fn namespace_owners(&self) -> impl Iterator<Item = &String> {
        self.network_owner.iter().chain(self.container.pid.service()).chain(self.container.ipc.service())
    }

    pub fn has_volume_of_plugin(&self) -> bool {
        self.volume_plugins().next().is_some()
    }

    /// The names of the plugins that the mounts ask for.
    pub fn volume_plugins(&self) -> impl Iterator<Item = &str> {
        let drivers = self.container.mounts.iter().filter_map(Mount::volume_driver);
        drivers.map(|driver| driver.name.as_str()).filter(|name| !matches!(*name, "" | "local"))
    }
}

/// 0 means: not limited, nothing reserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    pub delay: Duration,
    /// 0: no limit.
    pub max_attempts: u64,
    /// Time in which attempts are counted; zero: for ever.
    pub window: Duration,
}

impl RestartPolicy {
    /// The delay that is doubled if the policy's is shorter: doubling none would never slow a failing task down.
    const MIN_DOUBLED_DELAY: Duration = Duration::from_secs(1);
    /// The longest delay, unless the policy's is longer: after a repair a task is back within a minute.
    const MAX_DOUBLED_DELAY: Duration = Duration::from_secs(60);
    /// A failure is early within the longest delay and this time: the task may have waited that long before it started.
    const EARLY: Duration = Duration::from_secs(10);

    pub const fn restarts_after(&self, has_failed: bool) -> bool {
        match self.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => has_failed,
            RestartCondition::Any => true,
        }
    }

    /// Returns whether a failure at this age of the task makes the next delay longer.
    pub fn is_early(&self, age: Duration) -> bool {
        age <= self.longest_delay() + Self::EARLY
    }

    /// The delay after this many early failures in a row.
    pub fn delay_after(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(16);
        if doublings == 0 {
            return self.delay;
        }
        (self.delay.max(Self::MIN_DOUBLED_DELAY) * 2u32.pow(doublings)).min(self.longest_delay())
    }

    fn longest_delay(&self) -> Duration {
        self.delay.max(Self::MAX_DOUBLED_DELAY)
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartCondition {
    None,
    OnFailure,
    #[default]
    Any,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Expressions as users write them: `node.labels.zone==east`.
    pub constraints: Vec<String>,
    pub preferences: Vec<Preference>,
    pub platforms: Vec<Platform>,
    /// Most tasks of the service on one node, 0: no limit.
    pub max_replicas: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preference {
    /// Spread evenly over the values of, say, `node.labels.zone`.
    Spread(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachmentConfig {
    pub network: NetworkId,
    pub aliases: Vec<String>,
    /// The requested addresses, as users write them.
    pub addresses: Vec<String>,
    pub options: BTreeMap<String, String>,
}

/// The network namespace of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NetworkMode {
    /// One of its own, with the networks of the spec.
    #[default]
    Attached,
    /// The node's namespace.
    Host,
    /// One of its own, with only the loopback interface.
    None,
}

impl NetworkMode {
    /// Returns the mode that `--network <name>` stands for.
    pub fn of_network(name: &str) -> Self {
        [Self::Host, Self::None].into_iter().find(|mode| mode.network() == Some(name)).unwrap_or_default()
    }

    /// The name by which users choose the mode as if it were a network.
    pub const fn network(self) -> Option<&'static str> {
        match self {
            Self::Attached => None,
            Self::Host => Some("host"),
            Self::None => Some("none"),
        }
    }
}
