//! The recent events of the swarm, in words.

mod words;

use maud::{Markup, html};
use proto::local::{Event, ListEventsRequest};
use proto::stats::Severity;

use self::words::describe;
use super::Page;
use crate::api::Result;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{ago, link, section, text, tone};
use crate::visit::Visit;

const HISTORY_ROWS: usize = 10;

pub async fn page(visit: &Visit) -> Result<Page> {
    let query = visit.query(ROWS);
    let wanted = query.search.to_lowercase();
    let mut events = recent(visit).await?;
    events.retain(|event| {
        format!("{} {} {}", event.kind, name(event), describe(event)).to_lowercase().contains(&wanted)
    });
    let rows = events.iter().skip(query.offset as usize).take(ROWS as usize);
    let table = table(["Object", "Event", "When"], rows.map(row));
    let body = paged(
        visit,
        ROWS,
        events.len() as u32,
        &table,
        ("No events yet", "Nothing has changed since this manager started."),
    );
    Ok(Page { title: "Events".into(), tools: search(visit, "Search events"), body })
}

pub async fn of_object(visit: &Visit, id: &str) -> Result<Markup> {
    let mut events = recent(visit).await?;
    events.retain(|event| event.id == id);
    let rows = events
        .iter()
        .take(HISTORY_ROWS)
        .map(|it| [html! { (describe(it)) }, ago(it.time.unwrap_or_default())]);
    Ok(html! { @if !events.is_empty() { (section("History", &table(["Event", "When"], rows))) } })
}

async fn recent(visit: &Visit) -> Result<Vec<Event>> {
    let mut events = visit.api.node().list_events(ListEventsRequest {}).await?.into_inner().events;
    events.retain(|event| !is_routine(event));
    Ok(events)
}

/// A service's update that names no change is the managers' own bookkeeping.
fn is_routine(event: &Event) -> bool {
    match (&*event.kind, &*event.action) {
        ("task", _) => severity(event).is_none(),
        ("service", "update") => words::changes(event).is_empty(),
        _ => false,
    }
}

/// `None` for routine events, such as the many steps of a task's start.
fn severity(event: &Event) -> Option<Severity> {
    let new =
        ["state.new", "updatestate.new", "jobstate.new"].iter().find_map(|key| event.attributes.get(*key))?;
    match (&*event.kind, &**new) {
        (_, "failed" | "rejected" | "orphaned" | "down") => Some(Severity::Critical),
        (_, "paused" | "rollback_paused" | "rollback_started") => Some(Severity::Warning),
        (_, "running" | "complete" | "completed") | ("node", "ready") => Some(Severity::Healthy),
        (_, "shutdown") => Some(Severity::Idle),
        _ => None,
    }
}

fn row(event: &Event) -> [Markup; 3] {
    [
        html! { (subject(event)) " " span.muted { (event.kind) } },
        html! { span.dot.(tone(severity(event).unwrap_or(Severity::Changing))) { (describe(event)) } },
        ago(event.time.unwrap_or_default()),
    ]
}

/// The name of a task loses its id.
fn name(event: &Event) -> &str {
    let name = event.attributes.get("name").filter(|name| !name.is_empty());
    name.map_or(&event.id, |name| name.trim_end_matches(&event.id).trim_end_matches('.'))
}

fn subject(event: &Event) -> Markup {
    match (&*event.kind, event.attributes.get("service")) {
        (_, Some(service)) => link("services", service, name(event)),
        ("service", _) => link("services", name(event), name(event)),
        ("node", _) => link("nodes", &event.id, name(event)),
        _ => html! { (text(name(event))) },
    }
}
