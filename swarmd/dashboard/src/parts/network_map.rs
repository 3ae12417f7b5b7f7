//! Draws one overlay: its services on the left, the nodes that it reaches on the right, and a line wherever tasks run.

use maud::{Markup, html};
use proto::stats::network_summary::{Link, Member};
use proto::stats::{NetworkSummary, Severity};

use super::{badge, callout, link, meter, number, state, text, tone};
use crate::address::Address;
use crate::visit::Visit;

/// An IPv6 subnet never fills up, so its size is left out.
const MAX_SHOWN_ADDRESSES: u64 = 1 << 32;

pub fn render(visit: &Visit, network: &NetworkSummary) -> Markup {
    let more = |total: u32, shown: &[Member]| html! { @if total as usize > shown.len() { " (" (shown.len()) " shown)" } };
    html! {
        section.card.network data-key=(network.name) {
            (heading(network))
            (callout(network.condition.as_ref()))
            @if network.services.is_empty() && network.nodes.is_empty() {
                p.muted { "No service uses it, so it exists on no node." }
            } @else {
                div.map {
                    h3 { "Services: " (number(network.total_services.into())) (more(network.total_services, &network.services)) }
                    span {}
                    h3 { "Nodes reached: " (number(network.total_nodes.into())) (more(network.total_nodes, &network.nodes)) }
                    ul.services { @for member in &network.services { (service(visit, member)) } }
                    (lines(visit, network))
                    ul.nodes { @for (position, member) in (0..).zip(&network.nodes) { (node(visit, network, position, member)) } }
                }
            }
        }
    }
}

fn heading(network: &NetworkSummary) -> Markup {
    html! {
        div.heading {
            h2 { (link("networks", &network.name, &network.name)) }
            @match &network.keys {
                Some(keys) => { (state(Some(keys))) small { (keys.reason) } },
                None => (badge(Severity::Idle, "not encrypted")),
            }
            @if !network.policy.is_empty() { (badge(Severity::Healthy, &network.policy)) }
            small { "VNI " (network.vni) @if network.has_multicast { ", multicast" } }
            @if network.has_flows { small { a href=(Address::new(&["networks", &network.name, "flows"])) { "Flows" } } }
            div.tools {
                @for subnet in &network.subnets {
                    @let all = subnet.used.saturating_add(subnet.free);
                    small.subnet {
                        code { (subnet.cidr) } " " (number(subnet.used)) @if all < MAX_SHOWN_ADDRESSES { " of " (number(all)) } " addresses in use"
                        (meter(subnet.used as f32 / all as f32, Severity::Changing))
                    }
                }
            }
        }
    }
}

/// The end of the trace that a service is, if any.
fn picked_as(visit: &Visit, service: &Member) -> Option<&'static str> {
    ["from", "to"].into_iter().find(|end| visit.address.get(end) == service.name)
}

/// The first click picks the source of a trace, and the second one its destination.
fn service(visit: &Visit, service: &Member) -> Markup {
    let has_source_only = !visit.address.get("from").is_empty() && visit.address.get("to").is_empty();
    let end = if has_source_only { "to" } else { "from" };
    let picked = picked_as(visit, service);
    html! {
        li data-key=(service.name) {
            a.member.(tone(service.severity())).picked[picked.is_some()] href=(visit.address.with("to", "").with(end, &service.name))
                title={ "Trace " (end) " " (service.name) } {
                strong { (text(&service.name)) @if let Some(end) = picked { " " mark { (end) } } }
                small {
                    @if !service.ports.is_empty() { "publishes " (service.ports.join(", ")) @if !service.addr.is_empty() { " · " } }
                    (service.addr)
                }
            }
        }
    }
}

fn node(visit: &Visit, network: &NetworkSummary, position: u32, node: &Member) -> Markup {
    let links = || network.links.iter().filter(|link| link.node == position);
    let tasks = Vec::from_iter(
        links().map(|link| format!("{} × {}", link.tasks, network.services[link.service as usize].name)),
    );
    html! {
        li data-key=(node.id) {
            a.member.(tone(node.severity())) href=[visit.sees_nodes().then(|| Address::new(&["nodes", &node.id]))] title=(tasks.join(", ")) {
                strong { (text(&node.name)) }
                small { (text(&node.addr)) }
            }
        }
    }
}

/// One unit of height is one row. The shorter list is centred.
fn lines(visit: &Visit, network: &NetworkSummary) -> Markup {
    let rows = network.services.len().max(network.nodes.len());
    let y = |position: u32, list: &[Member]| (rows - list.len()) as f32 / 2.0 + position as f32 + 0.5;
    html! {
        div.lines {
            svg viewBox={ "0 0 100 " (rows) } preserveAspectRatio="none" aria-hidden="true" {
                @for &Link { service, node, tasks } in &network.links {
                    @let (from, to) = (y(service, &network.services), y(node, &network.nodes));
                    path.picked[picked_as(visit, &network.services[service as usize]).is_some()]
                        stroke-width=(1.5 + (tasks as f32).log2().min(4.0)) d=(format!("M0 {from}C50 {from} 50 {to} 100 {to}")) {}
                }
            }
        }
    }
}
