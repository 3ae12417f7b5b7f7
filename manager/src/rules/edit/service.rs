//! Creates and changes a service.

mod attachment;
mod job;
mod last_good;
pub(crate) mod protections;
mod references;
mod task_limit;
#[cfg(test)]
mod tests;
mod volumes;
pub(crate) mod warnings;

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Mode, Service, ServiceId, ServiceSpec, UpdateState, UpdateStatus};
use raft_store::{Tables, Transaction};

pub(super) use self::last_good::unproven_since;
use super::{policy, task_policy};
use crate::error::Error;
use crate::rules::protections::rolled_back;
use crate::rules::published_ports::{self, Attempt};
use crate::rules::{capabilities, validate};

/// Makes the checks for a new service that need no store.
pub(crate) fn check_new(spec: &ServiceSpec, now: SystemTime) -> Result<(), Error> {
    validate::runnable(spec, None)?;
    job::check_schedule(spec, None, now)
}

/// The spec has passed [`check_new`], and its name is free.
pub(crate) fn create(
    tx: &mut Transaction,
    id: &ServiceId,
    spec: &ServiceSpec,
    attempt: Attempt,
) -> Result<(), Error> {
    let spec = resolve(tx, id, spec, None)?;
    task_policy::check_service(tx, &spec.task)?;
    task_limit::check(tx, &spec, None)?;
    policy::check_service(tx, &spec)?;
    let job_status = job::created(&spec, tx.now()).map(Box::new);
    let endpoint = published_ports::publish(tx, id, &spec, None, attempt)?;
    tx.create(Service {
        id: id.clone(),
        meta: Default::default(),
        spec: Arc::new(spec),
        spec_version: 1,
        spec_written_after: tx.index(),
        previous_spec: None,
        endpoint,
        update_status: None,
        job_status,
        rebalance_status: None,
        kept_attachments: Vec::new(),
        scalings: Vec::new(),
        stopped_at: None,
        one_off: None,
    });
    Ok(())
}

pub(crate) fn update(
    tx: &mut Transaction,
    current: &Service,
    spec: &ServiceSpec,
    attempt: Attempt,
) -> Result<(), Error> {
    let next = updated(tx, current, spec, attempt)?;
    tx.update(next);
    Ok(())
}

/// Like [`update`], but leaves it to the caller to write the service.
pub(crate) fn updated(
    tx: &mut Transaction,
    current: &Service,
    spec: &ServiceSpec,
    attempt: Attempt,
) -> Result<Service, Error> {
    let next = with_spec(tx, current, spec)?;
    admit(tx, current, next, attempt)
}

/// Returns a note on each protection that stays.
pub(crate) fn roll_back(
    tx: &mut Transaction,
    current: &Service,
    attempt: Attempt,
) -> Result<Vec<String>, Error> {
    let (next, notes) = with_previous_spec(tx, current)?;
    let next = admit(tx, current, next, attempt)?;
    tx.update(next);
    Ok(notes)
}

/// Changes the spec and the previous spec alike, so that an update continues, and its rollback keeps the change.
pub(crate) fn amended(service: &Service, change: impl Fn(&mut ServiceSpec)) -> Service {
    let amend = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        change(&mut spec);
        Arc::new(spec)
    };

    let mut next = service.with_spec(amend(&service.spec));
    next.previous_spec = service.previous_spec.as_deref().map(amend);
    next.update_status.clone_from(&service.update_status);
    next
}

/// Checks the new version and publishes its ports. A stopped service starts, since its user expects to see the new spec run.
fn admit(tx: &mut Transaction, current: &Service, next: Service, attempt: Attempt) -> Result<Service, Error> {
    if current.one_off.is_some() {
        return Err(Error::Precondition(format!(
            "service {:?} is a one-off task, which cannot change: start another with \"swarmctl stack run\"",
            current.name()
        )));
    }

    task_policy::check_service(tx, &next.spec.task)?;
    task_limit::check(tx, &next.spec, Some(current))?;
    policy::check_service(tx, &next.spec)?;
    let endpoint = published_ports::publish(tx, &current.id, &next.spec, Some(current), attempt)?;
    Ok(Service { endpoint, stopped_at: None, ..next })
}

