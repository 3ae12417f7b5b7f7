//! The list of nodes, and one node with its load and tasks.

use maud::{Markup, html};
use proto::model::Node;
use proto::stats::history_request::Subject;
use proto::stats::{NodeSummary, Severity};
use proto::units::{rounded, rounded_bytes};

use super::Page;
use crate::actions::{self, node::Action};
use crate::api::{Result, missing};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, ago, callout, charts, chips, facts, link, meter, section, state, tasks, text};
use crate::visit::Visit;

const BUSY: f32 = 0.9;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_nodes(visit.query(ROWS)).await?.into_inner();
    let table = table(["Node", "State", "Role", "Tasks", "CPUs", "Memory"], list.nodes.iter().map(row));
    let body = paged(
        visit,
        ROWS,
        list.total,
        &table,
        ("No nodes", "`swarmctl swarm join-token worker` shows how to add one."),
    );
    Ok(Page { title: "Nodes".into(), tools: search(visit, "Search nodes"), body })
}

fn row(node: &NodeSummary) -> [Markup; 6] {
    let (capacity, reserved) = (node.capacity.unwrap_or_default(), node.reserved.unwrap_or_default());
    [
        html! {
            (link("nodes", &node.id, &node.name))
            small { (text(&node.addr)) @if !node.paths.is_empty() { " · WireGuard: " (text(&node.paths)) } }
        },
        state(node.condition.as_ref()),
        html! { (node.role) },
        html! { (node.tasks) },
        load(node.usage.map(|it| it.cpus), reserved.cpus, capacity.cpus, rounded),
        load(
            node.usage.map(|it| it.memory_bytes),
            reserved.memory_bytes,
            capacity.memory_bytes,
            rounded_bytes,
        ),
    ]
}

fn load(used: Option<f32>, reserved: f32, capacity: f32, format: fn(f32) -> String) -> Markup {
    let share = used.unwrap_or_default() / capacity;
    html! {
        div.load {
            (used.map_or_else(|| NONE.into(), format)) span.muted { " of " (format(capacity)) }
            (meter(share, if share > BUSY { Severity::Warning } else { Severity::Changing }))
            small { @if reserved > 0.0 { (format(reserved)) } @else { "none" } " reserved" }
        }
    }
}

pub async fn one(visit: &Visit, id: &str) -> Result<Page> {
    let found = visit.api.summaries().list_nodes(visit.only(id)).await?.into_inner().nodes.pop();
    let summary = found.ok_or_else(|| missing("node", id))?;
    let node: Node = visit.api.get(&summary.id).await?;
    let bounds = [("reserved", summary.reserved), ("capacity", summary.capacity)];
    let charts = charts::section(visit, Subject::NodeId(summary.id.clone()), &bounds).await?;
    let tasks = tasks::list(visit, &summary.id).await?;
    let details = facts(&[
        ("Role", html! { (summary.role) }),
        ("Address", html! { (text(&summary.addr)) }),
        ("IPv6 egress", html! { @if node.has_ipv6_egress() { "yes" } @else { "no" } }),
        ("Engine", html! { (text(&node.software())) }),
        (
            "Architecture",
            html! { @if let Some(it) = &node.description { (text(&it.platform.architecture)) } },
        ),
        ("Labels", chips(node.spec.annotations.labels.iter().map(|(key, value)| format!("{key}={value}")))),
        ("Joined", ago(node.meta.created_at)),
        ("ID", chips([summary.id.clone()])),
    ]);
    Ok(Page {
        title: summary.name,
        tools: html! { (state(summary.condition.as_ref())) div.tools { (actions::controls::<Action>(visit, &node)) } },
        body: html! { (callout(summary.condition.as_ref())) (charts) (tasks::render(visit, &tasks)) (section("Details", &details)) },
    })
}
