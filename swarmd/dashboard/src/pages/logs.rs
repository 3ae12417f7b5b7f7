//! The output of a stack, a service or a task, or the requests of a route. `log_stream` sends the lines.

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use maud::{Markup, html};
use prost_types::Timestamp;
use proto::stats::Query;

use super::Page;
use crate::address::Address;
use crate::api::Result;
use crate::log_view::{LogView, Source};
use crate::parts::{empty, expander, link, logs, text};
use crate::visit::Visit;

const MAX_CHOICES: u32 = 200;
/// The ranges that one click chooses, with their minutes.
const RECENT_RANGES: [(&str, u64); 3] =
    [("Last hour", 60), ("Last day", 24 * 60), ("Last week", 7 * 24 * 60)];

pub async fn page(visit: &Visit) -> Result<Page> {
    let view = LogView::parse(&visit.address)?;
    match view.source {
        Source::Route { name, only_errors } => Ok(render(visit, view, &route_controls(name, only_errors))),
        Source::Task { service, .. } => {
            let controls = html! {
                span.muted { "One task of " (link("services", service, service)) }
                a.button href=(visit.address.with("task", "")) { "All tasks" }
            };
            Ok(render(visit, view, &controls))
        }
        Source::Stack(_) | Source::Service(_) => of_services(visit, view).await,
    }
}

async fn of_services(visit: &Visit, view: LogView<'_>) -> Result<Page> {
    let stack = visit.address.get("stack");
    let scope =
        if stack.is_empty() { visit.scope() } else { Query { stack: stack.into(), ..Query::default() } };
    let mut summaries = visit.api.summaries();
    let stacks =
        summaries.list_stacks(Query { limit: MAX_CHOICES, ..visit.scope() }).await?.into_inner().stacks;
    let services =
        summaries.list_services(Query { limit: MAX_CHOICES, ..scope }).await?.into_inner().services;

    // After the choice of another stack, the address still has the earlier service.
    let service = match visit.address.get("service") {
        "" if stack.is_empty() => services.iter().min_by_key(|service| &service.name).cloned(),
        "" => None,
        name => Some(visit.service(name).await?).filter(|service| stack.is_empty() || service.stack == stack),
    };
    let source = match &service {
        Some(service) => Source::Service(&service.name),
        None if !services.is_empty() => Source::Stack(stack),
        None => {
            let body = empty("No logs yet", "The output of services appears here as they write it.");
            return Ok(Page { title: "Logs".into(), tools: html! {}, body });
        }
    };

    let service = service.as_ref().map_or("", |service| &service.name);
    let controls = html! {
        select name="stack" aria-label="Stack" {
            option value="" { "Any stack" }
            (options(stacks.iter().map(|stack| stack.name.as_str()), stack))
        }
        select name="service" aria-label="Service" data-key={ "services of " (stack) } {
            @if !stack.is_empty() { option value="" { "All services" } }
            (options(services.iter().map(|service| service.name.as_str()), service))
        }
    };
    Ok(render(visit, LogView { source, ..view }, &controls))
}

fn options<'a>(names: impl Iterator<Item = &'a str>, chosen: &'a str) -> Markup {
    let names = BTreeSet::from_iter(names.chain([chosen]).filter(|name| !name.is_empty()));
    html! { @for name in names { option data-key=(name) value=(name) selected[name == chosen] { (text(name)) } } }
}

fn route_controls(name: &str, only_errors: bool) -> Markup {
    html! {
        span.muted { "Requests for " (link("routes", name, name)) }
        select name="errors" aria-label="Status" {
            option value="" { "Any status" }
            option value="only" selected[only_errors] { "Server errors" }
        }
    }
}

fn render(visit: &Visit, view: LogView<'_>, controls: &Markup) -> Page {
    let tools = html! {
        form.tools.log-filters role="search" data-live {
            (controls)
            input type="search" name="q" value=(view.search) aria-label="Search the output"
                placeholder="Search" maxlength="200" autocomplete="off";
        }
    };

    let body = html! {
        section.logs {
            form.heading.range aria-label="Time range" data-live {
                (expander("Time range"))
                (time_field("since", "From", view.since))
                (time_field("until", "To", view.until))
                div.tools {
                    (shortcuts(&visit.address, view))
                    button type="button" data-download=(view.address("download")) data-name=(view.file_name()) { "Download" }
                }
            }
            (logs::window(view))
            small { "The same on the command line: " code { (text(&view.command())) } }
        }
    };
    Page { title: "Logs".into(), tools, body }
}

/// Each range has a fixed start, since a moving one would read the logs again at each refresh of the page.
fn shortcuts(address: &Address, view: LogView<'_>) -> Markup {
    let live = address.with("since", "").with("until", "");
    let this_minute = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 60;

    html! {
        @if !view.is_live() { a.button data-key="live" href=(live) { "Follow live" } }
        @for (title, minutes) in RECENT_RANGES {
            @let since = 60 * this_minute.saturating_sub(minutes);
            a.button.recent href=(live.with("since", &since.to_string())) { (title) }
        }
    }
}

/// The script converts between UTC and the browser's zone.
fn time_field(name: &str, label: &str, time: Option<SystemTime>) -> Markup {
    html! {
        label {
            (label)
            input type="datetime-local" step="1" max="9999-01-01T00:00" name=(name) data-time=[time.map(Timestamp::from)];
        }
    }
}
