//! Lists the problems that this node sees by itself: that it has no manager, and what it has subtracted.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use engine::network::{Cause, Subtraction};
use proto::local::GetStatusResponse;
use proto::model::TaskId;
use proto::stats::{Condition, Count, Problem, ProblemCode, Severity};
use proto::units;

use super::display_name;
use crate::status::Status;

/// The number of tasks that a problem names.
const MAX_NAMED: usize = 10;

/// `hostname` is this node's.
pub fn status(
    status: &Status,
    hostname: &str,
    subtractions: &[Subtraction],
    now: SystemTime,
) -> GetStatusResponse {
    let mut problems = Vec::from_iter(no_manager(status, hostname));

    // A task is listed once for each of its networks, and not all of them know its name.
    let mut by_task = BTreeMap::<&TaskId, &Subtraction>::new();
    for subtraction in subtractions {
        let known = by_task.entry(&subtraction.task).or_insert(subtraction);
        if known.endpoint.task_name.is_empty() {
            *known = subtraction;
        }
    }

    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    let mut count = Count { healthy: status.tasks_running, total: status.tasks_running };
    for subtraction in by_task.into_values() {
        match subtraction.cause {
            Cause::Silent(silence) => {
                by_node.entry(&subtraction.endpoint.node).or_default().push((subtraction, silence.since));
            }
            Cause::Withdrawn | Cause::Ended if status.has_manager => {}
            Cause::Withdrawn => {
                count.healthy = count.healthy.saturating_sub(1);
                problems.push(restarting(subtraction));
            }
            Cause::Ended => {
                count.total += 1;
                problems.push(ended(subtraction));
            }
        }
    }
    problems.extend(by_node.values().map(|tasks| silent(tasks, hostname, now)));

    GetStatusResponse { has_manager: status.has_manager, tasks: Some(count), problems }
}

fn no_manager(status: &Status, hostname: &str) -> Option<Problem> {
    if status.has_manager {
        return None;
    }

    let cause = if status.error.is_empty() { "it reaches no manager with a quorum" } else { &status.error };
    let condition = Condition {
        severity: Severity::Critical.into(),
        code: ProblemCode::NoManager.into(),
        state: "no manager".into(),
        reason: format!(
            "{cause}; it keeps its tasks running and avoids dead ones, but nothing can be changed"
        ),
        remedy: "Bring more than half of the managers back. `swarmctl info` lists their addresses.".into(),
        ..Condition::default()
    };
    let id = status.node_id.as_ref().map(ToString::to_string).unwrap_or_default();
    Some(problem("node", id, hostname.into(), condition))
}

fn restarting(subtraction: &Subtraction) -> Problem {
    let condition = Condition {
        severity: Severity::Warning.into(),
        code: ProblemCode::TaskRestarting.into(),
        state: "restarting".into(),
        reason: "it has exited or is unhealthy, so this node restarts it after its restart delay".into(),
        remedy: format!("See its output: `swarmctl container logs {}`", subtraction.task),
        ..Condition::default()
    };
    task_problem(subtraction, condition)
}

fn ended(subtraction: &Subtraction) -> Problem {
    let condition = Condition {
        severity: Severity::Warning.into(),
        code: ProblemCode::TasksFailing.into(),
        state: "ended".into(),
        reason: "this node does not restart it: it belongs to a job, its restart policy allows no further attempt, or its \
                 secrets or configs were lost in a restart of swarmd"
            .into(),
        remedy: format!("Bring the managers back. `swarmctl service logs {}` then shows its output.", subtraction.task),
        ..Condition::default()
    };
    task_problem(subtraction, condition)
}

fn task_problem(Subtraction { task, endpoint, .. }: &Subtraction, condition: Condition) -> Problem {
    Problem {
        stack: endpoint.stack.clone(),
        ..problem("task", task.to_string(), display_name(task, endpoint), condition)
    }
}

/// `tasks` are on one node, each with the beginning of its silence.
fn silent(tasks: &[(&Subtraction, SystemTime)], hostname: &str, now: SystemTime) -> Problem {
    let endpoint = &tasks[0].0.endpoint;
    let since = tasks.iter().map(|(_, since)| *since).min().unwrap_or(now);
    let duration = Duration::from_secs(now.duration_since(since).unwrap_or_default().as_secs().max(1));

    let mut effects = Vec::new();
    if let Some(names) = names(tasks, false) {
        effects.push(format!("{hostname} sends no new connections to {names}"));
    }
    if let Some(names) = names(tasks, true) {
        effects.push(format!("{hostname} still uses {names}, for lack of other tasks"));
    }

    let condition = Condition {
        severity: Severity::Warning.into(),
        code: ProblemCode::SilentBackends.into(),
        state: "tasks do not answer".into(),
        reason: format!("probes have been unanswered for {}, so {}", units::duration(duration), effects.join("; ")),
        remedy: "Check that machine, its tasks, and the network in between. A task is used again as soon as it answers."
            .into(),
        ..Condition::default()
    };
    problem("node", endpoint.node.to_string(), endpoint.peer.vtep.to_string(), condition)
}

fn names(tasks: &[(&Subtraction, SystemTime)], is_last_resort: bool) -> Option<String> {
    let selected = tasks.iter().map(|(task, _)| task).filter(|task| task.is_last_resort == is_last_resort);
    let mut names = Vec::from_iter(selected.map(|task| display_name(&task.task, &task.endpoint)));
    names.sort();

    let more = names.len().saturating_sub(MAX_NAMED);
    names.truncate(MAX_NAMED);
    names.extend((more > 0).then(|| format!("{more} more")));
    (!names.is_empty()).then(|| names.join(", "))
}

fn problem(kind: &str, id: String, name: String, condition: Condition) -> Problem {
    Problem { kind: kind.into(), id, name, condition: Some(condition), stack: String::new() }
}
