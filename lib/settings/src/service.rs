//! Reads a service's own settings, which `table` declares. Whether they fit the service and the swarm is left to the
//! managers.

mod table;
mod texts;

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use proto::model::{Autoscale, Device, Policy, ReplicaRange, ScaleTarget, Schedule, ServiceSpec, Spelled};

pub use self::table::{DECLARATIONS, Declaration, Print};
pub use self::texts::egress_rule;
use crate::setting::{Error, Setting};

pub static SETTINGS: LazyLock<Vec<Setting<Draft>>> =
    LazyLock::new(|| DECLARATIONS.iter().map(|declaration| declaration.setting).collect());

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceSettings {
    /// It has the settings of the service as a whole, and defaults in all of Docker's fields.
    pub spec: ServiceSpec,
    pub task: TaskSettings,
}

/// The settings that a reader merges with Docker's settings for the tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskSettings {
    pub egress: Policy,
    pub allow_metadata: bool,
    pub pinned_secrets: BTreeSet<String>,
    pub pinned_configs: BTreeSet<String>,
    pub privileged: bool,
    pub devices: Vec<Spelled<Device>>,
}

/// The settings while they are read. A schedule and autoscaling each consist of several.
#[derive(Default)]
pub struct Draft {
    spec: ServiceSpec,
    task: TaskSettings,
    schedule: Schedule,
    replicas: Option<ReplicaRange>,
    targets: Vec<ScaleTarget>,
    down_delay: Option<Duration>,
}

impl Draft {
    /// The error names a setting that the others need.
    pub fn finish(self) -> Result<ServiceSettings, Error> {
        let Self { spec, task, schedule, replicas, mut targets, down_delay } = self;
        let missing = |name, reason| Err(Error { name, reason: format!("it is missing, but {reason}") });

        let schedule = Some(schedule).filter(|schedule| *schedule != Schedule::default());
        if schedule.as_ref().is_some_and(|schedule| schedule.cron.is_empty()) {
            return missing("schedule", "other settings describe it");
        }

        targets.sort_unstable();
        let autoscale = match replicas {
            None if targets.is_empty() && down_delay.is_none() => None,
            None => return missing("replicas", "autoscaling needs a range such as 2..20"),
            Some(_) if targets.is_empty() => {
                return missing("scale-on", "a range needs a target such as cpu=70%");
            }
            Some(replicas) => {
                let down_delay = down_delay.unwrap_or(Autoscale::DEFAULT_DOWN_DELAY);
                Some(Autoscale { replicas, targets, down_delay })
            }
        };

        let spec =
            ServiceSpec { schedule: schedule.map(Box::new), autoscale: autoscale.map(Box::new), ..spec };
        Ok(ServiceSettings { spec, task })
    }
}
