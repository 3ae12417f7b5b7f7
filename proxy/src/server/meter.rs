//! Counts the traffic of each route.
//!
//! Invariant: counting a response takes no lock and allocates nothing, unless it is a server error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use proto::latency;
use proto::model::Route;
use proto::route::{RouteCounters, ServiceTraffic};
use tokio::time::Instant;

use super::error::Cause;

const STATUS_CLASSES: usize = 5;

/// Anybody can request a broken route, and must not keep the disk busy that way.
const MAX_LOGGED_ERRORS_PER_SECOND: u32 = 200;

/// The meters of one service.
#[derive(Default)]
pub struct Meters(Mutex<Routes>);

#[derive(Default)]
struct Routes {
    by_location: BTreeMap<String, Arc<Meter>>,
    /// The totals of the routes that are gone. Without them, the service's counters would fall.
    removed: ServiceTraffic,
}

#[derive(Default)]
pub struct Meter {
    pub service_id: String,
    pub location: String,
    responses: [AtomicU64; STATUS_CLASSES],
    forwarded: AtomicU64,
    latency_us: AtomicU64,
    latencies: [AtomicU64; latency::BUCKETS],
    errors: Mutex<Errors>,
}

#[derive(Default)]
struct Errors {
    count: u64,
    last: Option<Failure>,
    /// The lines that the access log still takes until `refill_at`.
    lines_left: u32,
    refill_at: Option<Instant>,
}

/// The reason for a server error.
#[derive(Clone)]
pub struct Failure {
    pub cause: Cause,
    pub task: Option<String>,
}

impl Failure {
    pub fn new(cause: Cause, task: Option<&str>) -> Self {
        Self { cause, task: task.map(String::from) }
    }
}

impl Meters {
    /// A route keeps its meter when its options change.
    pub fn of(&self, service_id: &str, route: &Route) -> Arc<Meter> {
        let new = |location: &String| {
            Arc::new(Meter { service_id: service_id.into(), location: location.clone(), ..Meter::default() })
        };
        self.0.lock().by_location.entry(route.location()).or_insert_with_key(new).clone()
    }

    /// Also drops the meters that no route uses any more.
    pub fn read(&self) -> ServiceTraffic {
        let Routes { by_location, removed } = &mut *self.0.lock();
        for (_, unused) in by_location.extract_if(.., |_, meter| Arc::strong_count(meter) == 1) {
            add(removed, &unused.read());
        }

        let mut traffic = removed.clone();
        for route in by_location.values().map(|meter| meter.read()) {
            add(&mut traffic, &route);
            traffic.routes.push(route);
        }
        traffic
    }
}

fn add(totals: &mut ServiceTraffic, route: &RouteCounters) {
    totals.responses.resize(STATUS_CLASSES, 0);
    totals.responses.iter_mut().zip(&route.responses).for_each(|(total, count)| *total += count);
    totals.latency_us += route.latency_us;
}

impl Meter {
    pub fn count_forwarded(&self) {
        self.forwarded.fetch_add(1, Relaxed);
    }

    pub fn count_response(&self, status: u16, latency: Duration) {
        let class = usize::from(status / 100).min(STATUS_CLASSES);
        self.responses[class - 1].fetch_add(1, Relaxed);

        let latency_us = latency.as_micros() as u64;
        self.latency_us.fetch_add(latency_us, Relaxed);
        self.latencies[latency::bucket(latency_us)].fetch_add(1, Relaxed);
    }

    pub fn count_error(&self, failure: Failure) {
        let mut errors = self.errors.lock();
        errors.count += 1;
        errors.last = Some(failure);
    }

    /// Returns whether one more error may be logged, for a route without the option `log`.
    pub fn claim_line(&self) -> bool {
        let now = Instant::now();
        let mut errors = self.errors.lock();
        if errors.refill_at <= Some(now) {
            errors.refill_at = Some(now + Duration::from_secs(1));
            errors.lines_left = MAX_LOGGED_ERRORS_PER_SECOND;
        }

        let is_granted = errors.lines_left > 0;
        errors.lines_left -= u32::from(is_granted);
        is_granted
    }

    fn read(&self) -> RouteCounters {
        let load = |counters: &[AtomicU64]| Vec::from_iter(counters.iter().map(|count| count.load(Relaxed)));
        let errors = self.errors.lock();
        let last = errors.last.as_ref();

        RouteCounters {
            location: self.location.clone(),
            responses: load(&self.responses),
            errors: errors.count,
            forwarded: self.forwarded.load(Relaxed),
            latencies: load(&self.latencies),
            latency_us: self.latency_us.load(Relaxed),
            last_cause: last.map_or("", |failure| failure.cause.label()).into(),
            last_failed_task: last.and_then(|failure| failure.task.clone()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_totals_of_a_service_outlive_its_routes() {
        let meters = Meters::default();
        let [kept, removed] = ["web:80", "web/api:80"].map(|route| meters.of("id", &route.parse().unwrap()));
        kept.count_response(200, Duration::from_millis(1));
        removed.count_response(404, Duration::from_millis(2));
        drop(removed);

        for traffic in [meters.read(), meters.read()] {
            assert_eq!(traffic.responses, [0, 1, 0, 1, 0]);
            assert_eq!(traffic.latency_us, 3000);
            assert_eq!(traffic.routes, [kept.read()]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_errors_gets_a_limited_number_of_lines() {
        let meter = Meter::default();
        assert_eq!((0..1000).filter(|_| meter.claim_line()).count(), 200);

        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(meter.claim_line());
    }
}
