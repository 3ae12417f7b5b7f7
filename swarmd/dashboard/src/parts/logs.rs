//! A window on a log, and the links from a problem to its logs.

use maud::{Markup, html};
use proto::stats::Condition;

use crate::log_view::{LogView, Source};

/// The script fills it from `log_stream`.
pub fn window(view: LogView<'_>) -> Markup {
    let stream = view.address("stream");
    let placeholder = match view.source {
        _ if !view.is_live() => "Reading the time range",
        _ if !view.search.is_empty() => {
            "No recent line matches. Waiting for new ones. A time range searches all lines"
        }
        Source::Route { .. } => "Waiting for requests",
        _ => "Waiting for output",
    };

    html! {
        div.card.log role="log" aria-live="off" aria-label="Output" tabindex="0"
            data-key=(stream) data-stream=(stream) data-keep data-empty=(placeholder) {}
    }
}

pub fn incident_links(condition: &Condition) -> Markup {
    let Some(incident) = &condition.incident else { return html! {} };
    let address = |source| LogView::around(incident, source).address("logs");
    let requests = address(Source::Route { name: &incident.route, only_errors: true });
    let output = address(Source::Task { service: &incident.service_name, id: &incident.task_id });

    html! {
        p.incident {
            @if !incident.route.is_empty() { a href=(requests) { "Failed requests" } }
            @if !incident.task_id.is_empty() { a href=(output) { "Logs of that moment" } }
        }
    }
}
