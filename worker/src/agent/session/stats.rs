//! Reports the resources that this node and its tasks use. See `docs/internals/metrics.md`.

mod routes;

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::time::{Duration, Instant, SystemTime};

use engine::Containers;
use engine::conditions::Conditions;
use engine::container::RunningTask;
use engine::network::Networks;
use engine::runtime::Counters;
use proto::stats::stats_client::StatsClient;
use proto::stats::{NodeReport, Resources, ServiceReport, Usage};
use tonic::Code;
use tonic::transport::Channel;

/// Until the manager sets it.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
/// Keeps a report within the size that managers accept.
const MAX_TASK_LOADS: usize = 1000;

struct Reading {
    time: Instant,
    wall_time: SystemTime,
    machine: Counters,
    tasks: Vec<(RunningTask, Counters)>,
}

/// A lost report is only a gap in a graph, so no failure ends the session.
pub(super) async fn report(
    containers: &Containers,
    networks: &Networks,
    conditions: &Conditions,
    channel: Channel,
) -> Infallible {
    let (mut client, mut interval, mut last) = (StatsClient::new(channel), DEFAULT_INTERVAL, None);
    let mut baseline = routes::Baseline::default();
    loop {
        let reading = Reading {
            time: Instant::now(),
            wall_time: SystemTime::now(),
            machine: Counters::of_machine(),
            tasks: containers.measure_tasks().await,
        };
        let report = last.as_ref().map(|last| rates(last, &reading)).unwrap_or_default();
        last = Some(reading);

        let traffic = networks.proxy().traffic().await;
        let (routes, routes_seconds) = baseline.advance(traffic, Instant::now()).unwrap_or_default();
        match client
            .report(NodeReport { disk: conditions.disk_space(), routes, routes_seconds, ..report })
            .await
        {
            Ok(answer) => {
                interval = answer.into_inner().interval.and_then(|it| it.try_into().ok()).unwrap_or(interval);
            }
            Err(status) if status.code() == Code::Unimplemented => return std::future::pending().await,
            Err(status) => tracing::debug!(%status, "cannot report the use of resources"),
        }
        tokio::time::sleep(interval).await;
    }
}

/// A task that has started in between counts from zero. Any other one needs both readings.
fn rates(before: &Reading, now: &Reading) -> NodeReport {
    let seconds = (now.time - before.time).as_secs_f32();
    let earlier: HashMap<_, _> = before.tasks.iter().map(|(task, counters)| (&task.id, *counters)).collect();
    let mut machine = usage(&before.machine, &now.machine, seconds);
    let mut services = BTreeMap::<_, ServiceReport>::new();
    for (position, (task, counters)) in now.tasks.iter().enumerate() {
        let at_start = (task.started_at > before.wall_time).then(Counters::default);
        let Some(earlier) = earlier.get(&task.id).copied().or(at_start) else { continue };
        let (used, service) =
            (usage(&earlier, counters, seconds), services.entry(&task.service_id).or_default());
        service.tasks += 1;
        if position < MAX_TASK_LOADS {
            let load = Resources { cpus: used.cpus, memory_bytes: used.memory_bytes };
            service.task_loads.insert(task.id.to_string(), load);
        }
        *service.usage.get_or_insert_default() += used;
        machine += Usage { cpus: 0.0, memory_bytes: 0.0, ..used };
    }
    // The sum of a single task is its load already.
    services.values_mut().filter(|report| report.tasks == 1).for_each(|report| report.task_loads.clear());

    let services =
        services.into_iter().map(|(id, report)| ServiceReport { service_id: id.clone(), ..report });

    NodeReport { machine: Some(machine), services: services.collect(), ..NodeReport::default() }
}

fn usage(before: &Counters, now: &Counters, seconds: f32) -> Usage {
    let rate = |counter: fn(&Counters) -> u64| counter(now).saturating_sub(counter(before)) as f32 / seconds;
    Usage {
        cpus: rate(|it| it.cpu_ns) / 1e9,
        memory_bytes: now.memory_bytes as f32,
        received_bytes: rate(|it| it.received_bytes),
        sent_bytes: rate(|it| it.sent_bytes),
        connections: rate(|it| it.connections),
        // The managers add up the requests from all entry nodes.
        requests: 0.0,
    }
}
