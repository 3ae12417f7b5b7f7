//! The options for rolling updates and rollbacks.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use proto::model::{Mode, UpdateConfig};
use proto::wire;
use proto::wire::update_config::{FailureAction, UpdateOrder};

use super::{set, set_duration};
use crate::units;

#[derive(Debug, Args)]
pub struct Rolling {
    /// Number of tasks that are updated at the same time; 0 for all
    #[arg(long, value_name = "N")]
    update_parallelism: Option<u64>,
    /// Time between updates of tasks
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    update_delay: Option<Duration>,
    /// Order of an update: the old task stops before the new one starts (stop-first) or afterwards (start-first)
    #[arg(long, value_enum, ignore_case = true)]
    update_order: Option<Order>,
    /// Action when a new task fails: pause, continue or rollback
    #[arg(long, value_enum, ignore_case = true)]
    update_failure_action: Option<UpdateAction>,
    /// Time after the start of a new task in which its failure counts as a failed update
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    update_monitor: Option<Duration>,
    /// Fraction of the tasks that may fail in an update, 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = units::ratio)]
    update_max_failure_ratio: Option<f32>,

    /// Number of tasks that are rolled back at the same time; 0 for all
    #[arg(long, value_name = "N")]
    rollback_parallelism: Option<u64>,
    /// Time between rollbacks of tasks
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    rollback_delay: Option<Duration>,
    /// Order of a rollback: stop-first or start-first
    #[arg(long, value_enum, ignore_case = true)]
    rollback_order: Option<Order>,
    /// Action when a task fails in a rollback: pause or continue
    #[arg(long, value_enum, ignore_case = true)]
    rollback_failure_action: Option<RollbackAction>,
    /// Time after the start of a task in which its failure counts as a failed rollback
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    rollback_monitor: Option<Duration>,
    /// Fraction of the tasks that may fail in a rollback, 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = units::ratio)]
    rollback_max_failure_ratio: Option<f32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    StopFirst,
    StartFirst,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum UpdateAction {
    Pause,
    Continue,
    Rollback,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RollbackAction {
    Pause,
    Continue,
}

/// The options that were given for either updates or rollbacks.
struct Given {
    parallelism: Option<u64>,
    delay: Option<Duration>,
    order: Option<Order>,
    failure_action: Option<UpdateAction>,
    monitor: Option<Duration>,
    max_failure_ratio: Option<f32>,
}

impl Rolling {
    pub fn apply(&self, mode: Mode, spec: &mut wire::ServiceSpec) -> Result<()> {
        let configs = [
            ("update", self.of_updates(), &mut spec.update),
            ("rollback", self.of_rollbacks(), &mut spec.rollback),
        ];
        for (prefix, given, config) in configs {
            let Some(first) = given.first() else { continue };
            if mode.is_job() {
                bail!(
                    "--{prefix}-{first}: a job has no rolling updates; it is only for --mode replicated or global"
                );
            }
            given.apply(config.get_or_insert_with(|| (&UpdateConfig::default()).into()));
        }
        Ok(())
    }

    const fn of_updates(&self) -> Given {
        Given {
            parallelism: self.update_parallelism,
            delay: self.update_delay,
            order: self.update_order,
            failure_action: self.update_failure_action,
            monitor: self.update_monitor,
            max_failure_ratio: self.update_max_failure_ratio,
        }
    }

    fn of_rollbacks(&self) -> Given {
        Given {
            parallelism: self.rollback_parallelism,
            delay: self.rollback_delay,
            order: self.rollback_order,
            failure_action: self.rollback_failure_action.map(|action| match action {
                RollbackAction::Pause => UpdateAction::Pause,
                RollbackAction::Continue => UpdateAction::Continue,
            }),
            monitor: self.rollback_monitor,
            max_failure_ratio: self.rollback_max_failure_ratio,
        }
    }
}

impl Given {
    /// The first option that was given, without its prefix and with its value.
    fn first(&self) -> Option<String> {
        let given = [
            ("parallelism", self.parallelism.map(|number| number.to_string())),
            ("delay", self.delay.map(units::exact)),
            ("order", self.order.map(super::word)),
            ("failure-action", self.failure_action.map(super::word)),
            ("monitor", self.monitor.map(units::exact)),
            ("max-failure-ratio", self.max_failure_ratio.map(|ratio| ratio.to_string())),
        ];
        given.into_iter().find_map(|(name, value)| Some(format!("{name} {}", value?)))
    }

    fn apply(&self, config: &mut wire::UpdateConfig) {
        set(&mut config.parallelism, self.parallelism.as_ref());
        set_duration(&mut config.delay, self.delay);
        set_duration(&mut config.monitor, self.monitor);
        set(&mut config.max_failure_ratio, self.max_failure_ratio.as_ref());
        if let Some(order) = self.order {
            config.set_order(match order {
                Order::StopFirst => UpdateOrder::StopFirst,
                Order::StartFirst => UpdateOrder::StartFirst,
            });
        }
        if let Some(action) = self.failure_action {
            config.set_failure_action(match action {
                UpdateAction::Pause => FailureAction::Pause,
                UpdateAction::Continue => FailureAction::Continue,
                UpdateAction::Rollback => FailureAction::Rollback,
            });
        }
    }
}
