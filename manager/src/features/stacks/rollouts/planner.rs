//! Decides the next work for one stack.
//!
//! It is pure, and keeps nothing between calls, so a new leader continues where the last one has stopped.

use std::time::{Duration, SystemTime};

use proto::model::{DataStep, Effect, Failure, Revision, Rollout, RolloutState, Stack, StepState};
use raft_store::Tables;

use super::work::{StepEnd, Work};
use crate::features::stacks::kind::Kind;
use crate::features::stacks::steps::{Entry, Steps};
use crate::features::stacks::{abort, data_step, history, obsolete};
use crate::rules::tasks::convergence::{Convergence, convergence};

/// An automatic rollback waits this long before it removes services, so that the client can read the output
/// of the failed task.
const OUTPUT_GRACE: Duration = Duration::from_secs(5);
/// A stack without objects is kept this long, so that the client can read how its rollout has ended.
const EMPTY_STACK_GRACE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Next {
    pub work: Vec<Work>,
    /// The times at which the plan may change although the store does not.
    pub wake_ups: Vec<SystemTime>,
}

pub(super) fn plan(view: &Tables, stack: &Stack, now: SystemTime) -> Next {
    let mut planner = Planner { view, stack, now, steps: Steps::of(view, stack), next: Next::default() };

    let phase = Phase::of(&stack.rollout);
    // The migration may be working on the database that the rollback would restart.
    let awaits_migration =
        matches!(phase, Phase::FallingBack { .. }) && !abort::running_migrations(view, stack).is_empty();
    if let Some(timeout) = stack.rollout.timeout
        && (awaits_migration || matches!(phase, Phase::Copying(_) | Phase::Applying))
    {
        planner.add_at(stack.rollout.started_at + timeout, Work::TimeOut(timeout));
        if !planner.next.work.is_empty() {
            return planner.next;
        }
    }

    match phase {
        Phase::Copying(step) => {
            planner.next.work.extend(data_step::result(view, &stack.rollout, step).map(Work::EndDataStep));
        }
        Phase::Applying => planner.plan_steps(),
        Phase::FallingBack { .. } if awaits_migration => {}
        Phase::FallingBack { revision, cause } => {
            planner.add(Work::RollBack { revision, cause: cause.clone() });
        }
        Phase::Failing => planner.add(Work::Fail),
        Phase::CleaningUp => planner.plan_cleanup(),
        Phase::Ended => planner.plan_expiry(),
    }
    planner.next
}

enum Phase<'a> {
    /// No service changes before the data step has succeeded.
    Copying(&'a DataStep),
    /// Some steps have not ended.
    Applying,
    /// A step of an atomic deploy has failed. The other steps no longer matter.
    FallingBack {
        revision: u64,
        cause: &'a Failure,
    },
    /// All steps have ended, and some have failed. The obsolete objects stay.
    Failing,
    /// All steps have succeeded. A removal has no steps, so it begins here.
    CleaningUp,
    Ended,
}

impl<'a> Phase<'a> {
    fn of(rollout: &'a Rollout) -> Self {
        if !rollout.is_in_progress() {
            return Self::Ended;
        }
        if let Some(step) = &rollout.data_step {
            return Self::Copying(step);
        }

        let failure = rollout.failures().next();
        if let Some(cause) = failure
            && let Some(revision) = rollout.fallback
        {
            Self::FallingBack { revision, cause }
        } else if rollout.steps.values().any(|step| !step.state.has_ended()) {
            Self::Applying
        } else if failure.is_some() {
            Self::Failing
        } else {
            Self::CleaningUp
        }
    }
}

struct Planner<'a> {
    view: &'a Tables,
    stack: &'a Stack,
    now: SystemTime,
    steps: Steps<'a>,
    next: Next,
}

