//! Reports the resources that a container uses. Clients compute the load from two samples, so each has the CPU times of the one
//! before.

use std::time::Duration;

use async_stream::stream;
use engine::Engine;
use engine::container::Container;
use engine::exec::Target;
use engine::runtime::{CpuUsage, DiskUsage, Traffic, Usage};
use serde_json::{Map, Value, json};

use super::target;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const PERIOD: Duration = Duration::from_secs(1);
/// The zero time of Go, for a sample that does not exist.
const NEVER: &str = "0001-01-01T00:00:00Z";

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
            yield format!("{}\n", sample(&target, now.as_ref(), before.as_ref())).into();
            tokio::time::sleep(PERIOD).await;
            // The stream ends when the container is removed.
            let Ok(next) = processes.usage(&target.id).await else { break };
            (before, now) = (now, next);
        }
    };
    Ok(response::stream("application/json", samples))
}

/// A container that does not run has an empty sample.
fn sample(target: &Target, now: Option<&Usage>, before: Option<&Usage>) -> Value {
    let time =
        |usage: Option<&Usage>| usage.map_or(NEVER.to_owned(), |usage| docker_json::timestamp(usage.time));
    let cpu_of =
        |usage: Option<&Usage>| usage.map_or_else(|| cpu(&CpuUsage::default()), |usage| cpu(&usage.cpu));
    let mut sample = json!({
        "id": target.id,
        "name": format!("/{}", target.name.trim_start_matches('/')),
        "read": time(now),
        "preread": time(before),
        "cpu_stats": cpu_of(now),
        "precpu_stats": cpu_of(before),
        "memory_stats": {},
        "pids_stats": {},
        "blkio_stats": {"io_service_bytes_recursive": now.map(|now| Vec::from_iter(now.disks.iter().flat_map(disk)))},
        "num_procs": 0,
        "storage_stats": {},
    });
    if let Some(Usage { memory, pids, pids_limit, interfaces, .. }) = now {
        sample["memory_stats"] = json!({"usage": memory.bytes, "max_usage": memory.peak_bytes, "limit": memory.limit_bytes, "stats": memory.details});
        sample["pids_stats"]["current"] = json!(pids);
        if let Some(limit) = pids_limit {
            sample["pids_stats"]["limit"] = json!(limit);
        }
        for (name, counters) in interfaces {
            sample["networks"][name] = traffic(counters).into();
        }
    }
    sample
}

fn cpu(cpu: &CpuUsage) -> Value {
    json!({
        "cpu_usage": {
            "total_usage": cpu.total_ns,
            "percpu_usage": cpu.per_cpu_ns,
            "usage_in_kernelmode": cpu.kernel_ns,
            "usage_in_usermode": cpu.user_ns,
        },
        "system_cpu_usage": cpu.node_ns,
        "online_cpus": cpu.node_cpus,
        "throttling_data": {"periods": cpu.periods, "throttled_periods": cpu.throttled_periods, "throttled_time": cpu.throttled_ns},
    })
}

fn disk(disk: &DiskUsage) -> [Value; 2] {
    [("read", disk.read_bytes), ("write", disk.written_bytes)]
        .map(|(op, bytes)| json!({"major": disk.major, "minor": disk.minor, "op": op, "value": bytes}))
}

fn traffic(traffic: &Traffic) -> Map<String, Value> {
    let named = |(direction, counters): (&'static str, [u64; 4])| {
        let names = ["bytes", "packets", "errors", "dropped"].into_iter();
        names.zip(counters).map(move |(name, count)| (format!("{direction}_{name}"), count.into()))
    };
    [("rx", traffic.received), ("tx", traffic.sent)].into_iter().flat_map(named).collect()
}
