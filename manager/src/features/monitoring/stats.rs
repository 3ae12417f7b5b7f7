//! Keeps the resources that nodes and services use, in memory. See `docs/internals/metrics.md`.
//!
//! Invariant: a node's report counts only for itself, its own tasks, and the routes that it serves.

mod responses;
mod routes;
mod series;
mod service;
mod task_loads;
mod traffic;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{NodeId, ServiceId, Task, TaskState};
use proto::stats::history::Point;
use proto::stats::{DiskSpace, NodeReport, Resources, Usage};
use raft_store::{Store, Tables};

pub use self::responses::{LastError, Responses, RouteResponses};
pub use self::series::{RECENT, Sample, Series};
pub use self::service::Receiver;
use self::task_loads::TaskLoads;
pub use self::traffic::RouteKey;
use self::traffic::{Rates, TrafficHistory};
use crate::rules::heartbeat;
use crate::rules::tasks::count;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(120);
/// Reports that only feed graphs are spread out to about ten a second, since each costs as much as three heartbeats.
const REPORT_INTERVAL_PER_NODE: Duration = Duration::from_millis(100);
const MAX_REPORT_INTERVAL: Duration = Duration::from_secs(300);
/// Larger figures could make sums infinite.
const MAX_FIGURE: f32 = 1e15;

/// The time between two samples.
pub fn interval(tables: &Tables) -> Duration {
    heartbeat::period(tables).saturating_mul(2).clamp(MIN_INTERVAL, MAX_INTERVAL)
}

/// The time until a node's next report. The autoscaler needs a new one for each sample.
fn report_interval<'a>(tables: &Tables, mut services: impl Iterator<Item = &'a ServiceId>) -> Duration {
    if services.any(|id| tables.service(id).is_some_and(|service| service.spec.autoscale.is_some())) {
        return interval(tables);
    }
    (REPORT_INTERVAL_PER_NODE * tables.nodes().len() as u32).clamp(interval(tables), MAX_REPORT_INTERVAL)
}

/// Returns whether the next report or sample after `time` is not overdue yet.
pub fn is_fresh(time: SystemTime, now: SystemTime, interval: Duration) -> bool {
    time + 2 * interval >= now
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// The sum of all nodes.
    Swarm,
    Node(NodeId),
    Service(ServiceId),
}

#[derive(Default)]
pub struct Stats {
    reports: Mutex<HashMap<NodeId, Arc<Report>>>,
    history: Mutex<HashMap<Subject, Series>>,
    pub routes: RouteResponses,
    pub traffic: TrafficHistory,
}

struct Report {
    received_at: SystemTime,
    interval: Duration,
    machine: Usage,
    disk: Option<DiskSpace>,
    /// Each with the number of tasks in its sum.
    services: Box<[(ServiceId, u32, Usage)]>,
    /// `None` if the node does not know the traffic of its routes.
    routes: Option<Vec<(RouteKey, Rates)>>,
    task_loads: TaskLoads,
}

impl Stats {
    /// The samples of the last 15 minutes, the oldest first.
    pub fn recent(&self, subject: &Subject) -> Vec<Sample> {
        self.history.lock().get(subject).map(|series| series.recent().copied().collect()).unwrap_or_default()
    }

    /// `None` if nothing was reported lately.
    pub fn current(&self, subject: &Subject, tables: &Tables, now: SystemTime) -> Option<Usage> {
        let last = *self.history.lock().get(subject)?.recent().next_back()?;
        is_fresh(last.time(), now, interval(tables)).then_some(last.usage)
    }

    /// `None` if nothing was reported lately.
    pub fn disk(&self, node: &NodeId) -> Option<DiskSpace> {
        self.reports.lock().get(node)?.disk
    }

    /// `None` unless the task runs, and its node has reported it lately.
    pub fn task_load(&self, task: &Task, now: SystemTime) -> Option<Resources> {
        let report = self.reports.lock().get(task.node.as_ref()?).cloned()?;
        let was_running =
            task.status.state == TaskState::Running && task.status.since() <= report.received_at;
        if !was_running || !is_fresh(report.received_at, now, report.interval) {
            return None;
        }

        report.task_loads.get(&task.id).or_else(|| {
            let (_, tasks, sum) = report.services.iter().find(|(id, ..)| *id == task.service)?;
            (*tasks == 1).then_some(Resources { cpus: sum.cpus, memory_bytes: sum.memory_bytes })
        })
    }

