//! Builds the conditions of objects, which `problems` and `summaries` show to people.

use proto::printable::abridged_to;
use proto::stats::{Condition, ProblemCode, Rest, Severity};

/// A reason may quote a task's output.
const MAX_REASON_BYTES: usize = 600;

pub fn condition(severity: Severity, state: &str) -> Condition {
    explained(severity, state, "")
}

pub fn explained(severity: Severity, state: &str, reason: &str) -> Condition {
    let reason = abridged_to(reason, MAX_REASON_BYTES).into();
    Condition { severity: severity.into(), state: state.into(), reason, ..Condition::default() }
}

/// Marks the condition of a service that is meant to run no task at the moment.
pub fn resting(rest: Rest, condition: Condition) -> Condition {
    Condition { rest: rest.into(), ..condition }
}

/// A condition for the list of problems. Commands in `remedy` stand between backticks.
pub fn problem(code: ProblemCode, severity: Severity, state: &str, reason: &str, remedy: &str) -> Condition {
    Condition { code: code.into(), remedy: remedy.into(), ..explained(severity, state, reason) }
}

pub fn warning(code: ProblemCode, state: &str, reason: &str, remedy: &str) -> Condition {
    problem(code, Severity::Warning, state, reason, remedy)
}

pub fn critical(code: ProblemCode, state: &str, reason: &str, remedy: &str) -> Condition {
    problem(code, Severity::Critical, state, reason, remedy)
}

/// Turns the advice at the end of a warning into a remedy.
pub fn sentence(advice: &str) -> String {
    let mut letters = advice.chars();
    let initial = String::from_iter(letters.next()).to_uppercase();
    format!("{initial}{}.", letters.as_str().replace('"', "`"))
}

/// The first of the most urgent conditions.
pub fn worst(conditions: Vec<Condition>) -> Option<Condition> {
    conditions.into_iter().rev().max_by_key(Condition::severity)
}
