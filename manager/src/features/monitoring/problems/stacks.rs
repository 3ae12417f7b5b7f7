//! Judges the last deploy of a stack. A failed one includes the problem of the service that it blames.

use std::time::SystemTime;

use proto::model::{DataStepKind, Failure, RolloutState, Stack};
use proto::stats::{Blame, Condition, Problem, ProblemCode, Severity};
use raft_store::Tables;

use super::services::{ROLLBACK_NOTICE, read_logs};
use super::{cause, incident};
use crate::rules::condition::{condition, problem, warning};

const FAILED: &str = "deploy failed";

/// Returns `None` if the stack's revision has been deployed successfully.
pub fn judge_rollout(view: &Tables, stack: &Stack, now: SystemTime) -> Option<Condition> {
    let rollout = &stack.rollout;
    let describe = |failure: &Failure| cause::of_deploy(view, failure);
    let has_run_before = stack.history.last().is_some_and(|last| last.state == RolloutState::Deployed);

    match rollout.state {
        RolloutState::Deploying => Some(condition(Severity::Changing, "deploying")),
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
            let reason = rollout.failures().next().map(describe).unwrap_or_default();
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
            let reason = describe(failure);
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
