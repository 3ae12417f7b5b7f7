//! The control loop that carries rollouts out: it applies each service when its dependencies are done, records whether it has
//! converged, and removes obsolete objects at the end.
//!
//! New services do not wait here for other new services. The orchestrator holds their tasks back, so that all images are pulled
//! at the same time.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::model::{
    Dependency, Effect, Failure, Revision, Rollout, RolloutState, Stack, StackName, StackService, Step,
    StepState,
};
use raft_store::{Change, Object, Tables, Transaction};

use super::volumes;
use super::{begin, history, obsolete, on_behalf, service};
use crate::loops::orchestrator::{Convergence, convergence};
use crate::loops::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::security::audit::rollout_results;

/// An automatic rollback waits this long before it removes services, so that the client can read the output of the failed task.
const OUTPUT_GRACE: Duration = Duration::from_secs(5);
/// The time for which a stack without objects is kept, so that the client can read how its rollout has ended.
const EMPTY_STACK_GRACE: Duration = Duration::from_secs(60);

pub struct Rollouts;

#[derive(Debug)]
pub struct Action {
    stack: StackName,
    /// The number of the rollout. The action does not apply to a later one.
    rollout: u64,
    work: Work,
}

#[derive(Debug)]
enum Work {
    /// The index is that of the service in the current revision.
    Apply(usize),
    EndStep {
        service: String,
        state: StepState,
        failure: Option<Failure>,
    },
    RollBack {
        revision: u64,
        cause: Failure,
    },
    RemoveServices,
    Finish(RolloutState),
    Forget,
}

impl Reconciler for Rollouts {
    const NAME: &'static str = "rollouts";
    type Item = StackName;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<StackName> {
        let member = match change.object() {
            Object::Stack(stack) => return vec![stack.id.clone()],
            Object::Node(_) => {
                let (before, after) = versions(change, Object::as_node);
                let has_changed = before.map(|it| it.status.state) != after.map(|it| it.status.state);
                let waiting = has_changed.then(|| view.stacks().filter(|it| it.rollout.is_in_progress()));
                return waiting.into_iter().flatten().map(|stack| stack.id.clone()).collect();
            }
            Object::Task(task) => &task.service_annotations,
            Object::Service(service) => &service.spec.annotations,
            Object::Network(network) => &network.spec.annotations,
            Object::DataObject(version) => &version.spec.annotations,
            _ => return Vec::new(),
        };
        let stack = member.stack().and_then(|name| view.stack(name));
        let stack =
            stack.filter(|stack| stack.rollout.is_in_progress() || change.object().as_task().is_none());
        Vec::from_iter(stack.map(|stack| stack.id.clone()))
    }

    fn plan(&self, view: &Tables, items: &WorkItems<StackName>, now: SystemTime) -> Plan<StackName, Action> {
        let stacks = match items {
            WorkItems::All => Vec::from_iter(view.stacks()),
            WorkItems::Only(names) => names.iter().filter_map(|name| view.stack(name.as_str())).collect(),
        };
        let mut plan = Plan::default();
        for stack in stacks {
            let mut planner = Planner::new(view, stack, now);
            planner.plan();
            let action = |work| Action { stack: stack.id.clone(), rollout: stack.rollout.number, work };
            plan.actions.extend(planner.work.into_iter().map(action));
            plan.wake_ups.extend(planner.wake_ups.into_iter().min().map(|at| (at, stack.id.clone())));
        }
        plan
    }

