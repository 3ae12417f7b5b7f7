//! The routes with their traffic and certificates, and one host name or route with its options and its requests.

use access_log::names_route;
use maud::{Markup, html};
use proto::latency;
use proto::model::Route;
use proto::stats::{Query, RouteSummary, Traffic};

use super::Page;
use crate::actions::controls;
use crate::actions::new_route::AddRoute;
use crate::actions::route::{Action, Subject};
use crate::api::{Result, missing};
use crate::log_view::{LogView, Source};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, callout, charts, chips, link, logs, number, sentence, sites, state, with_commands};
use crate::visit::Visit;

const TITLES: [&str; 8] =
    ["Route", "State", "Service", "Access", "Ready tasks", "Rate (1 min)", "Latency", "Certificate"];
const MAX_SERVICES: u32 = 1000;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_routes(visit.query(ROWS)).await?.into_inner();
    // The graphs cover all routes, so they would mislead below the result of a search.
    let has_charts = list.total > 0 && visit.address.get("q").is_empty();
    let charts = if has_charts {
        charts::traffic(visit, "").await?
    } else {
        html! {}
    };

    let rows = list.routes.iter().map(|route| {
        let reason = route.condition.as_ref().map_or("", |condition| &condition.reason);
        row(route, &html! { (sentence(reason)) })
    });
    let nothing =
        ("No routes yet", "Add one here, or with `swarmctl service update --route-add HOST:PORT SERVICE`.");
    let services = service_names(visit).await?;
    Ok(Page {
        title: "Routes".into(),
        tools: html! { div.tools { (search(visit, "Search host names")) (controls::<AddRoute>(visit, &services)) } },
        body: html! { (paged(visit, ROWS, list.total, &table(TITLES, rows), nothing)) (charts) },
    })
}

async fn service_names(visit: &Visit) -> Result<Vec<String>> {
    if visit.address.get("action") != "add" {
        return Ok(Vec::new());
    }

    let list = visit.api.summaries().list_services(Query { limit: MAX_SERVICES, ..visit.scope() }).await?;
    let mut names = Vec::from_iter(list.into_inner().services.into_iter().map(|service| service.name));
    names.sort();
    Ok(names)
}

/// `name` is a host name, maybe with a path.
pub async fn one(visit: &Visit, name: &str) -> Result<Page> {
    let host = name.split_once('/').map_or(name, |(host, _)| host);
    let query = Query { ids: vec![host.into()], ..visit.scope() };
    let mut routes = visit.api.summaries().list_routes(query).await?.into_inner().routes;
    routes.retain(|route| names_route(name, route.location()));

    let most_urgent = routes.first().ok_or_else(|| missing("route", name))?.condition.as_ref();
    let charts = charts::traffic(visit, name).await?;
    let rows = visit.page_of(&routes, ROWS).map(|route| row(route, &options(route)));

    let body = html! {
        (callout(most_urgent))
        (paged(visit, ROWS, routes.len() as u32, &table(TITLES, rows), ("", "")))
        (charts)
        (requests(name, &routes))
    };
    let tools =
        html! { (state(most_urgent)) div.tools { (controls::<Action>(visit, &subject(name, &routes))) } };
    Ok(Page { title: name.into(), tools, body })
}

/// The page of a host name also lists its paths, whose actions are on their own pages.
fn subject(location: &str, routes: &[RouteSummary]) -> Subject {
    let own = routes.iter().filter(|route| route.location() == location);
    let routes = own.filter_map(|route| Some((route.service_name.clone(), sites::spec(route)?)));
    Subject { location: location.into(), routes: routes.collect() }
}

fn row(route: &RouteSummary, details: &Markup) -> [Markup; 8] {
    let service = &route.service_name;
    let traffic = route.traffic.unwrap_or_default();
    [
        html! { (link("routes", route.location(), &route.url)) small { (details) } },
        state(route.condition.as_ref()),
        html! {
            (link("services", service, service))
            small { @if route.port == 0 { "redirect" } @else { "port " (route.port) } }
        },
        sites::access(route),
        html! { (number(route.ready_tasks)) },
        rate(traffic),
        percentiles(traffic),
        html! {
            (route.tls)
            @if let Some(end) = route.expires_at { small.nowrap { (format!("until {:.10}", end.to_string())) } }
        },
    ]
}

fn rate(traffic: Traffic) -> Markup {
    let failed = traffic.percentage(traffic.errors).filter(|_| traffic.errors > 0.0);
    html! { (charts::per_second(traffic.requests)) @if let Some(share) = failed { small.nowrap { (share) " fail" } } }
}

fn percentiles(traffic: Traffic) -> Markup {
    let Some(seconds) = traffic.latency else { return html! { (NONE) } };
    html! { (latency::rounded(seconds.p50)) small.nowrap { "p99 " (latency::rounded(seconds.p99)) } }
}

fn options(route: &RouteSummary) -> Markup {
    chips(sites::spec(route).iter().flat_map(Route::options).map(|option| option.to_string()))
}

fn requests(name: &str, routes: &[RouteSummary]) -> Markup {
    let view = LogView::live(Source::Route { name, only_errors: false });
    html! {
        section.access-log data-key="access-log" {
            div.heading {
                h2 { "Access log" }
                @if !routes.iter().all(RouteSummary::is_logged) {
                    span.muted { (with_commands("Without the option `log`, a route logs only server errors.")) }
                }
                div.tools { a.button href=(view.address("logs")) { "Search and download" } }
            }
            (logs::window(view))
        }
    }
}
