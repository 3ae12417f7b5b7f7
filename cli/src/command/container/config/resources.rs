//! The options that limit what a container may use.

use clap::Args;
use proto::wire::container_spec::Ulimit;
use serde_json::{Value, json};

use super::extend;
use crate::input::settings;
use crate::units;

#[derive(Debug, Args)]
pub struct Resources {
    /// Memory limit, such as 512m
    #[arg(short, long, value_name = "BYTES", value_parser = units::bytes)]
    memory: Option<u64>,
    /// Soft memory limit, which applies when the machine is low on memory
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    memory_reservation: Option<u64>,
    /// Limit of memory and swap together; -1 for any amount of swap
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_unlimited, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// Swappiness of the container's memory, 0 to 100 (only with cgroup v1)
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true)]
    memory_swappiness: Option<i64>,
    /// Let processes wait for memory instead of killing them (only with cgroup v1)
    #[arg(long)]
    oom_kill_disable: bool,
    /// CPU limit, such as 0.5
    #[arg(long, value_parser = units::nano_cpus)]
    cpus: Option<u64>,
    /// Relative CPU weight; the default is 1024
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
    /// NUMA nodes whose memory the container may use, such as 0-1
    #[arg(long, value_name = "NODES")]
    cpuset_mems: Option<String>,
    /// Relative block I/O weight, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u16>,
    /// Relative block I/O weight on one device
    #[arg(long, value_name = "DEVICE:WEIGHT", value_parser = count_of_device)]
    blkio_weight_device: Vec<(String, u64)>,
    /// Bytes per second that the container may read from a disk, such as /dev/sda:10m
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = bytes_of_device)]
    device_read_bps: Vec<(String, u64)>,
    /// Bytes per second that the container may write to a disk
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = bytes_of_device)]
    device_write_bps: Vec<(String, u64)>,
    /// Reads per second from a disk, such as /dev/sda:100
    #[arg(long, value_name = "DEVICE:N", value_parser = count_of_device)]
    device_read_iops: Vec<(String, u64)>,
    /// Writes per second to a disk
    #[arg(long, value_name = "DEVICE:N", value_parser = count_of_device)]
    device_write_iops: Vec<(String, u64)>,
    /// Maximum number of processes; -1 for no limit
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pids_limit: Option<i64>,
    /// OOM score adjustment, -1000 to 1000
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

fn bytes_of_device(text: &str) -> Result<(String, u64), String> {
    let (device, bytes) =
        text.rsplit_once(':').ok_or_else(|| format!("{text:?}: expected <device>:<bytes>"))?;
    Ok((device.to_owned(), units::bytes(bytes)?))
}

fn count_of_device(text: &str) -> Result<(String, u64), String> {
    let parts =
        text.rsplit_once(':').and_then(|(device, count)| Some((device.to_owned(), count.parse().ok()?)));
    parts.ok_or_else(|| format!("{text:?}: expected <device>:<number>"))
}

fn of_devices(field: &str, limits: &[(String, u64)]) -> Value {
    limits.iter().map(|(path, value)| json!({ "Path": path, field: value })).collect()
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
            "CpusetMems": self.cpuset_mems,
            "MemorySwappiness": self.memory_swappiness,
            "OomKillDisable": self.oom_kill_disable,
            "BlkioWeight": self.blkio_weight,
            "BlkioWeightDevice": of_devices("Weight", &self.blkio_weight_device),
            "BlkioDeviceReadBps": of_devices("Rate", &self.device_read_bps),
            "BlkioDeviceWriteBps": of_devices("Rate", &self.device_write_bps),
            "BlkioDeviceReadIOps": of_devices("Rate", &self.device_read_iops),
            "BlkioDeviceWriteIOps": of_devices("Rate", &self.device_write_iops),
            "PidsLimit": self.pids_limit,
            "OomScoreAdj": self.oom_score_adj,
            "Ulimits": Vec::from_iter(self.ulimit.iter().map(ulimit)),
        });
        extend(host_config, limits);
    }
}