    fn apply(&self, Action { stack, rollout, work }: &Action, _: SystemTime, tx: &mut Transaction) {
        let Some(stack) = tx.stack(stack.as_str()).filter(|it| it.rollout.number == *rollout) else { return };
        let mut stack = Stack::clone(stack);
        match work {
            Work::Apply(index) => apply_service(tx, &mut stack, *index),
            Work::EndStep { service, state, failure } => {
                let Some(step) = stack.rollout.steps.get_mut(service) else { return };
                (step.state, step.since, step.failure) = (*state, tx.now(), failure.clone());

                let is_restored = stack.rollout.cause.is_some() && step.effect == Effect::Update;
                if is_restored && *state == StepState::Done {
                    service::forget_failed_spec(tx, service);
                }
            }
            Work::RollBack { revision, cause } => {
                let roll_back =
                    |tx: &mut _| begin::roll_back_automatically(tx, stack.id.as_str(), *revision, cause);
                let mut trial = tx.trial();
                let allowed =
                    roll_back(&mut trial).and_then(|_| on_behalf::check_fallback(&trial, &stack.rollout));
                let Err(error) = allowed.and_then(|()| roll_back(tx)) else {
                    return rollout_results::record_fallback(tx, &stack, *revision);
                };
                stack.rollout.fallback = None;
                let warning = format!("the stack cannot be rolled back: {error}");
                rollout_results::record_deploy(tx, &stack, &warning);
                stack.rollout.warnings.push(warning);
            }
            Work::RemoveServices => stack.rollout.obsolete.services.iter().for_each(|id| tx.remove(id)),
            Work::Finish(RolloutState::Failed) => history::set_state(&mut stack, RolloutState::Failed),
            Work::Finish(state) => {
                let warnings = obsolete::remove_resources(tx, &stack.rollout.obsolete);
                if *state == RolloutState::Removing {
                    volumes::forget_unused(tx, &stack);
                    return history::forget(tx, &stack);
                }
                stack.rollout.warnings.extend(warnings);
                stack.rollout.warnings.extend(volumes::after_rollout(tx, &stack));
                history::set_state(&mut stack, *state);
            }
            Work::Forget => return history::forget(tx, &stack),
        }
        rollout_results::record_stack(tx, &stack);
        tx.update(stack);
    }
}

fn apply_service(tx: &mut Transaction, stack: &mut Stack, index: usize) {
    let Some(revision) = tx.revision(&stack.revision_id(stack.revision())).cloned() else { return };
    let (wanted, kind) = (&revision.spec.services[index], super::kind::Kind::of(&stack.rollout));
    let allowed = on_behalf::check_step(tx, &stack.rollout, wanted);
    let step = stack.rollout.steps.get_mut(wanted.name());
    let Some(step) = step.filter(|step| step.state == StepState::Waiting) else { return };
    step.since = tx.now();
    match allowed.and_then(|()| service::apply(tx, wanted, step, kind)) {
        Ok(_) => (step.state, step.replicas) = (StepState::Applied, service::replicas(&wanted.spec)),
        Err(error) => {
            let failure = Failure { service: wanted.name().into(), reason: error.to_string(), task: None };
            (step.state, step.failure) = (StepState::Failed, Some(failure));
        }
    }
}

/// Returns a phrase about each service whose step has not ended.
pub fn progress(view: &Tables, stack: &Stack, now: SystemTime) -> BTreeMap<String, String> {
    let planner = Planner::new(view, stack, now);
    let is_stopping = obsolete::is_stopping(view, &stack.rollout.displaced);
    let has_begun = stack.rollout.steps.values().any(|step| step.state != StepState::Waiting);
    let describe = |(_, wanted, step): (usize, &StackService, &Step)| {
        let phrase = match step.state {
            StepState::Waiting => match planner.awaited(wanted, step) {
                _ if is_stopping => "waits for old tasks to stop".into(),
                Some(dependency) if has_begun => format!("waits for {}", dependency.service),
                _ => "pending".into(),
            },
            StepState::Applied => {
                let service = view.service_by_name(wanted.name())?;
                convergence(view, service, step.since, now).describe(view, service, now)
            }
            _ => return None,
        };
        Some((wanted.name().to_owned(), phrase))
    };
    planner.steps().filter_map(describe).collect()
}

struct Planner<'a> {
    view: &'a Tables,
    stack: &'a Stack,
    rollout: &'a Rollout,
    revision: Option<&'a Revision>,
    now: SystemTime,
    /// The states that this plan gives to steps.
    planned: BTreeMap<&'a str, StepState>,
    work: Vec<Work>,
    wake_ups: Vec<SystemTime>,
}

impl<'a> Planner<'a> {
    fn new(view: &'a Tables, stack: &'a Stack, now: SystemTime) -> Self {
        let revision = view.revision(&stack.revision_id(stack.revision())).map(|revision| &**revision);
        let (planned, work, wake_ups) = Default::default();
        Self { view, stack, rollout: &stack.rollout, revision, now, planned, work, wake_ups }
    }

