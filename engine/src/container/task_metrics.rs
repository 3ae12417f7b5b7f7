//! Reports the resources that this node's running tasks use.

use std::collections::BTreeMap;

use metrics::Scrape;
use procfs::{Current as _, Meminfo};

use super::RunningTask;
use crate::runtime::counters::{Counters, Details};

const LABELS: [&str; 2] = ["service", "slot"];

struct Figures<'a> {
    task: &'a RunningTask,
    counters: &'a Counters,
    details: Details,
}

pub(super) fn collect(
    scrape: &Scrape,
    mut tasks: Vec<(RunningTask, Counters)>,
    details: impl Fn(&str) -> Details,
) {
    // A start-first update has two tasks in a slot. Their sum would fall when the old one ends, so only the new one counts.
    tasks.sort_by_key(|(task, _)| task.started_at);
    let slots = BTreeMap::from_iter(tasks.iter().filter_map(|(task, counters)| {
        Some((labels(&task.name)?, Figures { task, counters, details: details(&task.id) }))
    }));
    let counter = |name, help, value: fn(&Figures<'_>) -> f64| {
        let counter = scrape.counter(name, help, LABELS);
        slots.iter().for_each(|(labels, figures)| counter.add(*labels, value(figures)));
    };
    let gauge = |name, help, value: &dyn Fn(&Figures<'_>) -> f64| {
        let gauge = scrape.gauge(name, help, LABELS);
        slots.iter().for_each(|(labels, figures)| gauge.add(*labels, value(figures)));
    };
    counter("swarm_task_cpu_seconds_total", "CPU time used.", |it| it.counters.cpu_ns as f64 / 1e9);
    counter("swarm_task_cpu_throttled_seconds_total", "Time held back by the CPU limit.", |it| {
        it.details.throttled_ns as f64 / 1e9
    });
    counter("swarm_task_network_receive_bytes_total", "Bytes received on all networks.", |it| {
        it.counters.received_bytes as f64
    });
    counter("swarm_task_network_transmit_bytes_total", "Bytes sent on all networks.", |it| {
        it.counters.sent_bytes as f64
    });
    counter("swarm_task_connections_total", "TCP connections accepted.", |it| it.counters.connections as f64);
    counter("swarm_task_disk_read_bytes_total", "Bytes read from block devices.", |it| {
        it.details.read_bytes as f64
    });
    counter("swarm_task_disk_written_bytes_total", "Bytes written to block devices.", |it| {
        it.details.written_bytes as f64
    });
    gauge("swarm_task_memory_bytes", "Memory used, without the inactive page cache.", &|it| {
        it.counters.memory_bytes as f64
    });
    let node_bytes = Meminfo::current().map_or(0, |memory| memory.mem_total);
    gauge("swarm_task_memory_limit_bytes", "The memory limit, or else the node's memory.", &|it| {
        it.details.memory_limit_bytes.map_or(node_bytes, |limit| limit.min(node_bytes)) as f64
    });
    gauge("swarm_task_start_time_seconds", "When the task was started.", &|it| {
        metrics::timestamp(it.task.started_at)
    });
}

/// A task is named `<service>.<slot>.<id>`. A global service has the node's id in place of the slot.
fn labels(name: &str) -> Option<[&str; 2]> {
    let (service, slot) = name.rsplit_once('.')?.0.rsplit_once('.')?;
    Some([service, if slot.parse::<u64>().is_ok() { slot } else { "0" }])
}