    pub fn points(&self, subject: &Subject, period: Duration, now: SystemTime) -> Vec<Point> {
        self.history.lock().get(subject).map(|series| series.points(period, now)).unwrap_or_default()
    }

    /// Takes a sample in each interval.
    pub async fn run(self: Arc<Self>, store: Store) {
        loop {
            let pause = interval(&store.view());
            tokio::time::sleep(pause).await;
            let (stats, view, now) = (Arc::clone(&self), store.view(), store.clock().now());
            // A large swarm has a million figures. A panic is in the log, and the next sample may succeed.
            let _ = tokio::task::spawn_blocking(move || stats.sample(&view, now)).await;
        }
    }

    /// Returns the time until the next report is due.
    pub(super) fn record(&self, tables: &Tables, report: &NodeReport, now: SystemTime) -> Duration {
        let node = NodeId::from(report.node_id.as_str());
        let routes = routes::record(&self.routes, tables, report, now);

        let plausible = |usage: Option<Usage>| {
            let usage = Usage { requests: 0.0, ..usage.unwrap_or_default() };
            usage.map(|it| if it > 0.0 { it.min(MAX_FIGURE) } else { 0.0 })
        };
        let mut services = Vec::from_iter(report.services.iter().filter_map(|reported| {
            let id = ServiceId::from(reported.service_id.as_str());
            let tasks =
                tables.tasks().load().of_service_on(&id, &node).live.min(reported.tasks.into()) as u32;
            (tasks > 0).then(|| (id, tasks, plausible(reported.usage)))
        }));
        services.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        services.dedup_by(|a, b| a.0 == b.0);

        let routed = routes.iter().flatten().map(|(route, _)| &route.service);
        let interval = report_interval(tables, services.iter().map(|(id, ..)| id).chain(routed));
        let report = Report {
            received_at: now,
            interval,
            machine: plausible(report.machine),
            disk: report.disk.filter(|disk| disk.total_bytes > 0 && disk.free_bytes <= disk.total_bytes),
            services: services.into(),
            routes,
            task_loads: TaskLoads::new(tables, &node, &report.services),
        };
        self.reports.lock().insert(node, Arc::new(report));
        interval
    }

    fn sample(&self, tables: &Tables, now: SystemTime) {
        self.routes.expire(now);

        let reports = self.fresh_reports(now);
        let mut samples = HashMap::new();
        let mut add = |subject, tasks, usage| {
            samples.entry(subject).or_insert_with(|| Sample::empty(now)).add(tasks, usage);
        };
        for (node, report) in &reports {
            let tasks = report.services.iter().map(|(_, tasks, _)| tasks).sum();
            add(Subject::Node(node.clone()), tasks, report.machine);
            add(Subject::Swarm, tasks, report.machine);
            report
                .services
                .iter()
                .for_each(|(id, tasks, usage)| add(Subject::Service(id.clone()), *tasks, *usage));
        }
        routes::sample(&self.traffic, tables, &reports, &mut samples, now);

        let mut history = self.history.lock();
        for (subject, mut sample) in samples {
            if let Subject::Service(id) = &subject
                && let Some(service) = tables.service(id)
            {
                sample.is_complete &= u64::from(sample.tasks) >= count::running_tasks(tables, service);
            }
            history.entry(subject).or_default().push(sample);
        }
        history.retain(|subject, _| match subject {
            Subject::Swarm => true,
            Subject::Node(id) => tables.node(id).is_some(),
            Subject::Service(id) => tables.service(id).is_some(),
        });
    }

    fn fresh_reports(&self, now: SystemTime) -> HashMap<NodeId, Arc<Report>> {
        let mut reports = self.reports.lock();
        reports.retain(|_, report| is_fresh(report.received_at, now, report.interval));
        reports.clone()
    }
}

#[cfg(test)]
mod tests {
    use proto::model::{Autoscale, ScaleTarget};
    use proto::stats::ServiceReport;