    /// The services in the order of the revision, each with its index and its step.
    fn steps(&self) -> impl Iterator<Item = (usize, &'a StackService, &'a Step)> + use<'a> {
        let (services, steps) =
            (self.revision.into_iter().flat_map(|it| &it.spec.services), &self.rollout.steps);
        services.enumerate().filter_map(|(index, wanted)| Some((index, wanted, steps.get(wanted.name())?)))
    }

    fn plan(&mut self) {
        let rollout = self.rollout;
        if !rollout.is_in_progress() {
            if self.has_no_objects() && self.is_due(self.stack.meta.updated_at + EMPTY_STACK_GRACE) {
                self.work.push(Work::Forget);
            }
        } else if let Some((revision, cause)) = rollout.fallback.zip(rollout.failures().next()) {
            self.work.push(Work::RollBack { revision, cause: cause.clone() });
        } else if rollout.steps.values().all(|step| step.state.has_ended()) {
            self.plan_end();
        } else {
            let has_room = !obsolete::is_stopping(self.view, &rollout.displaced);
            self.steps().for_each(|(index, wanted, step)| self.plan_step(index, wanted, step, has_room));
        }
    }

    fn plan_step(&mut self, index: usize, wanted: &'a StackService, step: &Step, has_room: bool) {
        let name = wanted.name();
        let is_doomed =
            || wanted.spec.dependencies.iter().any(|it| self.has_failed(it) && self.is_needed(it));
        let (state, failure) = match step.state {
            StepState::Waiting if is_doomed() => (StepState::Skipped, None),
            StepState::Waiting if has_room && self.awaited(wanted, step).is_none() => {
                self.planned.insert(name, StepState::Applied);
                return self.work.push(Work::Apply(index));
            }
            StepState::Applied if step.effect == Effect::Create && is_doomed() => (StepState::Skipped, None),
            StepState::Applied => {
                let failure = |reason, task| Some(Failure { service: name.into(), reason, task });
                match self
                    .view
                    .service_by_name(name)
                    .map(|it| convergence(self.view, it, step.since, self.now))
                {
                    Some(Convergence::Progressing { wake_up, .. }) => return self.wake_ups.extend(wake_up),
                    Some(Convergence::Converged) => (StepState::Done, None),
                    Some(Convergence::Failed { reason, task }) => {
                        (StepState::Failed, failure(reason, task.map(|task| task.id.clone())))
                    }
                    None => (StepState::Failed, failure("somebody has removed it".into(), None)),
                }
            }
            _ => return,
        };
        self.planned.insert(name, state);
        self.work.push(Work::EndStep { service: name.into(), state, failure });
    }

    fn plan_end(&mut self) {
        let rollout = self.rollout;
        if rollout.failures().next().is_some() {
            self.work.push(Work::Finish(RolloutState::Failed));
        } else if rollout.obsolete.services.iter().any(|id| self.view.service(id).is_some()) {
            if rollout.cause.is_none() || self.is_due(rollout.started_at + OUTPUT_GRACE) {
                self.work.push(Work::RemoveServices);
            }
        } else if obsolete::is_released(self.view, rollout) {
            let is_removal = rollout.state == RolloutState::Removing;
            self.work.push(Work::Finish(if is_removal {
                RolloutState::Removing
            } else {
                RolloutState::Deployed
            }));
        }
    }

    /// Returns the first dependency for whose step that of `wanted` has to wait.
    fn awaited<'s>(&self, wanted: &'s StackService, step: &Step) -> Option<&'s Dependency> {
        wanted.spec.dependencies.iter().find(|dependency| match self.step_of(dependency) {
            Some((StepState::Applied, Effect::Create)) => step.effect != Effect::Create,
            Some((state, _)) => !state.has_ended(),
            None => false,
        })
    }

    fn step_of(&self, dependency: &Dependency) -> Option<(StepState, Effect)> {
        let step = self.rollout.steps.get(&dependency.service)?;
        Some((self.planned.get(dependency.service.as_str()).copied().unwrap_or(step.state), step.effect))
    }

    fn has_failed(&self, dependency: &Dependency) -> bool {
        matches!(self.step_of(dependency), Some((StepState::Failed | StepState::Skipped, _)))
    }

    /// A rollback takes each service back, whatever has become of the others.
    const fn is_needed(&self, dependency: &Dependency) -> bool {
        !dependency.is_optional && !self.rollout.is_rollback
    }

    /// Docker's client removes a stack object by object.
    fn has_no_objects(&self) -> bool {
        let view = self.view;
        self.revision.is_none_or(|Revision { spec, data, .. }| {
            spec.services.iter().all(|service| view.service_by_name(service.name()).is_none())
                && spec
                    .networks
                    .iter()
                    .all(|network| view.network_by_name(&network.annotations.name).is_none())
                && data
                    .iter()
                    .filter_map(|id| view.data_object(id))
                    .all(|it| view.present_version(it).is_none())
        })
    }

    /// Asks for a wake-up if the time has not come yet.
    fn is_due(&mut self, at: SystemTime) -> bool {
        self.wake_ups.extend((at > self.now).then_some(at));
        at <= self.now
    }
}
