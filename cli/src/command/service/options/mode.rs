//! The options for the number of tasks and their spread, each of which fits only some modes.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use proto::model::{Autoscale, Mode, ScaleTarget};
use proto::wire;

use crate::units;

#[derive(Debug, Args)]
pub struct Scaling {
    /// Number of tasks, or a range such as 2..20 with --scale-on; for a replicated job, the number that must complete
    #[arg(long, value_name = "N")]
    replicas: Option<String>,
    /// Scale to keep each task at this load: cpu=70%, memory=80%, memory=512m, requests=100 or connections=100 (both per second); repeatable
    #[arg(long, value_name = "TARGET", value_delimiter = ',')]
    scale_on: Vec<ScaleTarget>,
    /// Time for which the load must be low before replicas are removed [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    scale_down_delay: Option<Duration>,
    /// Maximum number of tasks on one node; 0 for no limit
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u64>,
    /// Number of tasks of a replicated job that run at the same time; 0 for all
    #[arg(long, value_name = "N")]
    max_concurrent: Option<u64>,
    /// Spread the tasks evenly again when a node becomes available (on-join), or only on request (never)
    #[arg(long, value_enum, ignore_case = true, value_name = "WHEN")]
    rebalance: Option<Rebalance>,
    /// Replace a task only when it has surely ended, even if its node is down (always so for a single stop-first replica on shared storage)
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    at_most_one: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Rebalance {
    OnJoin,
    Never,
}

/// Returns the mode with another number of replicas. None if it has one task on each node.
pub const fn scaled(mode: Mode, replicas: u64) -> Option<Mode> {
    match mode {
        Mode::Replicated { .. } => Some(Mode::Replicated { replicas }),
        Mode::ReplicatedJob { max_concurrent, .. } => {
            Some(Mode::ReplicatedJob { max_concurrent, completions: replicas })
        }
        Mode::Global | Mode::GlobalJob => None,
    }
}

impl Scaling {
    /// The mode of a new service before `apply`. As in Docker, a job has as many tasks as run at a time by default.
    pub fn initial(&self, mode: Mode) -> Mode {
        self.max_concurrent.filter(|max| *max > 0).and_then(|max| scaled(mode, max)).unwrap_or(mode)
    }

    pub fn apply(&self, mut mode: Mode, spec: &mut wire::ServiceSpec) -> Result<()> {
        let name = mode.name();
        let global = format!("a {name} service has one task on each node");
        let autoscale = self.autoscale(spec.autoscale.take().map(TryInto::try_into).transpose()?)?;
        spec.autoscale = autoscale.as_ref().map(Into::into);
        if let Some(Autoscale { replicas: range, .. }) = autoscale {
            mode = mode
                .replicas()
                .map_or(mode, |replicas| Mode::Replicated { replicas: range.nearest(replicas) });
        } else if let Some(replicas) = &self.replicas {
            let Ok(replicas) = replicas.parse() else {
                bail!("--replicas {replicas}: expected a number, 0 or more");
            };
            let Some(scaled) = scaled(mode, replicas) else {
                bail!("--replicas {replicas}: {global}; leave --replicas out");
            };
            mode = scaled;
        }
        if let Some(max) = self.max_concurrent {
            let Mode::ReplicatedJob { max_concurrent, .. } = &mut mode else {
                bail!("--max-concurrent {max}: it is only for --mode replicated-job, and the mode is {name}");
            };
            *max_concurrent = max;
        }
        if let Some(max) = self.replicas_max_per_node {
            spec.task.get_or_insert_default().placement.get_or_insert_default().max_replicas = max;
        }
        if let Some(when) = self.rebalance {
            spec.rebalance_on_join = when == Rebalance::OnJoin;
            if spec.rebalance_on_join && !matches!(mode, Mode::Replicated { .. }) {
                bail!("--rebalance on-join: it is only for --mode replicated, and the mode is {name}");
            }
        }
        spec.at_most_one = self.at_most_one.unwrap_or(spec.at_most_one);
        spec.mode = Some(mode.into());
        Ok(())
    }

    /// A fixed number of replicas ends autoscaling.
    fn autoscale(&self, current: Option<Autoscale>) -> Result<Option<Autoscale>> {
        let range = match &self.replicas {
            Some(range) if range.contains("..") => {
                Some(range.parse().map_err(|reason| anyhow!("--replicas: {reason}"))?)
            }
            Some(_) => None,
            None => current.as_ref().map(|current| current.replicas),
        };
        let Some(replicas) = range else {
            let is_unset = self.scale_on.is_empty() && self.scale_down_delay.is_none();
            ensure!(is_unset, "--scale-on and --scale-down-delay need a range, such as --replicas 2..20");
            return Ok(None);
        };
        let (targets, delay) = current.map(|current| (current.targets, current.down_delay)).unzip();
        let mut targets =
            if self.scale_on.is_empty() { targets.unwrap_or_default() } else { self.scale_on.clone() };
        targets.sort_unstable();
        Ok(Some(Autoscale {
            replicas,
            targets,
            down_delay: self.scale_down_delay.or(delay).unwrap_or(Autoscale::DEFAULT_DOWN_DELAY),
        }))
    }
}
