//! Lists the routes with their conditions and certificates.

use proto::model::{Route, Service};
use proto::stats::{Condition, Query, RouteList, RouteSummary};

use super::query::Selection;
use crate::error::Error;
use crate::features::monitoring::problems::{self, Snapshot};
use crate::features::monitoring::stats::RouteKey;
use crate::features::network::routes::internal_ca;
use crate::features::network::routes::status::{RouteJudge, ready_tasks};

fn judged<'a>(
    snapshot: &'a Snapshot,
    selection: &Selection<'_>,
) -> impl Iterator<Item = (&'a Service, &'a Route, Condition)> {
    let judge = RouteJudge::new(&snapshot.tables, snapshot.wall_time);
    let routes = snapshot
        .tables
        .routes()
        .iter()
        .filter(|(service, _)| selection.has_stack_of(&service.spec.annotations));
    routes.map(move |(service, route)| {
        (service, route, problems::routes::judge(snapshot, &judge, service, route))
    })
}

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<RouteList, Error> {
    let (selection, tables) = (Selection::new(query)?, &snapshot.tables);
    let selected = judged(snapshot, &selection)
        .filter(|(service, route, _)| selection.has(service.id.as_str(), route.host.as_str()));
    let (page, total) =
        selection.page(selected.collect(), |(_, route, condition)| (condition.severity(), route.location()));
    let judge = RouteJudge::new(tables, snapshot.wall_time);
    let routes = page.into_iter().map(|(service, route, condition)| {
        let (tls, expiry) = judge.certificate(route);
        RouteSummary {
            url: route.url(),
            spec: Some((&route.redacted()).into()),
            service_name: service.name().into(),
            port: route.port.into(),
            condition: Some(condition),
            tls: tls.to_string(),
            expires_at: expiry.map(Into::into),
            ready_tasks: ready_tasks(tables, service) as u64,
            traffic: snapshot.stats.traffic.current(&RouteKey::new(service, route)),
        }
    });
    let internal_root = internal_ca::roots(tables);
    Ok(RouteList { routes: routes.collect(), total, internal_root })
}
