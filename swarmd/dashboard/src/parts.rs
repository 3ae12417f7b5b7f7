//! The pieces that several pages share.

pub mod backups;
pub mod charts;
pub mod list;
pub mod logs;
pub mod network_map;
pub mod operations;
pub mod sites;
pub mod source;
pub mod standbys;
pub mod tasks;
pub mod timeline;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use maud::{Markup, html};
use proto::model::short_commit;
use proto::printable;
use proto::stats::{Condition, Count, Severity};
use proto::units::rounded_bytes;
use swarm_client::image_name;

use crate::address::Address;

/// Stands for a figure that is not known.
pub const NONE: &str = "–";
const MAX_TEXT_BYTES: usize = 900;

/// Text that users or nodes have written, with its control characters made visible.
pub fn text(text: &str) -> String {
    printable::abridged_to(&printable::line(text), MAX_TEXT_BYTES).into_owned()
}

/// Messages of the API begin in lower case.
pub fn sentence(message: &str) -> String {
    let message = text(message);
    let begins_with_word =
        message.split(' ').next().is_some_and(|word| word.chars().all(|c| c.is_ascii_lowercase()));
    if begins_with_word { docker_json::capitalized(&message) } else { message }
}

/// Sets the parts between backticks as code.
pub fn with_commands(advice: &str) -> Markup {
    html! { @for (i, part) in text(advice).split('`').enumerate() { @if i % 2 == 1 { code { (part) } } @else { (part) } } }
}

pub fn icon(outline: &str) -> Markup {
    html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { path d=(outline) {} } }
}

/// On a small screen, it shows the rest of its parent. The styles decide what that is.
pub fn expander(label: &str) -> Markup {
    html! { button.expander type="button" data-command="expand" aria-expanded="false" data-keep { (label) (icon("M5 8l5 5 5-5")) } }
}

pub fn link(section: &str, id: &str, name: &str) -> Markup {
    html! { a href=(Address::new(&[section, id])) { (text(name)) } }
}

/// Links to the first of these services, each once.
pub fn service_links<'a>(names: impl IntoIterator<Item = &'a str>) -> Markup {
    const MAX_SHOWN: usize = 5;
    let names = BTreeSet::from_iter(names);
    html! {
        @for name in names.iter().take(MAX_SHOWN) { div { (link("services", name, name)) } }
        @if names.len() > MAX_SHOWN { small { "and others" } }
    }
}

/// The CSS class that sets the colour.
pub const fn tone(severity: Severity) -> &'static str {
    match severity {
        Severity::Idle => "idle",
        Severity::Healthy => "healthy",
        Severity::Changing => "changing",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

pub fn badge(severity: Severity, state: &str) -> Markup {
    html! { span.badge.(tone(severity)) { (state) } }
}

pub fn state(condition: Option<&Condition>) -> Markup {
    html! { @if let Some(condition) = condition { (badge(condition.severity(), &condition.state)) } }
}

/// The reason for a condition, and what to do about it.
pub fn callout(condition: Option<&Condition>) -> Markup {
    html! {
        @if let Some(condition) = condition.filter(|it| !it.reason.is_empty() || !it.remedy.is_empty()) {
            div.callout.(tone(condition.severity())) data-key="callout" {
                strong { (sentence(&condition.reason)) }
                p { (with_commands(&condition.remedy)) }
                (logs::incident_links(condition))
            }
        }
    }
}

pub fn section(title: &str, content: &Markup) -> Markup {
    html! { section data-key=(title) { h2 { (title) } (content) } }
}

pub fn section_with_tools(title: &str, tools: &Markup, content: &Markup) -> Markup {
    html! { section data-key=(title) { div.heading { h2 { (title) } div.tools { (tools) } } (content) } }
}

pub fn empty(title: &str, advice: &str) -> Markup {
    html! { div.card.empty data-key="empty" { strong { (title) } p { (with_commands(advice)) } } }
}

/// A list of settings. Those without a value are left out.
pub fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! {
        dl.card.facts {
            @for (name, value) in facts.iter().filter(|(_, value)| !value.0.is_empty()) { div { dt { (name) } dd { (value) } } }
        }
    }
}

/// The first of many short values.
pub fn chips(values: impl IntoIterator<Item = String>) -> Markup {
    const MAX_SHOWN: usize = 30;
    let mut values = values.into_iter();
    html! {
        @for value in values.by_ref().take(MAX_SHOWN) { code { (text(&value)) } " " }
        @if let more @ 1.. = values.count() { "and " (more) " more" }
    }
}

/// A bar for a share from 0 to 1. The text beside it has the figures.
pub fn meter(share: f32, severity: Severity) -> Markup {
    let percent = if share.is_finite() { share.clamp(0.0, 1.0) * 100.0 } else { 0.0 };
    html! { svg.meter.(tone(severity)) aria-hidden="true" { rect width=(format!("{percent:.1}%")) height="100%" {} } }
}

/// With a comma between thousands.
pub fn number(number: u64) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{},{:03}", self::number(number / 1000), number % 1000)
    }
}

pub fn size(bytes: u64) -> String {
    rounded_bytes(bytes as f32)
}

pub fn count(count: Option<Count>) -> Markup {
    let Count { healthy, total } = count.unwrap_or_default();
    html! { (number(healthy)) span.muted { " / " (number(total)) } }
}

/// Without the registry and the digest, which the tooltip has.
pub fn image(image: &str) -> Markup {
    html! { span.image title=(text(image)) { (text(image_name::without_digest(image).rsplit('/').next().unwrap_or_default())) } }
}

pub fn short_digest(digest: &str) -> Markup {
    const DIGITS: usize = 12;
    let digits = String::from_iter(digest.trim_start_matches("sha256:").chars().take(DIGITS));
    html! { span title=(text(digest)) { (text(&digits)) } }
}

/// Nothing if there is no commit.
pub fn commit(id: &str) -> Markup {
    html! { @if !id.is_empty() { code.commit title=(text(id)) { (text(short_commit(id))) } } }
}

pub fn ago(time: impl Into<prost_types::Timestamp>) -> Markup {
    let time = prost_types::Timestamp { nanos: 0, ..time.into() };
    let age = SystemTime::try_from(time).ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
    html! { time.muted datetime=(time) title=(time) { (rough_duration(age)) " ago" } }
}

/// In its largest unit, rounded down.
pub fn rough_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (size, unit) = [(86_400, "d"), (3600, "h"), (60, "min")]
        .into_iter()
        .find(|(size, _)| seconds >= *size)
        .unwrap_or((1, "s"));
    format!("{} {unit}", seconds / size)
}
