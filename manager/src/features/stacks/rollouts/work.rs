//! The changes that advance a rollout, and how each is written to the store.

use std::time::Duration;

use proto::model::{
    DataStep, DataStepKind, Effect, Failure, Rollout, RolloutState, Stack, StackService, StepState,
};
use raft_store::Transaction;

use crate::error::Error;
use crate::features::stacks::abort;
use crate::features::stacks::data_step::{checkpoint, revert};
use crate::features::stacks::kind::Kind;
use crate::features::stacks::moved_ports::MovedPorts;
use crate::features::stacks::{
    begin, history, interim, obsolete, on_behalf, replica_count, reservations, service, switches, volumes,
};
use crate::infra::audit::rollout_results;
use crate::rules::rights::policy_limits::replaced;

#[derive(Debug)]
pub(super) enum Work {
    /// Records the result of a checkpoint or a revert.
    EndDataStep(Result<(), String>),
    /// Creates or updates the service at this position of the current revision.
    ApplyService { index: usize },
    /// Records the result of a service's step.
    EndStep { service: String, end: StepEnd },
    /// Replaces the rollout with an automatic rollback.
    RollBack { revision: u64, cause: Failure },
    /// Fails whatever has not ended within this time limit.
    TimeOut(Duration),
    /// Ends the rollout as failed.
    Fail,
    /// Removes the obsolete services.
    RemoveServices,
    /// Removes the other obsolete objects, and ends the rollout as deployed.
    FinishDeploy,
    /// Removes the other obsolete objects, and the stack itself.
    FinishRemoval,
    /// Removes a stack that has no objects left.
    Forget,
}

#[derive(Debug)]
pub(super) enum StepEnd {
    Done,
    Failed(Failure),
    Skipped,
}

impl StepEnd {
    pub const fn state(&self) -> StepState {
        match self {
            Self::Done => StepState::Done,
            Self::Failed(_) => StepState::Failed,
            Self::Skipped => StepState::Skipped,
        }
    }
}

impl Work {
    pub fn apply(&self, tx: &mut Transaction, mut stack: Stack) {
        match self {
            Self::EndDataStep(result) => {
                let Some(step) = stack.rollout.data_step.clone() else { return };
                match result {
                    Ok(()) => finish_data_step(tx, &mut stack, step),
                    Err(cause) => fail_data_step(tx, &mut stack, step, cause),
                }
                save(tx, stack);
            }
            Self::ApplyService { index } => {
                apply_service(tx, &mut stack, *index);
                save(tx, stack);
            }
            Self::EndStep { service, end } => end_step(tx, stack, service, end),
            Self::RollBack { revision, cause } => match roll_back(tx, &stack, *revision, cause) {
                Ok(()) => rollout_results::record_fallback(tx, &stack, *revision),
                Err(error) => abandon_fallback(tx, stack, &error),
            },
            Self::TimeOut(timeout) => {
                let cause =
                    format!("the deploy reached its time limit of {}", proto::units::duration(*timeout));
                match stack.rollout.data_step.clone() {
                    Some(step) => fail_data_step(tx, &mut stack, step, &cause),
                    None => abort::end_steps(tx, &mut stack, &cause),
                }
                save(tx, stack);
            }
            Self::Fail => {
                replaced::restore_stack(tx, stack.id.as_str());
                history::set_state(&mut stack, RolloutState::Failed);
                save(tx, stack);
            }
            Self::RemoveServices => {
                for service in &stack.rollout.obsolete.services {
                    tx.remove(service);
                }
                save(tx, stack);
            }
            Self::FinishDeploy => finish_deploy(tx, stack),
            Self::FinishRemoval => finish_removal(tx, &stack),
            Self::Forget => forget(tx, &stack),
        }
    }
}

fn finish_data_step(tx: &mut Transaction, stack: &mut Stack, mut step: DataStep) {
    if step.kind == DataStepKind::Checkpoint {
        return finish_checkpoint(tx, stack, step);
    }
    stack.rollout.data_step = None;
    stack.rollout.displaced.iter().for_each(|service| tx.remove(service));

    // All newer code goes at once, so that no command can start it. Tasks still wait for their dependencies.
    revert::conclude(tx, stack, &mut step);
    stack.rollout.obsolete.services.iter().for_each(|service| tx.remove(service));

    let Some(revision) = history::current(tx, stack).cloned() else { return };
    for (index, wanted) in revision.spec.services.iter().enumerate() {
        apply_service(tx, stack, index);
        service::forget_failed_spec(tx, wanted.name());
    }
}

fn finish_checkpoint(tx: &mut Transaction, stack: &mut Stack, step: DataStep) {
    let revision = history::current(tx, stack).cloned();
    let services = revision.as_ref().map(|revision| revision.spec.services.as_slice()).unwrap_or_default();
    let rollout = &stack.rollout;

    let displace = |tx: &mut Transaction| {
        rollout.displaced.iter().for_each(|service| tx.remove(service));
        reservations::make(tx, rollout, services)
    };

    let mut trial = tx.trial();
    let allowed = displace(&mut trial).and_then(|()| on_behalf::check_beginning(&trial, rollout));
    if let Err(error) = allowed.and_then(|()| displace(tx)) {
        return fail_data_step(tx, stack, step, &error.to_string());
    }

    stack.rollout.data_step = None;
    checkpoint::record(tx, stack, &step);
}

