//! Reads the resources that a container uses from its cgroups, of version 1 or 2, and from `/proc`.
//!
//! A counter that the kernel lacks is zero.

use std::collections::BTreeMap;
use std::fs;
use std::time::SystemTime;

use procfs::net::DeviceStatus;
use procfs::process::Process;
use procfs::{Current, CurrentSI, KernelStats, Meminfo, ProcResult};

use super::cgroup::Cgroups;

/// The unit of times in `/proc/stat` and `cpuacct.stat`: `USER_HZ` is 100 on all architectures that containerd supports.
pub(super) const TICK_NS: u64 = 10_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    pub time: SystemTime,
    pub cpu: CpuUsage,
    pub memory: MemoryUsage,
    pub pids: u64,
    pub pids_limit: Option<u64>,
    pub disks: Vec<DiskUsage>,
    /// The counters of each interface but the loopback. Empty in the node's own network namespace.
    pub interfaces: BTreeMap<String, Traffic>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CpuUsage {
    pub total_ns: u64,
    pub user_ns: u64,
    pub kernel_ns: u64,
    /// Only version 1 has it.
    pub per_cpu_ns: Vec<u64>,
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_ns: u64,
    /// The time of all the node's CPUs, idle or not.
    pub node_ns: u64,
    pub node_cpus: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    pub bytes: u64,
    pub peak_bytes: u64,
    /// At most the memory of the node.
    pub limit_bytes: u64,
    /// The kernel's `memory.stat`, whose names depend on the version.
    pub details: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub major: u32,
    pub minor: u32,
    pub read_bytes: u64,
    pub written_bytes: u64,
}

/// Bytes, packets, errors and dropped packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traffic {
    pub received: [u64; 4],
    pub sent: [u64; 4],
}

pub(super) fn read(cgroups: &Cgroups, id: &str, pid: u32) -> Usage {
    let group = |name: &str| cgroups.read(id, name);
    let node = Node::read().unwrap_or_default();
    Usage {
        time: SystemTime::now(),
        cpu: cpu(&group, node),
        memory: memory(&group, node),
        pids: number(group("pids.current")).unwrap_or(0),
        pids_limit: number(group("pids.max")),
        disks: disks(
            &group("io.stat")
                .or_else(|| group("blkio.throttle.io_service_bytes_recursive"))
                .unwrap_or_default(),
        ),
        interfaces: if has_own_network(pid) { interfaces(pid).unwrap_or_default() } else { BTreeMap::new() },
    }
}

pub(super) fn has_own_network(pid: u32) -> bool {
    let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    namespace(&pid.to_string()) != namespace("thread-self")
}

/// The totals of the machine, against which a container's share is shown.
#[derive(Clone, Copy, Default)]
struct Node {
    cpu_ticks: u64,
    cpus: usize,
    memory_bytes: u64,
}

impl Node {
    fn read() -> ProcResult<Self> {
        let KernelStats { total, cpu_time, .. } = KernelStats::current()?;
        // The time of guests is a part of `user` and `nice`.
        let rest = [total.iowait, total.irq, total.softirq, total.steal].into_iter().flatten();
        let cpu_ticks = rest.chain([total.user, total.nice, total.system, total.idle]).sum();
        Ok(Self { cpu_ticks, cpus: cpu_time.len(), memory_bytes: Meminfo::current()?.mem_total })
    }
}

/// Reads a file of the container's cgroup.
type Group<'a> = dyn Fn(&str) -> Option<String> + 'a;

fn cpu(group: &Group<'_>, node: Node) -> CpuUsage {
    let (stat, ticks) = (table(group("cpu.stat")), table(group("cpuacct.stat")));
    let scaled = |table: &BTreeMap<String, u64>, name: &str, unit| {
        table.get(name).map(|value| value.saturating_mul(unit))
    };
    let time = |name, in_version_1: Option<u64>| in_version_1.or(scaled(&stat, name, 1000)).unwrap_or(0);
    CpuUsage {
        total_ns: time("usage_usec", number(group("cpuacct.usage"))),
        user_ns: time("user_usec", scaled(&ticks, "user", TICK_NS)),
        kernel_ns: time("system_usec", scaled(&ticks, "system", TICK_NS)),
        per_cpu_ns: numbers(&group("cpuacct.usage_percpu").unwrap_or_default()).collect(),
        periods: scaled(&stat, "nr_periods", 1).unwrap_or(0),
        throttled_periods: scaled(&stat, "nr_throttled", 1).unwrap_or(0),
        throttled_ns: time("throttled_usec", scaled(&stat, "throttled_time", 1)),
        node_ns: node.cpu_ticks.saturating_mul(TICK_NS),
        node_cpus: node.cpus,
    }
}

