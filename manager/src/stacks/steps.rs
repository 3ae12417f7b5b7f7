//! The order among the steps of a rollout: which one waits for which, and which can no longer succeed.

use std::collections::BTreeMap;

use proto::model::{Dependency, Effect, Rollout, Stack, StackService, Step, StepState};
use raft_store::Tables;

use super::history;

pub(super) struct Steps<'a> {
    rollout: &'a Rollout,
    services: &'a [StackService],
    /// The states that are planned but not stored yet, by the name of the service.
    planned: BTreeMap<&'a str, StepState>,
}

/// A service of the current revision, with its step.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    /// The service's position in the revision.
    pub index: usize,
    pub wanted: &'a StackService,
    pub step: &'a Step,
}

impl<'a> Steps<'a> {
    pub fn of(view: &'a Tables, stack: &'a Stack) -> Self {
        let services = history::current(view, stack).map(|revision| revision.spec.services.as_slice());
        Self { rollout: &stack.rollout, services: services.unwrap_or_default(), planned: BTreeMap::new() }
    }

    /// Each service comes after its dependencies.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let steps = &self.rollout.steps;
        self.services.iter().enumerate().filter_map(|(index, wanted)| {
            let step = steps.get(wanted.name())?;
            Some(Entry { index, wanted, step })
        })
    }

    /// Lets the later steps of the same plan see a step's next state.
    pub fn assume(&mut self, entry: Entry<'a>, state: StepState) {
        self.planned.insert(entry.wanted.name(), state);
    }

    /// Returns the first dependency for which the step has to wait.
    pub fn awaited(&self, entry: Entry<'a>) -> Option<&'a Dependency> {
        entry.wanted.spec.dependencies.iter().find(|dependency| match self.step_of(dependency) {
            // A new service does not wait here for another new one. The orchestrator holds its tasks back
            // instead, so that all images are pulled at the same time.
            Some((StepState::Applied, Effect::Create)) => entry.step.effect != Effect::Create,
            Some((state, _)) => !state.has_ended(),
            None => false,
        })
    }

    /// Returns whether a dependency that the step needs has failed or was skipped.
    pub fn has_lost_dependency(&self, entry: Entry<'a>) -> bool {
        // A rollback takes each service back, whatever has become of the others.
        if self.rollout.is_rollback {
            return false;
        }

        let required = entry.wanted.spec.dependencies.iter().filter(|dependency| !dependency.is_optional);
        required
            .filter_map(|dependency| self.step_of(dependency))
            .any(|(state, _)| matches!(state, StepState::Failed | StepState::Skipped))
    }

    fn step_of(&self, dependency: &Dependency) -> Option<(StepState, Effect)> {
        let step = self.rollout.steps.get(&dependency.service)?;
        let planned = self.planned.get(dependency.service.as_str()).copied();
        Some((planned.unwrap_or(step.state), step.effect))
    }
}
