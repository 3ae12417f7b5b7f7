//! Runs `network trace` between two services, and draws the path.
//!
//! A trace sends probes, so the script loads it once, and not with each refresh of the page.

use maud::{Markup, html};
use proto::network::diagnosis_client::DiagnosisClient;
use proto::network::trace_step::State;
use proto::network::{TraceRequest, TraceStep};
use proto::stats::{Condition, Severity};
use swarm_client::shell_word;

use super::services;
use crate::address::Address;
use crate::api::{Api, Result};
use crate::parts::list::table;
use crate::parts::{callout, icon, sentence, text, tone};
use crate::visit::Visit;

pub(super) async fn section(visit: &Visit) -> Result<Markup> {
    let [from, to, port] = ["from", "to", "port"].map(|name| visit.address.get(name));
    let names = services::names(visit).await?;
    let destination = if port.is_empty() { to.into() } else { format!("{to}:{port}") };
    let result = Address::new(&["trace"]).with("from", from).with("to", &destination);
    Ok(html! {
        section.card.trace data-key="trace" {
            form.heading data-submit="reload" {
                div {
                    h2 { "Trace a path" }
                    small { @if !from.is_empty() && to.is_empty() { "Now pick the destination." } @else { "Pick two services on the map, or name them." } }
                }
                div.tools {
                    input name="from" value=(from) list="services" aria-label="From service" placeholder="From" required autocomplete="off";
                    input name="to" value=(to) list="services" aria-label="To service" placeholder="To" required autocomplete="off";
                    input name="port" value=(port) type="number" min="1" max="65535" aria-label="Port" placeholder="Port";
                    button.primary { "Trace" }
                }
                (services::suggestions(&names))
            }
            @if !from.is_empty() && !to.is_empty() {
                div.result data-key=(result) data-load=(result) data-keep aria-live="polite" { p.loading { "Sending probes" } }
            }
        }
    })
}

pub async fn result(api: &Api, address: &Address) -> Result<Markup> {
    let (from, to) = (address.get("from"), address.get("to"));
    let request = TraceRequest { source: from.into(), destination: to.into() };
    let trace = DiagnosisClient::new(api.transport()).trace(request).await?.into_inner();
    let (severity, reason, remedy) = match trace.steps.iter().find(|step| step.state() == State::Wrong) {
        Some(step) => (
            Severity::Critical,
            format!("the step “{}” fails: {}", step.name, step.fault),
            sentence(&step.remedy),
        ),
        None => (Severity::Healthy, format!("no fault between {from} and {to}"), String::new()),
    };
    let observations = trace.steps.iter().flat_map(|step| {
        step.seen.iter().map(|seen| [&step.name, &seen.node, &seen.text].map(|cell| html! { (text(cell)) }))
    });
    Ok(html! {
        ol.path {
            li.end title=(text(&trace.source)) { (icon("M5 10h10M11 6l4 4-4 4")) span { (text(from)) } }
            @for one in &trace.steps { (step(one)) }
            li.end title=(text(&trace.destination)) { (icon("M6 16V4h9l-2 3 2 3H6")) span { (text(to)) } }
        }
        (callout(Some(&Condition { severity: severity.into(), reason, remedy, ..Condition::default() })))
        details {
            summary { "Details of " code { "swarmctl network trace " (text(&shell_word(from))) " " (text(&shell_word(to))) } }
            (table(["Step", "Node", "Observation"], observations))
        }
    })
}

fn step(step: &TraceStep) -> Markup {
    let (severity, verdict, outline) = match step.state() {
        State::Ok => (Severity::Healthy, "works", "M5 10.5l3.5 3.5L15 6.5"),
        State::Wrong => (Severity::Critical, "is broken", "M6 6l8 8M14 6l-8 8"),
        State::Unknown => (Severity::Idle, "was not checked", "M6 10h8"),
    };
    html! { li.(tone(severity)) { (icon(outline)) span { (step.name) } span.spoken { " " (verdict) } } }
}
