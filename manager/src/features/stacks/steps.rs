//! The order among the steps of a rollout: which one waits for which, and which can no longer succeed.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{Dependency, Effect, Rollout, Stack, StackService, Step, StepState};
use raft_store::Tables;

use super::moved_ports::MovedPorts;
use super::{history, obsolete, switches};

pub(super) struct Steps<'a> {
    rollout: &'a Rollout,
    services: &'a [StackService],
    /// For each service that gives up routes or ports, the services that have to run first.
    takers: BTreeMap<&'a str, Vec<&'a str>>,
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
        let services = services.unwrap_or_default();
        let takers = awaited_takers(view, &stack.rollout, services);
        Self { rollout: &stack.rollout, services, takers, planned: BTreeMap::new() }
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

    /// Returns the first service for which the step has to wait.
    pub fn awaited(&self, entry: Entry<'a>) -> Option<&'a str> {
        match self.awaited_dependency(entry) {
            Some(dependency) => Some(&dependency.service),
            None => self.takers_of(entry).find(|(_, state)| !state.has_ended()).map(|(name, _)| name),
        }
    }

    fn awaited_dependency(&self, entry: Entry<'a>) -> Option<&'a Dependency> {
        entry.wanted.spec.dependencies.iter().find(|dependency| match self.step_of(dependency) {
            // A new service does not wait here for another new one. The orchestrator holds its tasks back
            // instead, so that all images are pulled at the same time.
            Some((StepState::Applied, Effect::Create)) => entry.step.effect != Effect::Create,
            Some((state, _)) => !state.has_ended(),
            None => false,
        })
    }

    /// Returns whether a dependency that the step needs, or a taker of its routes or ports, has failed or was skipped.
    pub fn has_lost_dependency(&self, entry: Entry<'a>) -> bool {
        // A rollback takes each service back, whatever has become of the others.
        if self.rollout.is_rollback {
            return false;
        }

        let required = entry.wanted.spec.dependencies.iter().filter(|dependency| !dependency.is_optional);
        let dependencies = required.filter_map(|dependency| self.step_of(dependency)).map(|(state, _)| state);
        let takers = self.takers_of(entry).map(|(_, state)| state);
        dependencies.chain(takers).any(|state| matches!(state, StepState::Failed | StepState::Skipped))
    }

    /// Planned states do not count here, because the switch at the end of a taker's step may still fail.
    fn takers_of(&self, entry: Entry<'a>) -> impl Iterator<Item = (&'a str, StepState)> {
        let names = self.takers.get(entry.wanted.name()).into_iter().flatten();
        names.filter_map(|name| Some((*name, self.rollout.steps.get(*name)?.state)))
    }

    fn step_of(&self, dependency: &Dependency) -> Option<(StepState, Effect)> {
        let step = self.rollout.steps.get(&dependency.service)?;
        let planned = self.planned.get(dependency.service.as_str()).copied();
        Some((planned.unwrap_or(step.state), step.effect))
    }
}

/// Leaves out every wait that could lead in a circle.
fn awaited_takers<'a>(
    view: &Tables,
    rollout: &'a Rollout,
    services: &'a [StackService],
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let switches = switches::pending(view, rollout, services);
    let moves = MovedPorts { rollout, services }.pending(view);

    // The givers, and all that depend on one. Dependencies come first in the list.
    let mut delayed = BTreeSet::new();
    for service in services {
        let is_giver = switches.iter().any(|switch| switch.is_giver(service.name()))
            || moves.iter().any(|it| it.giver.name() == service.name());
        if is_giver || service.spec.dependencies.iter().any(|it| delayed.contains(it.service.as_str())) {
            delayed.insert(service.name());
        }
    }

    let mut awaited = BTreeMap::<_, Vec<_>>::new();
    for switch in &switches {
        let names = services.iter().map(StackService::name);
        let takers = names.filter(|name| switch.is_taker(name) && !delayed.contains(name));

        for giver in
            services.iter().filter(|it| switch.is_giver(it.name()) && !drops_claim(view, services, it))
        {
            awaited.entry(giver.name()).or_default().extend(takers.clone());
        }
    }
    for moved in moves.iter().filter(|it| !delayed.contains(it.taker)) {
        let giver = services.iter().find(|it| it.name() == moved.giver.name());
        if let Some(giver) = giver.filter(|it| !drops_claim(view, services, it)) {
            awaited.entry(giver.name()).or_default().push(moved.taker);
        }
    }
    awaited
}

/// Returns whether the service gives up something without which a taker may not start.
fn drops_claim(view: &Tables, services: &[StackService], wanted: &StackService) -> bool {
    let kept = BTreeSet::from_iter(obsolete::claims(&wanted.spec));
    let stored = view.services().by_name(wanted.name());
    stored
        .is_some_and(|stored| obsolete::blocking_claims(stored, services).any(|claim| !kept.contains(&claim)))
}
