//! Takes the traffic of routes out of the nodes' reports, and adds it to the samples of services.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Node, NodeId, Route, ScaleMetric, Service};
use proto::stats::{NodeReport, RouteReport};
use raft_store::Tables;

use super::responses::RouteResponses;
use super::series::Sample;
use super::traffic::{Rates, RouteKey, TrafficHistory};
use super::{Report, Subject};
use crate::rules::routes::entry_nodes::runs_proxy;

/// A shorter time could make rates infinite.
const MIN_SECONDS: f32 = 0.1;

/// Records the responses, and returns their rates. Returns `None` if the node cannot know any traffic.
pub(super) fn record(
    responses: &RouteResponses,
    tables: &Tables,
    report: &NodeReport,
    now: SystemTime,
) -> Option<Vec<(RouteKey, Rates)>> {
    let node = tables.node(&report.node_id.as_str().into())?;
    let is_known = report.routes_seconds >= MIN_SECONDS && !node.stays_out_of_routes();
    if !is_known {
        return None;
    }

    let mut rates = Vec::new();
    for reported in &report.routes {
        let Some((service, route)) = find(tables, reported) else { continue };
        responses.record(service, route, reported, now);
        rates.push((RouteKey::new(service, route), Rates::new(reported, report.routes_seconds)));
    }
    Some(rates)
}

fn find<'a>(tables: &'a Tables, reported: &RouteReport) -> Option<(&'a Service, &'a Route)> {
    let service: &Service = tables.services().by_name(&reported.service_name)?;
    let is_reported =
        |route: &&Route| reported.location.strip_prefix(route.host.as_str()) == Some(route.path.as_str());
    Some((service, service.spec.routes.iter().find(is_reported)?))
}

pub(super) fn sample(
    history: &TrafficHistory,
    tables: &Tables,
    reports: &HashMap<NodeId, Arc<Report>>,
    samples: &mut HashMap<Subject, Sample>,
    now: SystemTime,
) {
    let routes = Vec::from_iter(reports.values().flat_map(|report| report.routes.iter().flatten()));
    history.push(&routes, now);

    for (route, rates) in routes {
        if let Some(sample) = samples.get_mut(&Subject::Service(route.service.clone())) {
            sample.usage.requests += rates.forwarded;
        }
    }

    let has_reported = |node: &Node| reports.get(&node.id).is_some_and(|report| report.routes.is_some());
    let is_complete =
        LazyCell::new(|| tables.nodes().iter().all(|node| has_reported(node) || !runs_proxy(node)));
    for (subject, sample) in samples {
        if let Subject::Service(id) = subject
            && tables.service(id).is_some_and(|service| service.spec.scales_on(ScaleMetric::Requests))
        {
            sample.is_complete = *is_complete;
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::model::{Autoscale, ScaleTarget, TaskState};
    use proto::stats::ServiceReport;

    use super::*;
    use crate::features::monitoring::stats::{Stats, interval};
    use crate::fixtures::{in_state, node, node_id, put, service, store, task};

    #[tokio::test]
    async fn requests_are_added_up_and_count_only_if_all_entry_nodes_report() {
        let mut web = service(1, &[]);
        let spec = Arc::make_mut(&mut web.spec);
        spec.routes = vec!["shop:80".parse().unwrap()];
        spec.autoscale = Some(Box::new(Autoscale {
            replicas: "1..9".parse().unwrap(),
            targets: ScaleTarget::parse_list("requests=5").unwrap(),
            down_delay: Autoscale::DEFAULT_DOWN_DELAY,
        }));
        let store = store().await;
        put(&store, [node(1), node(2)]).await;
        put(&store, [web.clone()]).await;
        put(&store, [in_state(task(1, &web, 1, &[]), TaskState::Running)]).await;

        let route = |location: &str| RouteReport {
            service_name: web.name().into(),
            location: location.into(),
            forwarded: 30,
            ..RouteReport::default()
        };
        let stats = Stats::default();
        let view = store.view();
        let mut now = store.clock().now();

        for (number, expected) in [(1, (3.0, false)), (2, (6.0, true))] {
            let report = NodeReport {
                node_id: node_id(number).into(),
                services: vec![ServiceReport {
                    service_id: web.id.to_string(),
                    tasks: 1,
                    ..ServiceReport::default()
                }],
                routes: vec![route("shop"), route("invented")],
                routes_seconds: 10.0,
                ..NodeReport::default()
            };
            stats.record(&view, &report, now);
            stats.sample(&view, now);
            now += interval(&view);

            let sample = stats.recent(&Subject::Service(web.id.clone())).pop().unwrap();
            assert_eq!((sample.usage.requests, sample.is_complete), expected);
        }
    }
}