    use super::*;
    use crate::fixtures::{in_state, node, node_id, put, service, store, task};

    #[tokio::test]
    async fn a_node_speaks_only_for_its_own_tasks_and_only_for_a_while() {
        let (store, web, stats) = (store().await, service(1, &[]), Stats::default());
        put(&store, (1..=3).map(node)).await;
        put(&store, [web.clone()]).await;
        put(&store, [1, 2].map(|number| in_state(task(number, &web, number, &[]), TaskState::Running))).await;
        let (view, start) = (store.view(), store.clock().now());
        let sample = |intervals: u32, nodes: &[u8]| {
            let now = start + intervals * interval(&view);
            let usage =
                Some(Usage { cpus: 1.0, memory_bytes: f32::NAN, connections: -1.0, ..Usage::default() });
            let services = vec![
                ServiceReport {
                    service_id: web.id.to_string(),
                    tasks: 9,
                    usage,
                    ..ServiceReport::default()
                };
                2
            ];
            for number in nodes {
                stats.record(
                    &view,
                    &NodeReport {
                        node_id: node_id(*number).into(),
                        machine: usage,
                        services: services.clone(),
                        ..NodeReport::default()
                    },
                    now,
                );
            }
            stats.sample(&view, now);
            stats.recent(&Subject::Service(web.id.clone())).pop().unwrap()
        };
        let all = sample(0, &[1, 2, 3]);
        assert_eq!(
            (all.tasks, all.is_complete, all.usage),
            (2, true, Usage { cpus: 2.0, ..Usage::default() })
        );
        assert!(sample(1, &[1]).is_complete);
        assert!(!sample(3, &[1, 3]).is_complete);
    }

    #[tokio::test]
    async fn a_task_has_the_load_that_its_own_node_reports() {
        let store = store().await;
        let web = service(1, &[]);
        let tasks = [(1, 1), (2, 1), (3, 2)]
            .map(|(number, node)| in_state(task(number, &web, node, &[]), TaskState::Running));
        put(&store, (1..=2).map(node)).await;
        put(&store, [web.clone()]).await;
        put(&store, tasks.clone()).await;

        let stats = Stats::default();
        let now = store.clock().now();
        let report = |node, count, loads: &[f32]| {
            let loads = loads.iter().map(|cpus| Resources { cpus: *cpus, memory_bytes: 1.0 });
            let services = vec![ServiceReport {
                service_id: web.id.to_string(),
                tasks: count,
                usage: Some(Usage { cpus: 3.0, ..Usage::default() }),
                task_loads: tasks.iter().map(|task| task.id.to_string()).zip(loads).collect(),
            }];
            let report = NodeReport { node_id: node_id(node).into(), services, ..NodeReport::default() };
            stats.record(&store.view(), &report, now);
        };
        let cpus = |now| tasks.each_ref().map(|task| Some(stats.task_load(task, now)?.cpus));

        report(1, 2, &[1.0, 2.0, 9.0]);
        assert_eq!(cpus(now), [Some(1.0), Some(2.0), None]);
        report(2, 1, &[]);
        assert_eq!(cpus(now), [Some(1.0), Some(2.0), Some(3.0)]);
        assert_eq!(cpus(now + MAX_REPORT_INTERVAL), [None; 3]);
    }

    #[tokio::test]
    async fn in_a_large_swarm_only_nodes_with_autoscaled_tasks_report_for_each_sample() {
        let (store, fixed, mut scaled) = (store().await, service(1, &[]), service(2, &[]));
        Arc::make_mut(&mut scaled.spec).autoscale = Some(Box::new(Autoscale {
            replicas: "1..9".parse().unwrap(),
            targets: ScaleTarget::parse_list("cpu=70%").unwrap(),
            down_delay: Autoscale::DEFAULT_DOWN_DELAY,
        }));
        put(&store, (1..=200).map(node)).await;
        let ids = [fixed.id.clone(), scaled.id.clone()];
        put(&store, [fixed, scaled]).await;
        assert_eq!(report_interval(&store.view(), ids[..1].iter()), Duration::from_secs(20));
        assert_eq!(report_interval(&store.view(), ids.iter()), Duration::from_secs(10));
    }
}
