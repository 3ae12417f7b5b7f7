//! Turns two readings of the proxy's counters into the traffic between them.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Instant;

use prost::Message as _;
use proto::route::{RouteCounters, ServiceTraffic};
use proto::stats::RouteReport;

/// Keeps a report within the size that managers accept. That is enough for about 700 routes.
const MAX_BYTES: usize = 64 << 10;

/// The position of 4xx among the classes of status.
const CLIENT_ERRORS: usize = 3;

/// The last reading that has succeeded. A proxy that is just starting may miss one.
#[derive(Default)]
pub(super) struct Baseline(Option<(Instant, Vec<ServiceTraffic>)>);

impl Baseline {
    /// Returns the traffic since the baseline, and the seconds that it covers.
    pub fn advance(
        &mut self,
        reading: Option<Vec<ServiceTraffic>>,
        now: Instant,
    ) -> Option<(Vec<RouteReport>, f32)> {
        let reading = reading?;
        let traffic =
            self.0.as_ref().map(|(time, before)| (reports(before, &reading), (now - *time).as_secs_f32()));
        self.0 = Some((now, reading));
        traffic
    }
}

/// If not all routes fit, the failing and the busiest ones are reported.
fn reports(before: &[ServiceTraffic], now: &[ServiceTraffic]) -> Vec<RouteReport> {
    let zero = RouteCounters::default();
    let earlier: HashMap<_, _> =
        routes(before).map(|(service, route)| ((service, route.location.as_str()), route)).collect();

    let mut reports = Vec::new();
    for (service, route) in routes(now) {
        let earlier = earlier.get(&(service, route.location.as_str())).copied();
        // A new proxy counts from zero.
        let earlier = earlier.filter(|earlier| responses(earlier) <= responses(route)).unwrap_or(&zero);
        if earlier != route && (responses(route) > 0 || route.forwarded > 0) {
            reports.push(difference(service, earlier, route));
        }
    }

    reports.sort_by_key(|report| Reverse((report.errors, report.responses)));
    let mut bytes = 0;
    reports.retain(|report| {
        bytes += report.encoded_len();
        bytes <= MAX_BYTES
    });
    reports
}

fn routes(services: &[ServiceTraffic]) -> impl Iterator<Item = (&str, &RouteCounters)> {
    services
        .iter()
        .flat_map(|service| service.routes.iter().map(|route| (service.service_name.as_str(), route)))
}

fn responses(route: &RouteCounters) -> u64 {
    route.responses.iter().sum()
}

fn difference(service: &str, before: &RouteCounters, now: &RouteCounters) -> RouteReport {
    let errors = now.errors.saturating_sub(before.errors);
    let if_failed = |text: &String| if errors > 0 { text.clone() } else { String::new() };

    RouteReport {
        service_name: service.into(),
        location: now.location.clone(),
        responses: responses(now) - responses(before),
        client_errors: increases(&before.responses, &now.responses).nth(CLIENT_ERRORS).unwrap_or(0),
        errors,
        forwarded: now.forwarded.saturating_sub(before.forwarded),
        latencies: increases(&before.latencies, &now.latencies).collect(),
        last_cause: if_failed(&now.last_cause),
        last_failed_task: if_failed(&now.last_failed_task),
    }
}

fn increases(before: &[u64], now: &[u64]) -> impl Iterator<Item = u64> {
    let before = before.iter().copied().chain(std::iter::repeat(0));
    now.iter().zip(before).map(|(now, before)| now.saturating_sub(before))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(counts: impl IntoIterator<Item = u64>) -> [ServiceTraffic; 1] {
        let routes = counts.into_iter().enumerate().map(|(number, count)| RouteCounters {
            location: format!("shop/{number}"),
            responses: vec![0, 0, 0, count, 0],
            latencies: vec![count],
            ..RouteCounters::default()
        });
        [ServiceTraffic { routes: routes.collect(), ..ServiceTraffic::default() }]
    }

    #[test]
    fn a_missed_reading_loses_no_requests() {
        let start = Instant::now();
        let at = |seconds| start + std::time::Duration::from_secs(seconds);
        let mut baseline = Baseline::default();
        assert_eq!(baseline.advance(Some(Vec::new()), at(0)), None);
        assert_eq!(baseline.advance(None, at(10)), None);

        let (reports, seconds) = baseline.advance(Some(reading([7]).into()), at(20)).unwrap();
        assert_eq!((reports[0].responses, seconds), (7, 20.0));
    }

    #[test]
    fn idle_routes_are_left_out_and_new_counters_begin_at_zero() {
        let reports = reports(&reading([10, 10, 10]), &reading([15, 10, 3, 2, 0]));

        let found = reports.iter().map(|it| (it.location.as_str(), it.client_errors, it.latencies[0]));
        assert_eq!(Vec::from_iter(found), [("shop/0", 5, 5), ("shop/2", 3, 3), ("shop/3", 2, 2)]);
    }

    #[test]
    fn a_full_report_keeps_the_busiest_routes() {
        let reports = reports(&[], &reading(1..=9000));

        assert_eq!(reports[0].responses, 9000);
        assert!(reports.iter().map(|report| report.encoded_len()).sum::<usize>() <= MAX_BYTES);
    }
}
