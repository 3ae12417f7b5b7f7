//! The moments to which a volume can return.

use std::time::SystemTime;

use maud::{Markup, html};
use proto::operation::{HistoryResponse, Moment};
use proto::stats::Severity;

use super::list::table;
use super::{badge, rough_duration, sentence, size, text};

/// The newest first.
pub fn list(volume: &str, history: &HistoryResponse) -> Markup {
    let rows = history.moments.iter().rev().map(row);
    html! {
        @for warning in &history.warnings { p { (sentence(warning)) } }
        p.muted { "To return to one of these times: " code { "swarmctl volume revert --to TIME " (text(volume)) } ". With " code { "--into NEW" } ", it opens as a new volume instead." }
        (table(["Time", "Kind", "Place", "Size", "Change", "Copy"], rows))
    }
}

fn row(moment: &Moment) -> [Markup; 6] {
    let needs_decision = matches!(moment.kind.as_str(), "diverged" | "found");
    let expiry = moment.expires_at.and_then(|at| SystemTime::try_from(at).ok());
    let rest = expiry.map(|at| at.duration_since(SystemTime::now()).unwrap_or_default());

    [
        html! { @if let Some(time) = moment.taken_at { code { (time) } } },
        badge(if needs_decision { Severity::Warning } else { Severity::Idle }, &moment.kind),
        html! { (text(&moment.place)) },
        html! { @if let Some(bytes) = moment.size_bytes { (size(bytes)) } },
        html! { (moment.change()) },
        html! {
            @if moment.point == 0 {
                code { (text(&moment.id)) }
                @if let Some(rest) = rest { small { "kept for another " (rough_duration(rest)) } }
            }
        },
    ]
}
