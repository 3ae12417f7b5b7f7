//! Judges the last deploy of a stack. A failed one includes the problem of the service that it blames.

use std::time::{Duration, SystemTime};

use proto::model::{DataStepKind, Failure, RolloutState, Stack, StepState};
use proto::stats::{Blame, Condition, Problem, ProblemCode, Severity};
use raft_store::Tables;

use super::services::{ROLLBACK_NOTICE, read_logs};
use super::{cause, incident};
use crate::error::enumerate;
use crate::features::stacks::progress;
use crate::rules::condition::{condition, problem, warning};
use crate::rules::placement::one_node;

const FAILED: &str = "deploy failed";
/// A deploy is stuck if neither its steps nor their tasks have changed for this time.
const STUCK_AFTER: Duration = Duration::from_mins(10);

/// Returns `None` if the stack's revision has been deployed successfully.
pub fn judge_rollout(view: &Tables, stack: &Stack, now: SystemTime) -> Option<Condition> {
    let rollout = &stack.rollout;
    let has_run_before = stack.history.last().is_some_and(|last| last.state == RolloutState::Deployed);

    match rollout.state {
        RolloutState::Deploying => {
            stuck(view, stack, now).or_else(|| Some(condition(Severity::Changing, "deploying")))
        }
        RolloutState::Removing => Some(condition(Severity::Changing, "removing")),
        RolloutState::Failed if let Some(step) = &rollout.data_step => {
            let remedy = match step.kind {
                DataStepKind::Checkpoint => "Fix the cause and deploy it again.".into(),
                DataStepKind::Revert | DataStepKind::PartialRevert => format!(
                    "Fix the cause and try again: `swarmctl stack rollback --with-data {} {}`",
                    stack.id, step.revision
                ),
            };
            Some(warning(ProblemCode::DeployFailed, FAILED, rollout.data_failure()?, &remedy))
        }
        // The project is not at fault, and a rollback would undo a good deploy. The services list their own
        // trouble, for as long as it lasts.
        RolloutState::Failed if has_run_before => None,
        RolloutState::Failed => {
            let name = &stack.id;
            let reason = rollout.failures().next().map(|it| cause::of_lasting_failure(view, it));
            let reason = reason.unwrap_or_default();
            let remedy = if stack.history.iter().any(|earlier| earlier.state == RolloutState::Deployed) {
                format!("Fix the cause and deploy it again, or go back: `swarmctl stack rollback {name}`")
            } else {
                "Fix the cause and deploy it again.".into()
            };
            let incident = rollout.failures().next().and_then(|failure| incident::of_deploy(view, failure));
            let blame = rollout.failures().next().map(|failure| blame(failure, false));
            Some(Condition {
                incident,
                blame,
                ..warning(ProblemCode::DeployFailed, FAILED, &reason, &remedy)
            })
        }
        RolloutState::Deployed if rollout.started_at + ROLLBACK_NOTICE > now => {
            let failure = rollout.cause.as_ref()?;
            let reason = cause::of_deploy(view, failure);
            let remedy = "The deploy was taken back. Fix the cause and deploy again.";
            let incident = incident::of_deploy(view, failure);
            let blame = Some(blame(failure, true));
            Some(Condition {
                incident,
                blame,
                ..warning(ProblemCode::DeployFailed, "rolled back", &reason, remedy)
            })
        }
        RolloutState::Deployed => None,
    }
}

