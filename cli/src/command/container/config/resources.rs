//! The options that limit what a container may use.

use clap::Args;
use proto::wire::container_spec::Ulimit;
use serde_json::{Value, json};

use super::extend;
use crate::{settings, units};

#[derive(Debug, Args)]
pub struct Resources {
    /// Memory limit, such as 512m
    #[arg(short, long, value_name = "BYTES", value_parser = units::bytes)]
    memory: Option<u64>,
    /// Memory that the container keeps when the machine is short of it
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    memory_reservation: Option<u64>,
    /// Limit of memory and swap together; -1 for any amount of swap
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_unlimited, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// CPU limit, such as 0.5
    #[arg(long, value_parser = units::nano_cpus)]
    cpus: Option<u64>,
    /// Weight of the container when CPUs are short; the usual one is 1024
    #[arg(short, long, value_name = "WEIGHT")]
    cpu_shares: Option<u64>,
    /// Period of --cpu-quota
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// CPU time in each period
    #[arg(long, value_name = "MICROSECONDS", allow_negative_numbers = true)]
    cpu_quota: Option<i64>,
    /// CPUs on which the container may run, such as 0-3 or 0,2
    #[arg(long, value_name = "CPUS")]
    cpuset_cpus: Option<String>,
    /// Maximum number of processes; -1 for no limit
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pids_limit: Option<i64>,
    /// Preference for being killed when memory runs out, -1000 to 1000
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    oom_score_adj: Option<i32>,
    /// Resource limit: <name>=<soft>[:<hard>]
    #[arg(long, value_name = "LIMIT", value_parser = settings::ulimit)]
    ulimit: Vec<Ulimit>,
}

fn bytes_or_unlimited(text: &str) -> Result<i64, String> {
    if text == "-1" {
        Ok(-1)
    } else {
        units::bytes(text).map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
    }
}

impl Resources {
    pub fn apply(&self, host_config: &mut Value) {
        let ulimit = |limit: &Ulimit| json!({ "Name": limit.name, "Soft": limit.soft, "Hard": limit.hard });
        let limits = json!({
            "Memory": self.memory,
            "MemoryReservation": self.memory_reservation,
            "MemorySwap": self.memory_swap,
            "NanoCpus": self.cpus,
            "CpuShares": self.cpu_shares,
            "CpuPeriod": self.cpu_period,
            "CpuQuota": self.cpu_quota,
            "CpusetCpus": self.cpuset_cpus,
            "PidsLimit": self.pids_limit,
            "OomScoreAdj": self.oom_score_adj,
            "Ulimits": Vec::from_iter(self.ulimit.iter().map(ulimit)),
        });
        extend(host_config, limits);
    }
}