impl<'a> Planner<'a> {
    fn plan_steps(&mut self) {
        // The tasks of displaced services hold ports, addresses or volumes that the new tasks need.
        let is_stopping = obsolete::is_stopping(self.view, &self.stack.rollout.displaced);

        for entry in self.steps.entries() {
            match entry.step.state {
                StepState::Waiting => {
                    if self.steps.has_lost_dependency(entry) {
                        self.end_step(entry, StepEnd::Skipped);
                    } else if !is_stopping && self.steps.awaited(entry).is_none() {
                        self.steps.assume(entry, StepState::Applied);
                        self.add(Work::ApplyService { index: entry.index });
                    }
                }
                StepState::Applied => self.plan_applied_step(entry),
                StepState::Done | StepState::Failed | StepState::Skipped => {}
            }
        }
    }

    fn plan_applied_step(&mut self, entry: Entry<'a>) {
        // A new service is created before its dependencies are done, and its tasks would wait forever.
        if entry.step.effect == Effect::Create && self.steps.has_lost_dependency(entry) {
            self.end_step(entry, StepEnd::Skipped);
            return;
        }

        let name = entry.wanted.name();
        let failed = |reason, task| StepEnd::Failed(Failure { service: name.into(), reason, task });
        let Some(service) = self.view.services().by_name(name) else {
            self.end_step(entry, failed("somebody has removed it".into(), None));
            return;
        };

        match convergence(self.view, service, entry.step.since, self.now) {
            Convergence::Progressing { wake_up, .. } => self.next.wake_ups.extend(wake_up),
            Convergence::Converged => self.end_step(entry, StepEnd::Done),
            Convergence::Failed { reason, task } => {
                self.end_step(entry, failed(reason, task.map(|task| task.id.clone())));
            }
        }
    }

    /// Services are removed first, since their tasks use the networks, secrets and configs.
    fn plan_cleanup(&mut self) {
        let rollout = &self.stack.rollout;

        if rollout.obsolete.services.iter().any(|id| self.view.service(id).is_some()) {
            match Kind::of(rollout) {
                Kind::AutomaticRollback => {
                    self.add_at(rollout.started_at + OUTPUT_GRACE, Work::RemoveServices);
                }
                // A removal has stopped its services, which keep their addresses until the last task has ended.
                _ if rollout.state == RolloutState::Removing
                    && obsolete::is_stopping(self.view, &rollout.obsolete.services) => {}
                Kind::Deploy | Kind::Rollback => self.add(Work::RemoveServices),
            }
        } else if obsolete::is_released(self.view, rollout) {
            match rollout.state {
                RolloutState::Removing => self.add(Work::FinishRemoval),
                _ => self.add(Work::FinishDeploy),
            }
        }
    }

    /// Docker's client removes a stack object by object, and leaves the stack's own object behind.
    fn plan_expiry(&mut self) {
        let revision = history::current(self.view, self.stack);
        if revision.is_none_or(|revision| !has_objects(self.view, revision)) {
            self.add_at(self.stack.meta.updated_at + EMPTY_STACK_GRACE, Work::Forget);
        }
    }

    fn end_step(&mut self, entry: Entry<'a>, end: StepEnd) {
        self.steps.assume(entry, end.state());
        self.add(Work::EndStep { service: entry.wanted.name().into(), end });
    }

    fn add(&mut self, work: Work) {
        self.next.work.push(work);
    }

    /// Asks for a wake-up instead if the work is not due yet.
    fn add_at(&mut self, due: SystemTime, work: Work) {
        if due <= self.now {
            self.add(work);
        } else {
            self.next.wake_ups.push(due);
        }
    }
}

/// Returns whether any object of the revision still exists.
fn has_objects(view: &Tables, Revision { spec, data, .. }: &Revision) -> bool {
    let mut versions = data.iter().filter_map(|id| view.data_objects().get(id));

    spec.services.iter().any(|service| view.services().by_name(service.name()).is_some())
        || spec.networks.iter().any(|network| view.networks().by_name(&network.annotations.name).is_some())
        || versions.any(|version| view.data_objects().present_version(version).is_some())
}
