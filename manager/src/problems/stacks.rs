//! Judges the last deploy of a stack. Its services have problems of their own.

use std::time::SystemTime;

use proto::model::{Failure, RolloutState, Stack};
use proto::stats::{Condition, ProblemCode, Severity};

use super::services::ROLLBACK_NOTICE;
use crate::condition::{condition, warning};

/// Returns `None` if the last deploy has succeeded.
pub fn judge_rollout(stack: &Stack, now: SystemTime) -> Option<Condition> {
    let rollout = &stack.rollout;
    let describe = |failure: &Failure| format!("{}: {}", failure.service, failure.reason);

    match rollout.state {
        RolloutState::Deploying => Some(condition(Severity::Changing, "deploying")),
        RolloutState::Removing => Some(condition(Severity::Changing, "removing")),
        RolloutState::Failed => {
            let name = &stack.id;
            let reason = rollout.failures().next().map(describe).unwrap_or_default();
            let remedy =
                format!("Fix the cause and deploy it again, or go back: `swarmctl stack rollback {name}`");
            Some(warning(ProblemCode::DeployFailed, "deploy failed", &reason, &remedy))
        }
        RolloutState::Deployed if rollout.started_at + ROLLBACK_NOTICE > now => {
            let reason = describe(rollout.cause.as_ref()?);
            let remedy = "The deploy was taken back. Fix the cause and deploy again.";
            Some(warning(ProblemCode::DeployFailed, "rolled back", &reason, remedy))
        }
        RolloutState::Deployed => None,
    }
}
