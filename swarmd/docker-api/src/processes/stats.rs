//! Reports the resources that a container uses. Clients compute the load from two samples, so each has the CPU times of the one
//! before.

use std::time::Duration;

use async_stream::stream;
use docker_json::NEVER;
use docker_json::answer::process as json;
use engine::Engine;
use engine::container::Container;
use engine::exec::Target;
use engine::runtime::{CpuUsage, DiskUsage, Traffic, Usage};

use super::target;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const PERIOD: Duration = Duration::from_secs(1);

pub async fn stats(engine: &Engine, container: &Container, request: Request) -> Answer {
    let (processes, target) = (&engine.exec, target(container));
    let is_stream = request.parameter("stream").is_empty() || request.flag("stream");
    if is_stream && request.flag("one-shot") {
        return Err(Error::invalid("cannot have stream=true and one-shot=true"));
    }
    let (mut before, mut now) = (None, processes.usage(&target.id).await?);
    if !is_stream {
        if now.is_some() && !request.flag("one-shot") {
            tokio::time::sleep(PERIOD).await;
            (before, now) = (now, processes.usage(&target.id).await?);
        }
        return Ok(response::json(&sample(&target, now.as_ref(), before.as_ref())));
    }
    let processes = processes.clone();
    let samples = stream! {
        loop {
            yield response::line(&sample(&target, now.as_ref(), before.as_ref()), "\n");
            tokio::time::sleep(PERIOD).await;
            // The stream ends when the container is removed.
            let Ok(next) = processes.usage(&target.id).await else { break };
            (before, now) = (now, next);
        }
    };
    Ok(response::stream("application/json", samples))
}

/// A container that does not run has an empty sample.
fn sample(target: &Target, now: Option<&Usage>, before: Option<&Usage>) -> json::Stats {
    let time =
        |usage: Option<&Usage>| usage.map_or(NEVER.to_owned(), |usage| docker_json::timestamp(usage.time));
    let cpu_of = |usage: Option<&Usage>| usage.map(|usage| cpu(&usage.cpu)).unwrap_or_default();
    let mut sample = json::Stats {
        id: target.id.clone(),
        name: format!("/{}", target.name.trim_start_matches('/')),
        read: time(now),
        preread: time(before),
        cpu_stats: cpu_of(now),
        precpu_stats: cpu_of(before),
        ..json::Stats::default()
    };
    if let Some(Usage { memory, pids, pids_limit, interfaces, disks, .. }) = now {
        sample.memory_stats = json::MemoryStats {
            usage: Some(memory.bytes),
            max_usage: Some(memory.peak_bytes),
            limit: Some(memory.limit_bytes),
            stats: Some(memory.details.clone()),
        };
        sample.pids_stats = json::PidsStats { current: Some(*pids), limit: *pids_limit };
        sample.blkio_stats.io_service_bytes_recursive = Some(disks.iter().flat_map(disk).collect());
        sample.networks =
            interfaces.iter().map(|(name, counters)| (name.clone(), traffic(counters))).collect();
    }
    sample
}

fn cpu(cpu: &CpuUsage) -> json::CpuStats {
    json::CpuStats {
        cpu_usage: json::CpuUsage {
            total_usage: cpu.total_ns,
            percpu_usage: cpu.per_cpu_ns.clone(),
            usage_in_kernelmode: cpu.kernel_ns,
            usage_in_usermode: cpu.user_ns,
        },
        system_cpu_usage: cpu.node_ns,
        online_cpus: cpu.node_cpus,
        throttling_data: json::Throttling {
            periods: cpu.periods,
            throttled_periods: cpu.throttled_periods,
            throttled_time: cpu.throttled_ns,
        },
    }
}

fn disk(disk: &DiskUsage) -> [json::Transfer; 2] {
    [("read", disk.read_bytes), ("write", disk.written_bytes)].map(|(op, value)| json::Transfer {
        major: disk.major,
        minor: disk.minor,
        op: op.into(),
        value,
    })
}

fn traffic(traffic: &Traffic) -> json::Traffic {
    let [rx_bytes, rx_packets, rx_errors, rx_dropped] = traffic.received;
    let [tx_bytes, tx_packets, tx_errors, tx_dropped] = traffic.sent;
    json::Traffic { rx_bytes, rx_packets, rx_errors, rx_dropped, tx_bytes, tx_packets, tx_errors, tx_dropped }
}