fn with_spec(tx: &Transaction, current: &Service, spec: &ServiceSpec) -> Result<Service, Error> {
    if spec.annotations.name != current.name() {
        let remedy = format!("a service keeps its name, which is {:?}", current.name());
        return Err(Error::invalid("spec.annotations.name", &spec.annotations.name, remedy));
    }
    if std::mem::discriminant(&spec.mode) != std::mem::discriminant(&current.spec.mode) {
        let remedy = format!(
            "a service keeps its mode, which is {}: create another service",
            current.spec.mode.name()
        );
        return Err(Error::invalid("spec.mode", spec.mode.name(), remedy));
    }
    validate::runnable(spec, Some(&current.spec))?;
    job::check_schedule(spec, Some(&current.spec), tx.now())?;
    let spec = resolve(tx, &current.id, spec, Some(current))?;
    if spec == *current.spec {
        return Ok(with_same_spec(current, tx.now()));
    }

    let job_status = job::updated(current, &spec, tx.now()).map(Box::new);
    Ok(Service { job_status, ..last_good::updated(tx, current, spec) })
}

/// Checks the spec against the other objects, and gives it the ids of those that it names. `current` is the service before
/// an update.
pub(crate) fn resolve(
    tables: &Tables,
    id: &ServiceId,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<ServiceSpec, Error> {
    let replaced = current.map(|service| &*service.spec);
    capabilities::check_service(tables, spec, replaced)?;
    volumes::check(tables, id, spec, replaced)?;
    attachment::check_mode(tables, spec, replaced)?;
    let mut spec = attachment::resolve(tables, id, spec)?;
    references::resolve(tables, &mut spec, current)?;
    keep_within_range(&mut spec, replaced);
    Ok(spec)
}

/// Docker's clients always send a number of replicas, even if the user has given none. One outside of the range must not take
/// capacity away.
fn keep_within_range(spec: &mut ServiceSpec, current: Option<&ServiceSpec>) {
    if let (Some(autoscale), Mode::Replicated { replicas }) = (&spec.autoscale, &mut spec.mode)
        && !autoscale.replicas.contains(*replicas)
    {
        *replicas =
            autoscale.replicas.nearest(current.and_then(|spec| spec.mode.replicas()).unwrap_or(*replicas));
    }
}

/// By sending the same spec again, the user continues a paused update, or accepts an automatic rollback.
fn with_same_spec(current: &Service, now: SystemTime) -> Service {
    let mut next = current.clone();
    let Some(status) = &current.update_status else { return next };

    match status.state {
        UpdateState::Paused => next.update_status = None,
        UpdateState::RollbackPaused => next.update_status = Some(rollback_started(now)),
        UpdateState::RollbackCompleted if status.is_automatic_rollback => {
            next.update_status = None;
            // Only the status has kept a rollback from returning to the spec that failed.
            next.previous_spec = None;
        }
        _ => {}
    }
    next
}

fn rollback_started(now: SystemTime) -> Box<UpdateStatus> {
    let message = "manually requested rollback".into();
    Box::new(UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: Some(now),
        message,
        ..UpdateStatus::default()
    })
}

fn with_previous_spec(tx: &Transaction, current: &Service) -> Result<(Service, Vec<String>), Error> {
    if let Some(status) = current.automatic_rollback() {
        return Err(Error::Precondition(format!(
            "service {:?} was already rolled back, and another rollback would restore the settings that \
             failed ({}): to try them again, repeat the update",
            current.name(),
            status.message
        )));
    }

    let no_previous =
        || Error::Precondition(format!("service {:?} has no previous spec to go back to", current.name()));
    let (previous, notes) = rolled_back(tx, current, current.previous_spec.as_ref().ok_or_else(no_previous)?);
    volumes::check_rollback(tx, &current.spec, &previous)?;
    let next = Service {
        // A job has no rolling updates, so nothing would end this one.
        update_status: current.job_status.is_none().then(|| rollback_started(tx.now())),
        job_status: job::rolled_back(current, &previous, tx.now()).map(Box::new),
        ..current.with_spec(previous)
    };
    Ok((next, notes))
}
