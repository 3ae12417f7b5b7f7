//! Stops, starts and restarts services of a stack. None of this makes a revision, and the orchestrator does the work.
//!
//! Each function takes the full names of services, or none for the whole stack. It returns the names of the services
//! whose progress the caller should follow.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Failure, JobState, RolloutState, Service, ServiceSpec, Stack, StepState};
use raft_store::{Tables, Transaction};

use super::data_step::check_data_is_settled;
use super::members::{self, Members};
use super::reservations::{awaits_step, check_may_start};
use crate::error::Error;
use crate::infra::audit::rollout_results;
use crate::rules::published_ports::Attempt;
use crate::rules::tasks::restart::has_ended_for_good;
use crate::rules::{capabilities, edit};

/// Services by their names.
type Selection = BTreeMap<String, Arc<Service>>;

pub fn stop(tx: &mut Transaction, stack: &str, names: &[String]) -> Result<Vec<String>, Error> {
    capabilities::check(tx, Capability::StoppedServices)?;
    let selection = select(tx, stack, names)?;

    for service in selection.values().filter(|service| !service.is_stopped()) {
        tx.update(Service { stopped_at: Some(tx.now()), ..Service::clone(service) });
    }
    interrupt_rollout(tx, stack, |service| names.is_empty() || selection.contains_key(service));
    Ok(selection.into_keys().collect())
}

/// As in Compose, this also starts the dependencies, and services whose tasks have ended by themselves.
pub fn start(tx: &mut Transaction, stack: &str, names: &[String]) -> Result<Vec<String>, Error> {
    let mut selection = select(tx, stack, names)?;
    selection.values().try_for_each(|service| check_may_start(tx, service))?;

    for service in selection.values() {
        if !service.spec.mode.is_job() && has_ended_for_good(tx, service) {
            replace_tasks(tx, service)?;
        } else {
            resume(tx, service);
        }
    }
    let dependencies = start_dependencies(tx, stack, selection.values().cloned().collect());
    selection.extend(dependencies);
    Ok(worth_following(tx, selection))
}

/// A job runs again only if it is named. Services that restart with a dependency follow it.
pub fn restart(tx: &mut Transaction, stack: &str, names: &[String]) -> Result<Vec<String>, Error> {
    let mut selection = select(tx, stack, names)?;
    selection.values().try_for_each(|service| check_may_start(tx, service))?;
    add_followers(tx, stack, &mut selection);

    for (name, service) in &selection {
        if service.spec.mode.is_job() && !names.contains(name) {
            resume(tx, service);
        } else {
            replace_tasks(tx, service)?;
        }
    }
    Ok(worth_following(tx, selection))
}

/// Starts the stopped services of the stack that `dependents` need, directly or through others, and returns them.
pub(super) fn start_dependencies(
    tx: &mut Transaction,
    stack: &str,
    mut dependents: Vec<Arc<Service>>,
) -> Selection {
    let mut needed = Selection::new();
    while let Some(dependent) = dependents.pop() {
        let names = dependent.spec.dependencies.iter().map(|dependency| &dependency.service);
        for name in names.chain(dependent.spec.task.namespace_owner()) {
            let Ok(service) = members::service(tx, stack, name) else { continue };
            if needed.insert(name.clone(), Arc::clone(service)).is_none() {
                dependents.push(Arc::clone(service));
            }
        }
    }

    needed.retain(|_, service| service.is_stopped() && !awaits_step(tx, service));
    needed.values().for_each(|service| resume(tx, service));
    needed
}

fn select(tables: &Tables, stack: &str, names: &[String]) -> Result<Selection, Error> {
    check_data_is_settled(tables, stack)?;
    let services = if names.is_empty() {
        Members::of(tables, stack).services
    } else {
        names.iter().map(|name| members::service(tables, stack, name).cloned()).collect::<Result<_, _>>()?
    };
    if services.is_empty() {
        return Err(Error::not_found("stack", stack));
    }
    Ok(services.into_iter().map(|service| (service.name().to_owned(), service)).collect())
}

fn resume(tx: &mut Transaction, service: &Service) {
    if service.is_stopped() {
        tx.update(Service { stopped_at: None, ..service.clone() });
    }
}

/// Does what `service update --force` does, which also starts a stopped service.
fn replace_tasks(tx: &mut Transaction, service: &Service) -> Result<(), Error> {
    let mut spec = ServiceSpec::clone(&service.spec);
    Arc::make_mut(&mut spec.task).force_update += 1;

    let attempt = Attempt { id: rand::random(), is_first: true };
    edit::service::update(tx, service, &spec, attempt).map_err(|error| error.about("service", service.name()))
}

/// Adds the running services whose `depends_on` has `restart: true` for a selected one.
fn add_followers(tables: &Tables, stack: &str, selection: &mut Selection) {
    let revision = tables
        .stacks()
        .by_name(stack)
        .and_then(|stack| tables.revisions().get(&stack.revision_id(stack.revision())));

    // A revision lists each service after its dependencies, so one pass finds all.
    for wanted in revision.iter().flat_map(|revision| &revision.spec.services) {
        if wanted.restarts_with.iter().any(|name| selection.contains_key(name))
            && let Ok(service) = members::service(tables, stack, wanted.name())
            && !service.is_stopped()
        {
            selection.insert(wanted.name().into(), Arc::clone(service));
        }
    }
}

/// Leaves out the jobs that do not run now. The result of an earlier run says nothing about this request.
fn worth_following(tables: &Tables, selection: Selection) -> Vec<String> {
    let is_idle_job = |name: &String| {
        let run = tables.services().by_name(name).and_then(|service| service.job_status.as_ref());
        run.is_some_and(|run| run.state != JobState::Running)
    };
    selection.into_keys().filter(|name| !is_idle_job(name)).collect()
}

/// Fails the steps of the stopped services. A rollout would otherwise start them again, or claim that they run.
fn interrupt_rollout(tx: &mut Transaction, name: &str, is_stopped: impl Fn(&str) -> bool) {
    let Some(stack) =
        tx.stacks().by_name(name).filter(|stack| stack.rollout.state == RolloutState::Deploying)
    else {
        return;
    };
    let mut stack = Stack::clone(stack);

    for (service, step) in &mut stack.rollout.steps {
        if is_stopped(service) && !matches!(step.state, StepState::Failed | StepState::Skipped) {
            let reason = "it was stopped during the rollout".into();
            step.state = StepState::Failed;
            step.since = tx.now();
            step.failure = Some(Failure { service: service.clone(), reason, task: None });
        }
    }
    // The rollback of an atomic deploy would start them too.
    if stack.rollout.fallback.take().is_some() {
        let warning = "a failure is not rolled back, because a service was stopped during the deploy";
        stack.rollout.warnings.push(warning.into());
    }
    rollout_results::record_stack(tx, &stack);
    tx.update(stack);
}
