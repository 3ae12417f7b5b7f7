//! Turns the proxy's counters into metrics for Prometheus.

use metrics::{Distribution, Scrape};
use proto::latency;
use proto::route::{ProxyStatus, RouteCounters, ServiceTraffic};

/// Each bucket is a series, so Prometheus gets only some of the proxy's bounds.
const BOUNDS_MS: [u64; 13] = [1, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 60_000];

pub fn add(scrape: &Scrape, status: &ProxyStatus) {
    let connections = scrape.gauge("swarm_proxy_connections", "Open connections of clients.", []);
    connections.add([], status.connections as f64);

    let errors = scrape.counter("swarm_proxy_errors_total", "Errors of the proxy, by cause.", ["cause"]);
    for (cause, count) in &status.errors {
        errors.add([cause.as_str()], *count as f64);
    }

    add_services(scrape, &status.traffic);
    add_routes(scrape, &status.traffic);
}

fn add_services(scrape: &Scrape, services: &[ServiceTraffic]) {
    let responses = scrape.counter(
        "swarm_route_responses_total",
        "Responses, by the class of their status.",
        ["service", "code"],
    );
    let latency =
        scrape.counter("swarm_route_latency_seconds_total", "The time until responses began.", ["service"]);
    let retries = scrape.counter(
        "swarm_route_retries_total",
        "Requests that were repeated after a task had failed.",
        ["service"],
    );

    for traffic in services {
        let service = traffic.service_name.as_str();
        for (class, count) in (1..).zip(&traffic.responses) {
            responses.add([service, &format!("{class}xx")], *count as f64);
        }
        latency.add([service], traffic.latency_us as f64 / 1e6);
        retries.add([service], traffic.retries as f64);
    }
}

fn add_routes(scrape: &Scrape, services: &[ServiceTraffic]) {
    let routes = services
        .iter()
        .flat_map(|service| service.routes.iter().map(|route| (service.service_name.as_str(), route)));

    let requests = scrape.counter(
        "swarm_route_requests_total",
        "Requests of a route, by the class of their status.",
        ["route", "service", "code"],
    );
    for (service, route) in routes.clone() {
        for (class, count) in (1..).zip(&route.responses) {
            requests.add([route.location.as_str(), service, &format!("{class}xx")], *count as f64);
        }
    }

    scrape.histogram(
        "swarm_route_request_duration_seconds",
        "The time until a response of a route began.",
        ["route", "service"],
        routes.map(|(service, route)| ([route.location.as_str(), service], latencies(route))),
    );
}

fn latencies(route: &RouteCounters) -> Distribution {
    let count_up_to =
        |bound_ms: u64| route.latencies.iter().take(latency::bucket(bound_ms * 1000) + 1).sum::<u64>();
    Distribution {
        buckets: BOUNDS_MS.map(|bound_ms| (bound_ms as f64 / 1e3, count_up_to(bound_ms))).into(),
        count: route.latencies.iter().sum(),
        sum: route.latency_us as f64 / 1e6,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_histogram_adds_up_the_finer_buckets_of_the_proxy() {
        assert!(BOUNDS_MS.iter().all(|bound| latency::BOUNDS_US.contains(&(bound * 1000))));

        let route = RouteCounters {
            location: "shop".into(),
            latencies: vec![1; latency::BUCKETS],
            ..RouteCounters::default()
        };
        let service =
            ServiceTraffic { service_name: "web".into(), routes: vec![route], ..ServiceTraffic::default() };
        let scrape = Scrape::default();
        add_routes(&scrape, &[service]);

        let page = scrape.encode();
        for (bound, count) in [("0.001", 3), ("0.005", 7), ("60", 30), ("+Inf", 31)] {
            let line = format!("_bucket{{route=\"shop\",service=\"web\",le=\"{bound}\"}} {count}\n");
            assert!(page.contains(&line), "{page}");
        }
    }
}