/// A checkpoint may take hours, and its operations have problems of their own.
fn stuck(view: &Tables, stack: &Stack, now: SystemTime) -> Option<Condition> {
    let rollout = &stack.rollout;
    let applied = rollout.steps.iter().filter(|(_, step)| step.state == StepState::Applied);
    let services = applied.filter_map(|(name, _)| view.services().by_name(name));
    let tasks = services.flat_map(|service| view.tasks().by_service(&service.id));
    let changes = rollout.steps.values().map(|step| step.since).chain(tasks.map(|task| task.status.since()));
    if rollout.data_step.is_some() || changes.fold(rollout.started_at, SystemTime::max) + STUCK_AFTER > now {
        return None;
    }

    let phrases = progress(view, stack, now);
    let at_work = phrases.iter().filter(|(name, _)| rollout.steps[*name].state == StepState::Applied);
    let details = match Vec::from_iter(at_work.map(|(name, phrase)| format!("{name} ({phrase})"))) {
        details if details.is_empty() => "old tasks to stop".into(),
        details => enumerate(&details),
    };
    let reason = format!("it has made no progress for over ten minutes, and waits for {details}");
    let name = &stack.id;
    let remedy = format!(
        "Read its output: `swarmctl stack logs {name}`. To stop waiting, deploy or roll back with `--force`."
    );
    Some(warning(ProblemCode::DeployStuck, "deploy stuck", &reason, &remedy))
}

/// Judges a stack that has to run on one node. A move or a failover of a part of its data can split it.
pub(super) fn judge_placement(view: &Tables, stack: &Stack) -> Option<Condition> {
    let spec = one_node::spec_of(view, stack.id.as_str()).filter(|_| !stack.rollout.is_in_progress())?;
    let home = one_node::node(view, spec)?;
    let hostname = |id| view.node(id).map(|node| node.hostname().to_owned());

    let with_data = Vec::from_iter(one_node::nodes_with_data(view, spec).into_iter().filter_map(hostname));
    if with_data.len() > 1 {
        let reason = format!("it needs one node, but its data is on {}", enumerate(&with_data));
        let remedy = "Bring its volumes together with `swarmctl volume move`, and deploy it again.";
        return Some(warning(ProblemCode::StackSplit, "split", &reason, remedy));
    }

    let services = spec.services.iter().filter_map(|wanted| view.services().by_name(wanted.name()));
    let strays = services.filter(|service| one_node::strays(view, service, &home.id).next().is_some());
    let names = Vec::from_iter(strays.map(|service| service.name().to_owned()));
    (!names.is_empty()).then(|| {
        let reason =
            format!("it needs one node, but {} has no task of {}", home.hostname(), enumerate(&names));
        let remedy = format!("Bring them together: `swarmctl stack restart --stack {}`", stack.id);
        warning(ProblemCode::StackSplit, "split", &reason, &remedy)
    })
}

/// The name of the service whose trouble is listed as this failed deploy.
pub fn included_service(problem: &Problem) -> Option<&str> {
    let blame = problem.condition.as_ref()?.blame.as_ref()?;
    (!blame.is_taken_back).then_some(&blame.service_name)
}

/// Returns one condition for a failed deploy and the trouble of a service, if they are the same fault.
pub(super) fn merge(deploy: &Condition, service: &str, trouble: &Condition) -> Option<Condition> {
    let blame = deploy.blame.as_ref()?;
    if trouble.severity() < Severity::Warning || blame.service_name != service {
        return None;
    }
    if trouble.code() == ProblemCode::UpdateRolledBack {
        return Some(deploy.clone());
    }
    // Once a deploy has been taken back, any other trouble belongs to the previous version.
    if blame.is_taken_back {
        return None;
    }

    // The same sentence is not shown twice.
    let reason = if deploy.reason.contains(cause::without_node(&trouble.reason)) {
        deploy.reason.clone()
    } else {
        format!("{}; now: {}", deploy.reason, trouble.reason)
    };
    let remedy = match trouble.code() {
        // The stack's remedy already says how to try again.
        ProblemCode::UpdatePaused | ProblemCode::JobFailed => read_logs(service),
        _ => trouble.remedy.trim_end_matches('.').into(),
    };
    let remedy = format!("{remedy}. {}", deploy.remedy);
    Some(Condition {
        incident: trouble.incident.clone().or_else(|| deploy.incident.clone()),
        blame: Some(blame.clone()),
        ..problem(ProblemCode::DeployFailed, trouble.severity(), FAILED, &reason, &remedy)
    })
}

fn blame(failure: &Failure, is_taken_back: bool) -> Blame {
    Blame { service_name: failure.service.clone(), is_taken_back }
}
