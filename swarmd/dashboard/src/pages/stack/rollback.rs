//! The preview of a rollback: the managers' plan, and the differences between the two files.

use maud::{Markup, html};
use proto::stack::{Change, Effect, RollBackStackRequest};
use proto::stats::Severity;
use proto::volume::Planned;
use proto::volume::planned::State;
use stack_file::Values;

use super::revision::read_file;
use crate::api::{Api, Result, missing};
use crate::parts::list::table;
use crate::parts::{badge, sentence, source, text};

pub async fn preview(api: &Api, name: &str, number: &str, values: Values) -> Result<Markup> {
    let revision = number.parse().map_err(|_| missing("revision", number))?;

    let request = RollBackStackRequest { name: name.into(), revision, ..RollBackStackRequest::default() };
    let plan = api.control().plan_stack_rollback(request).await?.into_inner();
    let current = read_file(api, name, None).await?;
    let hunks = read_file(api, name, Some(revision)).await?.changes_since(&current, values);

    let rows = Vec::from_iter(plan.changes.iter().map(change).chain(plan.volumes.iter().filter_map(volume)));
    Ok(html! {
        @for warning in &plan.warnings { p.callout.warning { (sentence(warning)) } }
        @if !rows.is_empty() { (table(["Object", "Effect", "Reason"], rows)) }
        @if !hunks.is_empty() { (source::diff(&hunks)) }
    })
}

fn change(change: &Change) -> [Markup; 3] {
    let Change { kind, name, reasons, restarted_tasks, overwritten, effect: _ } = change;
    let effect = match change.effect() {
        Effect::Keep => badge(Severity::Idle, "keep"),
        Effect::Create => badge(Severity::Healthy, "create"),
        Effect::Update => badge(Severity::Changing, "update"),
        Effect::Remove => badge(Severity::Critical, "remove"),
    };
    [
        html! { (text(name)) small { (kind) } },
        effect,
        html! {
            (text(&reasons.join(", ")))
            @if !restarted_tasks.is_empty() { small { "Restarts " (text(&restarted_tasks.join(", "))) } }
            @if !overwritten.is_empty() { small.error { "Overwrites changes by hand: " (text(&overwritten.join(", "))) } }
        },
    ]
}

/// Only a volume whose data the stack does not keep using is worth a row.
fn volume(volume: &Planned) -> Option<[Markup; 3]> {
    let effect = match volume.state() {
        State::New => "starts empty",
        State::LeftBehind => "left behind",
        State::Found | State::Unplaced => return None,
    };
    Some([
        html! { (text(&volume.subject)) },
        badge(Severity::Warning, effect),
        html! { (text(&volume.remark)) },
    ])
}
