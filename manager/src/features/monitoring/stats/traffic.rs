//! The history of the routes' traffic: each sample for 15 minutes, and averages for a day.
//!
//! A sample lists only the routes that had requests, since most routes are idle most of the time.

use std::collections::{HashMap, VecDeque};
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::RwLock;
use proto::latency::{BUCKETS, quantile};
use proto::model::{Route, Service, ServiceId};
use proto::stats::history::Point;
use proto::stats::traffic::Latency;
use proto::stats::{RouteReport, Traffic};

use super::series::RECENT;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The time over which the current traffic is averaged.
const CURRENT: Duration = Duration::from_secs(60);

/// One route of one service. With weights, several services have the same location.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RouteKey {
    pub service: ServiceId,
    pub location: Arc<str>,
}

impl RouteKey {
    pub fn new(service: &Service, route: &Route) -> Self {
        Self { service: service.id.clone(), location: route.location().into() }
    }
}

/// All figures are per second.
#[derive(Clone, Default)]
pub(super) struct Rates {
    pub forwarded: f32,
    responses: f32,
    client_errors: f32,
    errors: f32,
    latencies: [f32; BUCKETS],
}

impl Rates {
    pub fn new(report: &RouteReport, seconds: f32) -> Self {
        let rate = |count: u64| count as f32 / seconds;
        Self {
            forwarded: rate(report.forwarded),
            responses: rate(report.responses),
            client_errors: rate(report.client_errors.min(report.responses)),
            errors: rate(report.errors.min(report.responses)),
            latencies: std::array::from_fn(|bucket| report.latencies.get(bucket).copied().map_or(0.0, rate)),
        }
    }

    fn latency(&self) -> Option<Latency> {
        let [p50, p95, p99] = [0.5, 0.95, 0.99].map(|share| quantile(&self.latencies, share));
        Some(Latency { p50: p50?, p95: p95?, p99: p99? })
    }
}

impl AddAssign<&Self> for Rates {
    fn add_assign(&mut self, other: &Self) {
        self.forwarded += other.forwarded;
        self.responses += other.responses;
        self.client_errors += other.client_errors;
        self.errors += other.errors;
        self.latencies.iter_mut().zip(other.latencies).for_each(|(sum, rate)| *sum += rate);
    }
}

pub struct TrafficHistory {
    recent: RwLock<Periods>,
    day: RwLock<Periods>,
}

struct Periods {
    /// Samples within the same multiple of this time are added up.
    step: Duration,
    retention: Duration,
    /// The oldest first.
    sums: VecDeque<Sum>,
}

#[derive(Default)]
struct Sum {
    /// Since 1970.
    seconds: u64,
    samples: u32,
    routes: HashMap<RouteKey, Rates>,
}

impl Default for TrafficHistory {
    fn default() -> Self {
        let periods = |step, retention| RwLock::new(Periods { step, retention, sums: VecDeque::new() });
        Self { recent: periods(Duration::from_secs(1), RECENT), day: periods(RECENT, DAY) }
    }
}

impl TrafficHistory {
    /// Takes a sample. A route occurs once for each node that has served it.
    pub(super) fn push(&self, routes: &[&(RouteKey, Rates)], now: SystemTime) {
        self.recent.write().push(routes, now);
        self.day.write().push(routes, now);
    }

    /// The average of the minute before the last sample.
    pub fn current(&self, route: &RouteKey) -> Option<Traffic> {
        let recent = self.recent.read();
        let last = recent.sums.back()?.seconds;
        let sums = recent.sums.iter().rev().take_while(|sum| sum.seconds + CURRENT.as_secs() > last);
        Some(average(sums, |sum| sum.routes.get(route)))
    }

    /// The traffic of the wanted routes together, including routes that have since been moved or removed.
    pub fn points(
        &self,
        is_wanted: impl Fn(&RouteKey) -> bool,
        period: Duration,
        now: SystemTime,
    ) -> Vec<Point> {
        let periods = if period <= RECENT { self.recent.read() } else { self.day.read() };
        let start = unix_seconds(now).saturating_sub(period.as_secs());

        let point = |sum: &Sum| Point {
            time: sum.seconds,
            traffic: Some(average([sum], |sum| sum.select(&is_wanted))),
            ..Point::default()
        };
        periods.sums.iter().filter(|sum| sum.seconds >= start).map(point).collect()
    }
}