fn fail_data_step(tx: &mut Transaction, stack: &mut Stack, mut step: DataStep, cause: &str) {
    if step.kind != DataStepKind::Checkpoint {
        revert::conclude(tx, stack, &mut step);
    }
    let consequence = match step.kind {
        DataStepKind::Checkpoint => {
            checkpoint::abandon(tx, stack);
            "the checkpoint has failed, so no service has changed"
        }
        DataStepKind::Revert => {
            revert::resume(tx, stack);
            "no data has gone back, so the services start as they were"
        }
        DataStepKind::PartialRevert => "only a part of the data has gone back, so the services stay stopped",
    };
    let failure = format!("{consequence}: {cause}");

    rollout_results::record_deploy(tx, stack, &failure);
    replaced::restore_stack(tx, stack.id.as_str());
    stack.rollout.steps.values_mut().for_each(|step| step.state = StepState::Skipped);
    stack.rollout.data_step = Some(DataStep { failure: Some(failure), ..step });
    history::set_state(stack, RolloutState::Failed);
}

fn apply_service(tx: &mut Transaction, stack: &mut Stack, index: usize) {
    let Some(revision) = history::current(tx, stack).cloned() else { return };
    let services = &revision.spec.services;
    let wanted = &services[index];
    let Some(mut step) = stack.rollout.steps.get(wanted.name()).cloned() else { return };
    if step.state != StepState::Waiting {
        return;
    }

    step.since = tx.now();
    let allowed = on_behalf::check_step(tx, &stack.rollout, services, wanted);
    let applied = allowed.and_then(|()| interim::apply(tx, &stack.rollout, services, wanted, &step));
    match applied {
        Ok(()) => {
            step.state = StepState::Applied;
            step.replicas = replica_count::replicas(&wanted.spec);
        }
        Err(error) => {
            step.state = StepState::Failed;
            step.failure =
                Some(Failure { service: wanted.name().into(), reason: error.to_string(), task: None });
        }
    }
    stack.rollout.steps.insert(wanted.name().into(), step);
}

fn switch_to(
    tx: &mut Transaction,
    rollout: &Rollout,
    services: &[StackService],
    taker: &str,
) -> Result<(), Error> {
    MovedPorts { rollout, services }.make_due(tx, taker)?;
    switches::make_due(tx, rollout, services, taker)
}

fn end_step(tx: &mut Transaction, mut stack: Stack, name: &str, end: &StepEnd) {
    if matches!(end, StepEnd::Done)
        && let Some(revision) = history::current(tx, &stack).cloned()
        && let Err(error) = switch_to(tx, &stack.rollout, &revision.spec.services, name)
    {
        let failure = Failure { service: name.into(), reason: error.to_string(), task: None };
        return end_step(tx, stack, name, &StepEnd::Failed(failure));
    }

    let kind = Kind::of(&stack.rollout);
    let Some(step) = stack.rollout.steps.get_mut(name) else { return };

    step.state = end.state();
    step.since = tx.now();
    step.failure = match end {
        StepEnd::Failed(failure) => Some(failure.clone()),
        StepEnd::Done | StepEnd::Skipped => None,
    };

    if kind == Kind::AutomaticRollback && step.effect == Effect::Update && step.state == StepState::Done {
        service::forget_failed_spec(tx, name);
    }
    save(tx, stack);
}

/// Tries the rollback on a copy first, because the loop commits `tx` even after an error.
fn roll_back(tx: &mut Transaction, stack: &Stack, revision: u64, cause: &Failure) -> Result<(), Error> {
    let name = stack.id.as_str();

    let mut trial = tx.trial();
    begin::roll_back_automatically(&mut trial, name, revision, cause)?;
    on_behalf::check_beginning(&trial, &stack.rollout)?;

    begin::roll_back_automatically(tx, name, revision, cause)?;
    restore_limits(tx, name);
    Ok(())
}

/// The policy limits return as soon as the rollback begins, since a token's deploy could replace it.
fn restore_limits(tx: &mut Transaction, name: &str) {
    replaced::restore_stack(tx, name);

    let target = tx.stacks().by_name(name).and_then(|stack| history::current(tx, stack)).cloned();
    for service in target.iter().flat_map(|revision| &revision.spec.services) {
        replaced::restore_service(tx, &service.spec);
    }
}

/// Lets the deploy continue as if it were not atomic.
fn abandon_fallback(tx: &mut Transaction, mut stack: Stack, error: &Error) {
    stack.rollout.fallback = None;

    let warning = format!("the stack cannot be rolled back: {error}");
    rollout_results::record_deploy(tx, &stack, &warning);
    stack.rollout.warnings.push(warning);
    save(tx, stack);
}

fn finish_deploy(tx: &mut Transaction, mut stack: Stack) {
    let still_in_use = obsolete::remove_resources(tx, &stack.rollout.obsolete);
    stack.rollout.warnings.extend(still_in_use);
    stack.rollout.warnings.extend(volumes::after_rollout(tx, &stack));

    // This rollout may have replaced an admin's rollout before all of its steps were applied.
    replaced::restore_stack(tx, stack.id.as_str());
    replaced::forget_stack(tx, stack.id.as_str());

    history::set_state(&mut stack, RolloutState::Deployed);
    save(tx, stack);
}

fn finish_removal(tx: &mut Transaction, stack: &Stack) {
    for reason in obsolete::remove_resources(tx, &stack.rollout.obsolete) {
        tracing::debug!(stack = %stack.id, %reason, "an object outlives its stack");
    }

    volumes::forget_unused(tx, stack);
    forget(tx, stack);
}

fn forget(tx: &mut Transaction, stack: &Stack) {
    replaced::forget_stack(tx, stack.id.as_str());
    history::forget(tx, stack);
}

fn save(tx: &mut Transaction, stack: Stack) {
    rollout_results::record_stack(tx, &stack);
    tx.update(stack);
}
