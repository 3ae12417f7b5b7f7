//! The page with one network's flows, and the packets that its policy drops.

use maud::{Markup, html};
use proto::network::diagnosis_client::DiagnosisClient;
use proto::network::{Flow, Flows, FlowsRequest};
use proto::stats::Severity;

use super::Page;
use crate::api::{Result, missing};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{badge, number, sentence};
use crate::visit::Visit;

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let found = visit.api.summaries().list_networks(visit.only(name)).await?.into_inner().networks.pop();
    let network =
        found.filter(|network| network.has_flows).ok_or_else(|| missing("overlay network", name))?;
    let request = FlowsRequest { network_id: network.id };
    let Flows { mut flows, gaps } =
        DiagnosisClient::new(visit.api.transport()).list_flows(request).await?.into_inner();
    let query = visit.query(ROWS);
    flows.retain(|flow| {
        [&flow.source, &flow.destination]
            .iter()
            .any(|it| it.to_lowercase().contains(&query.search.to_lowercase()))
    });
    let rows = flows.iter().skip(query.offset as usize).take(ROWS as usize).map(row);
    let table = table(["From", "To", "Port", "Connections", "Policy"], rows);
    let body = html! {
        @if let Some(gap) = gaps.first() { p.muted { (sentence(gap)) } }
        (paged(visit, ROWS, flows.len() as u32, &table, ("No flows yet", "Connections between the network's tasks appear here.")))
    };
    Ok(Page { title: format!("Flows on {}", network.name), tools: search(visit, "Search services"), body })
}

fn row(flow: &Flow) -> [Markup; 5] {
    let packets = |count, severity, what| html! { @if count > 0 { (badge(severity, &format!("{} {what}", number(count)))) " " } };
    [
        html! { (flow.source) },
        html! { (flow.destination) },
        html! { (flow.port) },
        html! { (number(flow.connections)) },
        html! {
            (packets(flow.dropped_packets, Severity::Critical, "dropped"))
            (packets(flow.audited_packets, Severity::Warning, "would be dropped"))
        },
    ]
}