impl Periods {
    fn push(&mut self, routes: &[&(RouteKey, Rates)], now: SystemTime) {
        let now = unix_seconds(now);
        let seconds = now - now % self.step.as_secs();
        // A sum lies in the future after the clock was set back.
        self.sums.retain(|sum| sum.seconds <= now && now - sum.seconds <= self.retention.as_secs());

        let begun = self.sums.pop_back_if(|sum| sum.seconds == seconds);
        let mut sum = begun.unwrap_or_else(|| Sum { seconds, ..Sum::default() });
        sum.samples += 1;
        for (route, rates) in routes {
            *sum.routes.entry(route.clone()).or_default() += rates;
        }
        self.sums.push_back(sum);
    }
}

impl Sum {
    fn select(&self, is_wanted: impl Fn(&RouteKey) -> bool) -> impl Iterator<Item = &Rates> {
        self.routes.iter().filter_map(move |(route, rates)| is_wanted(route).then_some(rates))
    }
}

fn average<'a, R>(sums: impl IntoIterator<Item = &'a Sum>, select: impl Fn(&'a Sum) -> R) -> Traffic
where
    R: IntoIterator<Item = &'a Rates>,
{
    let mut total = Rates::default();
    let mut samples = 0.0;
    for sum in sums {
        samples += sum.samples as f32;
        select(sum).into_iter().for_each(|rates| total += rates);
    }

    Traffic {
        requests: total.responses / samples,
        client_errors: total.client_errors / samples,
        errors: total.errors / samples,
        latency: total.latency(),
    }
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use proto::latency::bucket;

    use super::*;

    fn shop() -> RouteKey {
        RouteKey { service: "web".into(), location: "shop".into() }
    }

    fn served(responses: u64, latency_ms: u64) -> (RouteKey, Rates) {
        let mut latencies = vec![0; BUCKETS];
        latencies[bucket(latency_ms * 1000)] = responses;
        (shop(), Rates::new(&RouteReport { responses, latencies, ..RouteReport::default() }, 10.0))
    }

    #[test]
    fn percentiles_cover_the_responses_of_all_nodes() {
        let history = TrafficHistory::default();
        history.push(&[&served(980, 10), &served(20, 1000)], UNIX_EPOCH);

        let traffic = history.current(&shop()).unwrap();
        let Latency { p95, p99, .. } = traffic.latency.unwrap();
        assert_eq!(traffic.requests, 100.0);
        assert!(p95 <= 0.01 && p99 > 0.75, "{traffic:?}");
    }

    #[test]
    fn a_route_keeps_its_history_when_it_moves_to_another_service() {
        let history = TrafficHistory::default();
        let (blue, rates) = served(20, 1);
        let green = RouteKey { service: "green".into(), ..shop() };
        let blog = RouteKey { location: "blog".into(), ..shop() };

        let now = UNIX_EPOCH + CURRENT;
        history.push(&[&(blue, rates.clone())], UNIX_EPOCH);
        history.push(&[&(green, rates.clone()), &(blog, rates)], now);

        let points = history.points(|route| &*route.location == "shop", RECENT, now);
        assert_eq!(Vec::from_iter(points.iter().map(|point| point.traffic.unwrap().requests)), [2.0, 2.0]);
    }

    #[test]
    fn idle_samples_lower_the_averages_and_old_ones_are_dropped() {
        let history = TrafficHistory::default();
        let mut now = UNIX_EPOCH;
        for minute in 0..2 * 24 * 60 {
            now = UNIX_EPOCH + Duration::from_secs(60 * minute);
            history.push(&[&served(20, 1)], now);
            history.push(&[], now + Duration::from_secs(30));
        }

        let day = history.points(|_| true, 2 * DAY, now);
        assert_eq!(day.len(), 96);
        assert!(day.iter().all(|point| point.traffic.unwrap().requests == 1.0));
        assert_eq!(history.current(&shop()).unwrap().requests, 1.0);
        assert_eq!(history.recent.read().sums.len(), 31);
    }
}
