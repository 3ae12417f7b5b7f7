//! Prints what a rollout does, in one line for each object.

use anyhow::Result;
use proto::stack::{Change, Effect};

/// The number of restarted tasks that a line names.
const MAX_NAMED: usize = 4;

pub fn print(changes: &[Change]) -> Result<()> {
    Ok(changes.iter().try_for_each(|change| try_println!("{}", describe(change)))?)
}

fn describe(change: &Change) -> String {
    let Change { kind, name, reasons, restarted_tasks, effect: _ } = change;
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
    format!("{verb} {kind} {name}{reasons}{restarts}")
}
