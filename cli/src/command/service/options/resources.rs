//! The options for what a task may use, and what is reserved for it.

use anyhow::{Result, bail};
use clap::{Args, value_parser};
use proto::wire;

use super::set;
use crate::units;

#[derive(Debug, Args)]
pub struct Resources {
    /// Maximum number of CPUs for each task, such as 0.5
    #[arg(long, value_name = "CPUS", value_parser = units::nano_cpus)]
    limit_cpu: Option<u64>,
    /// Maximum memory of each task, such as 512m
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    limit_memory: Option<u64>,
    /// Maximum number of processes of each task; 0 or -1 for no limit
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(-1..=i64::from(u32::MAX)))]
    limit_pids: Option<i64>,
    /// Swap that each task may use in addition to --limit-memory; -1 for no limit [default: as much as that limit]
    #[arg(long, value_name = "BYTES", value_parser = swap_bytes)]
    memory_swap: Option<i64>,
    /// Swappiness of each task's memory, 0 to 100; -1 for the node's setting
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(i64).range(-1..=100))]
    memory_swappiness: Option<i64>,
    /// CPUs that are reserved for each task
    #[arg(long, value_name = "CPUS", value_parser = units::nano_cpus)]
    reserve_cpu: Option<u64>,
    /// Memory that is reserved for each task
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    reserve_memory: Option<u64>,
}

fn swap_bytes(text: &str) -> Result<i64, String> {
    if text == "-1" {
        return Ok(-1);
    }
    units::bytes(text).map(amount).map_err(|error| format!("{error}, or -1 for no limit"))
}

fn amount(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl Resources {
    pub fn apply(&self, task: &mut wire::TaskSpec) -> Result<()> {
        set(&mut task.container_mut().pids_limit, self.limit_pids.as_ref());
        let resources = task.resources.get_or_insert_default();
        let reservations = resources.reservations.get_or_insert_default();
        set(&mut reservations.nano_cpus, self.reserve_cpu.map(amount).as_ref());
        set(&mut reservations.memory_bytes, self.reserve_memory.map(amount).as_ref());
        let limits = resources.limits.get_or_insert_default();
        set(&mut limits.nano_cpus, self.limit_cpu.map(amount).as_ref());
        set(&mut limits.memory_bytes, self.limit_memory.map(amount).as_ref());
        match self.memory_swap {
            Some(bytes) if limits.memory_bytes == 0 => {
                let size = u64::try_from(bytes).map_or_else(|_| bytes.to_string(), proto::units::bytes);
                bail!(
                    "--memory-swap {size}: swap is counted beside a limit of memory; give --limit-memory too"
                );
            }
            Some(bytes) => resources.swap_bytes = Some(bytes),
            None if self.limit_memory == Some(0) => resources.swap_bytes = None,
            None => {}
        }
        if let Some(percent) = self.memory_swappiness {
            resources.memory_swappiness = (percent >= 0).then_some(percent);
        }
        Ok(())
    }
}
