//! Tells a waiting client what each step of a rollout is doing.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{Stack, StepState};
use raft_store::Tables;

use super::obsolete;
use super::steps::Steps;
use crate::rules::tasks::convergence::convergence;

/// Returns a phrase about each service whose step has not ended.
pub fn progress(view: &Tables, stack: &Stack, now: SystemTime) -> BTreeMap<String, String> {
    let steps = Steps::of(view, stack);
    let is_stopping = obsolete::is_stopping(view, &stack.rollout.displaced);
    let has_begun = stack.rollout.steps.values().any(|step| step.state != StepState::Waiting);

    let mut phrases = BTreeMap::new();
    for entry in steps.entries() {
        let name = entry.wanted.name();
        let phrase = match entry.step.state {
            StepState::Waiting if stack.rollout.data_step.is_some() => "waits for the volumes".into(),
            StepState::Waiting if is_stopping => "waits for old tasks to stop".into(),
            StepState::Waiting => match steps.awaited(entry) {
                Some(service) if has_begun => format!("waits for {service}"),
                _ => "pending".into(),
            },
            StepState::Applied => {
                let Some(service) = view.services().by_name(name) else { continue };
                convergence(view, service, entry.step.since, now).describe(view, service, now)
            }
            StepState::Done | StepState::Failed | StepState::Skipped => continue,
        };
        phrases.insert(name.to_owned(), phrase);
    }
    phrases
}
