//! Computes the figures of `stats` from the counters of the Engine API.

use docker_json::answer::process::{Stats, Traffic};
use serde_json::{Value, json};

use crate::output::pretty::binary_size;
use crate::units;

/// Stands for a figure that is not known.
const UNKNOWN: &str = "--";

pub struct Sample {
    cpu_ns: u64,
    /// The time of all CPUs of the node.
    node_ns: u64,
    cpus: u64,
    memory_bytes: u64,
    limit_bytes: u64,
    /// Received and sent.
    network_bytes: [u64; 2],
    /// Read and written.
    disk_bytes: [u64; 2],
    pids: u64,
}

impl Sample {
    pub fn read(stats: &Stats) -> Self {
        let memory = &stats.memory_stats;
        // As in Docker, files that the kernel can drop at once do not count. The name depends on the version of cgroups.
        let cached = ["total_inactive_file", "inactive_file"]
            .iter()
            .find_map(|name| memory.stats.as_ref()?.get(*name));
        let traffic =
            |bytes: fn(&Traffic) -> u64| stats.networks.values().map(bytes).fold(0, u64::saturating_add);
        let transfers = |operation: &str| {
            let disks = stats.blkio_stats.io_service_bytes_recursive.iter().flatten();
            disks.filter(|it| it.op == operation).map(|it| it.value).fold(0, u64::saturating_add)
        };
        Self {
            cpu_ns: stats.cpu_stats.cpu_usage.total_usage,
            node_ns: stats.cpu_stats.system_cpu_usage,
            cpus: stats.cpu_stats.online_cpus as u64,
            memory_bytes: memory.usage.unwrap_or(0).saturating_sub(cached.copied().unwrap_or(0)),
            limit_bytes: memory.limit.unwrap_or(0),
            network_bytes: [traffic(|it| it.rx_bytes), traffic(|it| it.tx_bytes)],
            disk_bytes: ["read", "write"].map(transfers),
            pids: stats.pids_stats.current.unwrap_or(0),
        }
    }

    /// One busy CPU is 100 %.
    fn load_since(&self, before: &Self) -> String {
        let used = self.cpu_ns.saturating_sub(before.cpu_ns).saturating_mul(self.cpus);
        percent(used, self.node_ns.saturating_sub(before.node_ns))
    }
}

/// The fields of a row, with Docker's names.
pub fn figures(now: Option<&Sample>, before: Option<&Sample>) -> Value {
    let figure = |show: &dyn Fn(&Sample) -> String| now.map_or_else(|| UNKNOWN.into(), show);
    let both = |bytes: [u64; 2]| bytes.map(units::size).join(" / ");
    json!({
        "CPUPerc": figure(&|now| before.map_or_else(|| UNKNOWN.into(), |before| now.load_since(before))),
        "MemUsage": figure(&|now| [now.memory_bytes, now.limit_bytes].map(binary_size).join(" / ")),
        "MemPerc": figure(&|now| percent(now.memory_bytes, now.limit_bytes)),
        "NetIO": figure(&|now| both(now.network_bytes)),
        "BlockIO": figure(&|now| both(now.disk_bytes)),
        "PIDs": figure(&|now| now.pids.to_string()),
    })
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", if whole == 0 { 0.0 } else { 100.0 * part as f64 / whole as f64 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(cpu_ns: u64, node_ns: u64) -> Sample {
        let stats = json!({
            "cpu_stats": { "cpu_usage": { "total_usage": cpu_ns }, "system_cpu_usage": node_ns, "online_cpus": 4 },
            "memory_stats": { "usage": 2 << 20, "limit": 10 << 20, "stats": { "inactive_file": 512 << 10 } },
            "networks": { "eth0": { "rx_bytes": 1000, "tx_bytes": 1 }, "eth1": { "rx_bytes": 500, "tx_bytes": 2 } },
            "blkio_stats": { "io_service_bytes_recursive": [{ "op": "read", "value": 7 }, { "op": "write", "value": 8 }] },
            "pids_stats": { "current": 3 },
        });
        Sample::read(&serde_json::from_value(stats).unwrap())
    }

    #[test]
    fn the_figures_are_those_of_docker() {
        let expected = json!({
            "CPUPerc": "150.00%", "MemUsage": "1.5MiB / 10MiB", "MemPerc": "15.00%",
            "NetIO": "1.5kB / 3B", "BlockIO": "7B / 8B", "PIDs": "3",
        });
        assert_eq!(figures(Some(&sample(1600, 5000)), Some(&sample(100, 1000))), expected);
    }

    #[test]
    fn missing_samples_are_no_figures() {
        assert_eq!(figures(None, None)["PIDs"], UNKNOWN);
        assert_eq!(figures(Some(&sample(1, 1)), None)["CPUPerc"], UNKNOWN);
        let stopped = Sample::read(&Stats::default());
        let shown = figures(Some(&stopped), Some(&stopped));
        assert_eq!([&shown["CPUPerc"], &shown["MemUsage"]], ["0.00%", "0B / 0B"]);
    }
}
