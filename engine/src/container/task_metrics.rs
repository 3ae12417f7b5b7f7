//! Reports the resources that this node's running tasks use.

use std::collections::BTreeMap;

use metrics::Scrape;

use super::Container;
use crate::runtime::Usage;

const LABELS: [&str; 2] = ["service", "slot"];

pub(super) fn collect(scrape: &Scrape, mut tasks: Vec<(Container, Usage)>) {
    // A start-first update has two tasks in a slot. Their sum would fall when the old one ends, so only the new one counts.
    tasks.sort_by_key(|(task, _)| task.created);
    let slots = BTreeMap::from_iter(
        tasks.iter().filter_map(|(task, usage)| Some((labels(&task.name)?, (task, usage)))),
    );
    let counter = |name, help, value: fn(&Usage) -> f64| {
        let counter = scrape.counter(name, help, LABELS);
        slots.iter().for_each(|(labels, (_, usage))| counter.add(*labels, value(usage)));
    };
    let gauge = |name, help, value: fn(&Container, &Usage) -> f64| {
        let gauge = scrape.gauge(name, help, LABELS);
        slots.iter().for_each(|(labels, (task, usage))| gauge.add(*labels, value(task, usage)));
    };
    counter("swarm_task_cpu_seconds_total", "CPU time used.", |usage| usage.cpu.total_ns as f64 / 1e9);
    counter("swarm_task_cpu_throttled_seconds_total", "Time held back by the CPU limit.", |usage| {
        usage.cpu.throttled_ns as f64 / 1e9
    });
    counter("swarm_task_network_receive_bytes_total", "Bytes received on all networks.", |usage| {
        usage.interfaces.values().map(|traffic| traffic.received[0] as f64).sum()
    });
    counter("swarm_task_network_transmit_bytes_total", "Bytes sent on all networks.", |usage| {
        usage.interfaces.values().map(|traffic| traffic.sent[0] as f64).sum()
    });
    counter("swarm_task_disk_read_bytes_total", "Bytes read from block devices.", |usage| {
        usage.disks.iter().map(|disk| disk.read_bytes as f64).sum()
    });
    counter("swarm_task_disk_written_bytes_total", "Bytes written to block devices.", |usage| {
        usage.disks.iter().map(|disk| disk.written_bytes as f64).sum()
    });
    gauge("swarm_task_memory_bytes", "Memory used, without the inactive page cache.", |_, usage| {
        usage.memory.working_set_bytes() as f64
    });
    gauge("swarm_task_memory_limit_bytes", "The memory limit, or else the node's memory.", |_, usage| {
        usage.memory.limit_bytes as f64
    });
    gauge("swarm_task_start_time_seconds", "When the task's container was created.", |task, _| {
        metrics::timestamp(task.created)
    });
}

/// A task is named `<service>.<slot>.<id>`. A global service has the node's id in place of the slot.
fn labels(name: &str) -> Option<[&str; 2]> {
    let (service, slot) = name.rsplit_once('.')?.0.rsplit_once('.')?;
    Some([service, if slot.parse::<u64>().is_ok() { slot } else { "0" }])
}
