//! Words what a rollout does, in one line for each object.

use crate::stack::{Change, Effect};
use crate::volume::Planned;
use crate::volume::planned::State;

/// The number of restarted tasks that a line names.
const MAX_NAMED: usize = 4;

pub fn lines(volumes: &[Planned], changes: &[Change]) -> impl Iterator<Item = String> {
    volumes.iter().map(describe_volume).chain(changes.iter().map(describe_change))
}

fn describe_change(change: &Change) -> String {
    let Change { kind, name, reasons, restarted_tasks, overwritten, effect: _ } = change;
    let verb = match change.effect() {
        Effect::Keep => "keep",
        Effect::Create => "create",
        Effect::Update => "update",
        Effect::Remove => "remove",
    };
    let reasons = if reasons.is_empty() { String::new() } else { format!(": {}", reasons.join(", ")) };
    let restarts = match restarted_tasks.len() {
        0 if kind == "service" && change.effect() == Effect::Update => "; no task restarts".into(),
        0 => String::new(),
        1..=MAX_NAMED => format!("; restarts {}", restarted_tasks.join(", ")),
        count => format!("; restarts {count} tasks"),
    };
    let by_hand = match overwritten.as_slice() {
        [] => String::new(),
        settings => format!("; overwrites what was changed by hand: {}", settings.join(", ")),
    };

    format!("{verb} {kind} {name}{reasons}{restarts}{by_hand}")
}

fn describe_volume(volume: &Planned) -> String {
    let Planned { subject, node, size, remark, state: _ } = volume;
    let place = if node.is_empty() { String::new() } else { format!(" on {node}") };
    let size = size.map(|size| format!(", {size}")).unwrap_or_default();
    let state = match volume.state() {
        State::New => format!("new and empty{place}"),
        State::Found => format!("found{place}{size}"),
        State::LeftBehind => format!("left behind{place}{size}"),
        State::Unplaced => "not tied to a node".into(),
    };
    let remark = if remark.is_empty() { String::new() } else { format!(" ({remark})") };
    format!("{subject}: {state}{remark}")
}
