//! The network map.

use maud::html;
use proto::stats::Query;

use super::{Page, trace};
use crate::api::{Result, missing};
use crate::parts::list::{paged, search};
use crate::parts::network_map;
use crate::visit::Visit;

const NETWORKS: u32 = 8;

pub async fn page(visit: &Visit, only: Option<&str>) -> Result<Page> {
    let query = Query { ids: Vec::from_iter(only.map(String::from)), ..visit.query(NETWORKS) };
    let list = visit.api.summaries().list_networks(query).await?.into_inner();
    if let Some(name) = only.filter(|_| list.total == 0) {
        return Err(missing("overlay network", name));
    }
    let trace = trace::section(visit).await?;
    let maps = html! { (trace) @for network in &list.networks { (network_map::render(visit, network)) } };
    let nothing =
        ("No overlay networks yet", "Create one with `swarmctl network create --driver overlay NAME`.");
    Ok(Page {
        title: only.unwrap_or("Networks").into(),
        tools: html! { @if only.is_none() { (search(visit, "Search networks")) } },
        body: paged(visit, NETWORKS, list.total, &maps, nothing),
    })
}
