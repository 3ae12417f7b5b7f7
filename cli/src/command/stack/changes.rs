//! Prints what a rollout does, in one line for each object.

use anyhow::Result;
use proto::stack::{Change, Effect};
use proto::volume::Planned;
use proto::volume::planned::State;

/// The number of restarted tasks that a line names.
const MAX_NAMED: usize = 4;

pub fn print(changes: &[Change]) -> Result<()> {
    Ok(changes.iter().try_for_each(|change| try_println!("{}", describe(change)))?)
}

fn describe(change: &Change) -> String {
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

pub fn print_volumes(volumes: &[Planned]) -> Result<()> {
    Ok(volumes.iter().try_for_each(|volume| try_println!("{}", describe_volume(volume)))?)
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
