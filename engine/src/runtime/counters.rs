//! Reads the few figures of a container that are sampled all the time. [`Usage`](super::Usage) has all, and costs several
//! times as much.

use std::fs;

use procfs::{Current as _, CurrentSI as _, KernelStats, Meminfo};

use super::cgroup::Cgroups;
use super::usage::{self, TICK_NS, number, numbers};

/// A figure that the kernel lacks is zero. So is the traffic in the node's own network namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    pub cpu_ns: u64,
    /// Without the page cache that the kernel would reclaim first.
    pub memory_bytes: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Accepted TCP connections.
    pub connections: u64,
}

/// The figures that only Prometheus gets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Details {
    pub throttled_ns: u64,
    pub memory_limit_bytes: Option<u64>,
    pub read_bytes: u64,
    pub written_bytes: u64,
}

impl Counters {
    /// The CPU time and memory of the whole machine.
    pub fn of_machine() -> Self {
        let busy_ticks = KernelStats::current().map(|KernelStats { total, .. }| {
            total.user + total.nice + total.system + total.irq.unwrap_or(0) + total.softirq.unwrap_or(0)
        });
        let used =
            Meminfo::current().map(|it| it.mem_total.saturating_sub(it.mem_available.unwrap_or(it.mem_free)));
        Self { cpu_ns: busy_ticks.unwrap_or(0) * TICK_NS, memory_bytes: used.unwrap_or(0), ..Self::default() }
    }
}

pub(super) fn read(cgroups: &Cgroups, id: &str, pid: u32) -> Counters {
    let has_own_network = usage::has_own_network(pid);
    parse(&|file| cgroups.read(id, file), &|file| {
        has_own_network.then(|| fs::read_to_string(format!("/proc/{pid}/net/{file}")).ok())?
    })
}

pub(super) fn read_details(cgroups: &Cgroups, id: &str) -> Details {
    let group = |file| cgroups.read(id, file);
    let cpu = group("cpu.stat").unwrap_or_default();
    let disks = group("io.stat").or_else(|| group("blkio.throttle.io_service_bytes_recursive"));
    let disks = usage::disks(&disks.unwrap_or_default());
    Details {
        throttled_ns: value(&cpu, "throttled_time")
            .or_else(|| Some(value(&cpu, "throttled_usec")? * 1000))
            .unwrap_or(0),
        memory_limit_bytes: number(group("memory.limit_in_bytes").or_else(|| group("memory.max"))),
        read_bytes: disks.iter().map(|disk| disk.read_bytes).sum(),
        written_bytes: disks.iter().map(|disk| disk.written_bytes).sum(),
    }
}

type ReadFile<'a> = dyn Fn(&str) -> Option<String> + 'a;

fn parse(group: &ReadFile<'_>, net: &ReadFile<'_>) -> Counters {
    let cpu_ns =
        number(group("cpuacct.usage")).or_else(|| Some(value(&group("cpu.stat")?, "usage_usec")? * 1000));
    let memory = number(group("memory.usage_in_bytes").or_else(|| group("memory.current")));
    let inactive = group("memory.stat")
        .and_then(|it| value(&it, "total_inactive_file").or_else(|| value(&it, "inactive_file")));
    let devices = net("dev").unwrap_or_default();
    let traffic = |column| {
        let devices =
            devices.lines().filter_map(|line| line.split_once(':')).filter(|(name, _)| name.trim() != "lo");
        devices.filter_map(|(_, counters)| numbers(counters).nth(column)).sum()
    };
    Counters {
        cpu_ns: cpu_ns.unwrap_or(0),
        memory_bytes: memory.unwrap_or(0).saturating_sub(inactive.unwrap_or(0)),
        received_bytes: traffic(0),
        sent_bytes: traffic(8),
        connections: net("snmp").as_deref().and_then(passive_opens).unwrap_or(0),
    }
}

fn value(table: &str, name: &str) -> Option<u64> {
    table.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// One line has the names, and the next one the values, for IPv4 and IPv6 together.
fn passive_opens(snmp: &str) -> Option<u64> {
    let mut tcp = snmp.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    tcp.next()?.zip(tcp.next()?).find(|(name, _)| *name == "PassiveOpens")?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_give_the_same_figures() {
        let files = |files: &'static [(&str, &str)]| {
            move |name: &str| Some(files.iter().find(|it| it.0 == name)?.1.to_owned())
        };
        let net = files(&[
            (
                "dev",
                "Inter-| Receive\n lo: 9 1 0 0 0 0 0 0 9 1\n eth0: 30 1 0 0 0 0 0 0 40 1\n eth1: 3 1 0 0 0 0 0 0 4 1\n",
            ),
            ("snmp", "Tcp: MaxConn ActiveOpens PassiveOpens\nTcp: -1 2 7\nUdp: InDatagrams\nUdp: 1\n"),
        ]);
        let first = files(&[
            ("cpuacct.usage", "5000\n"),
            ("memory.usage_in_bytes", "100\n"),
            ("memory.stat", "inactive_file 1\ntotal_inactive_file 20\n"),
        ]);
        let second = files(&[
            ("cpu.stat", "usage_usec 5\n"),
            ("memory.current", "100\n"),
            ("memory.stat", "inactive_file 20\n"),
        ]);
        let expected =
            Counters { cpu_ns: 5000, memory_bytes: 80, received_bytes: 33, sent_bytes: 44, connections: 7 };
        assert_eq!([parse(&first, &net), parse(&second, &net)], [expected; 2]);
    }
}
