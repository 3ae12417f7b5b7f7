//! Routes as their visitors see them: where they lead, and who gets in.

use maud::{Markup, html};
use proto::model::Route;
use proto::stats::{Query, RouteSummary};
use swarm_client::route_options;

use super::list::table;
use super::{chips, link, number, section, sentence, state};
use crate::api::Result;
use crate::visit::Visit;

/// Shows nothing if `query` selects no route.
pub async fn list(visit: &Visit, query: Query) -> Result<Markup> {
    let list = visit.api.summaries().list_routes(query).await?.into_inner();
    let more = list.total.saturating_sub(list.routes.len() as u32);

    let content = html! {
        (table(["Site", "State", "Service", "Access", "Certificate", "Actions"], list.routes.iter().map(row)))
        @if more > 0 { a href="/routes" { (number(more.into())) " more routes" } }
    };
    Ok(html! { @if list.total > 0 { (section("Sites", &content)) } })
}

fn row(route: &RouteSummary) -> [Markup; 6] {
    let condition = route.condition.as_ref();
    let reason = condition.map_or("", |condition| &condition.reason);
    [
        html! { (link("routes", route.location(), &route.url)) small { (sentence(reason)) } },
        state(condition),
        link("services", &route.service_name, &route.service_name),
        access(route),
        html! { (route.tls) },
        html! { @if !route.url.contains('*') { div.tools { a.button href=(route.url) target="_blank" rel="noreferrer" { "Open" } } } },
    ]
}

pub fn spec(route: &RouteSummary) -> Option<Route> {
    route.spec.clone()?.try_into().ok()
}

/// The options that `route ls` shows.
pub fn access(route: &RouteSummary) -> Markup {
    html! {
        @if let Some(route) = spec(route) {
            div.values {
                @if !route.is_protected() { span.muted { "everybody" } }
                (chips(route_options::deciding(&route)))
            }
        }
    }
}
