//! The HTTPS routes, with the state of their certificates.

use maud::{Markup, html};
use proto::stats::{Query, RouteSummary};

use super::Page;
use crate::api::Result;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{link, number, sentence, state};
use crate::visit::Visit;

pub async fn page(visit: &Visit, host: Option<&str>) -> Result<Page> {
    let query = Query { ids: Vec::from_iter(host.map(String::from)), ..visit.query(ROWS) };
    let list = visit.api.summaries().list_routes(query).await?.into_inner();
    let table =
        table(["Route", "State", "Service", "Ready tasks", "Certificate"], list.routes.iter().map(row));
    let nothing = ("No routes yet", "Add one with `swarmctl service update --route-add HOST:PORT SERVICE`.");
    Ok(Page {
        title: host.unwrap_or("Routes").into(),
        tools: search(visit, "Search host names"),
        body: paged(visit, ROWS, list.total, &table, nothing),
    })
}

fn row(route: &RouteSummary) -> [Markup; 5] {
    let (condition, service) = (route.condition.as_ref(), &route.service_name);
    [
        html! { (route.url) small { (sentence(condition.map_or("", |it| &it.reason))) } },
        state(condition),
        html! { (link("services", service, service)) small { "port " (route.port) } },
        html! { (number(route.ready_tasks)) },
        html! {
            (route.tls)
            @if let Some(end) = route.expires_at { small { (format!("until {:.10}", end.to_string())) } }
        },
    ]
}