fn memory(group: &Group<'_>, node: Node) -> MemoryUsage {
    let either = |first, second| number(group(first)).or_else(|| number(group(second)));
    MemoryUsage {
        bytes: either("memory.usage_in_bytes", "memory.current").unwrap_or(0),
        peak_bytes: either("memory.max_usage_in_bytes", "memory.peak").unwrap_or(0),
        limit_bytes: either("memory.limit_in_bytes", "memory.max").unwrap_or(u64::MAX).min(node.memory_bytes),
        details: table(group("memory.stat")),
    }
}

/// Reads lines such as `8:0 Read 512` (version 1) or `8:0 rbytes=512 wbytes=0` (version 2).
pub(super) fn disks(text: &str) -> Vec<DiskUsage> {
    let mut disks = BTreeMap::new();
    for line in text.lines() {
        let words = Vec::from_iter(line.split([' ', ':', '=']));
        let [major, minor, counters @ ..] = &words[..] else { continue };
        let (Ok(major), Ok(minor)) = (major.parse(), minor.parse()) else { continue };
        let disk = disks.entry((major, minor)).or_insert(DiskUsage { major, minor, ..DiskUsage::default() });
        for counter in counters.windows(2) {
            match (counter[0], counter[1].parse()) {
                ("Read" | "rbytes", Ok(bytes)) => disk.read_bytes = bytes,
                ("Write" | "wbytes", Ok(bytes)) => disk.written_bytes = bytes,
                _ => {}
            }
        }
    }
    disks.into_values().collect()
}

fn interfaces(pid: u32) -> ProcResult<BTreeMap<String, Traffic>> {
    let traffic = |device: &DeviceStatus| Traffic {
        received: [device.recv_bytes, device.recv_packets, device.recv_errs, device.recv_drop],
        sent: [device.sent_bytes, device.sent_packets, device.sent_errs, device.sent_drop],
    };
    let devices =
        Process::new(pid.cast_signed())?.dev_status()?.into_values().filter(|device| device.name != "lo");
    Ok(devices.map(|device| (device.name.clone(), traffic(&device))).collect())
}

pub(super) fn number(text: Option<String>) -> Option<u64> {
    text?.trim().parse().ok()
}

pub(super) fn numbers(text: &str) -> impl Iterator<Item = u64> {
    text.split_whitespace().filter_map(|word| word.parse().ok())
}

fn table(text: Option<String>) -> BTreeMap<String, u64> {
    let row = |line: &str| {
        line.split_once(' ').and_then(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
    };
    text.unwrap_or_default().lines().filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(files: &'static [(&str, &str)]) -> impl Fn(&str) -> Option<String> {
        |name| files.iter().find(|(file, _)| *file == name).map(|(_, text)| (*text).to_owned())
    }

    #[test]
    fn both_versions_of_control_groups_give_the_same_usage() {
        let first = group(&[
            ("cpuacct.usage", "30000000\n"),
            ("cpuacct.stat", "user 2\nsystem 1\n"),
            ("cpu.stat", "nr_periods 5\nnr_throttled 1\nthrottled_time 7000\n"),
            ("memory.usage_in_bytes", "4096\n"),
            ("memory.limit_in_bytes", "9223372036854771712\n"),
        ]);
        let second = group(&[
            (
                "cpu.stat",
                "usage_usec 30000\nuser_usec 20000\nsystem_usec 10000\nnr_periods 5\nnr_throttled 1\nthrottled_usec 7\n",
            ),
            ("memory.current", "4096\n"),
            ("memory.max", "max\n"),
        ]);
        let node = Node { cpu_ticks: 8, cpus: 2, memory_bytes: 8192 };
        let used = cpu(&first, node);
        assert_eq!(used, cpu(&second, node));
        assert_eq!((used.total_ns, used.node_ns, used.node_cpus), (30_000_000, 80_000_000, 2));
        assert_eq!(memory(&first, node), memory(&second, node));
        assert_eq!(memory(&first, node).limit_bytes, 8192);
        let disk = [DiskUsage { major: 8, minor: 0, read_bytes: 512, written_bytes: 9 }];
        assert_eq!(disks("8:0 Read 512\n8:0 Write 9\n8:0 Total 521\nTotal 521\n"), disk);
        assert_eq!(disks("8:0 rbytes=512 wbytes=9 rios=1\n"), disk);
    }

    proptest::proptest! {
        #[test]
        fn no_text_makes_the_readers_panic(text in "([0-9]{1,20}|user|Read|[ :=\n]){0,40}") {
            let group = |_: &str| Some(text.clone());
            let _ = (cpu(&group, Node::default()), memory(&group, Node::default()), disks(&text));
        }
    }
}
