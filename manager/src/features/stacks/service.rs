//! Brings one service to its spec in a revision. A deploy tries this out, and the rollout then does it.
//!
//! Invariant: if the tasks' settings mean the same as before, the stored ones stay, so that no task restarts.

use std::sync::Arc;

use proto::model::{
    DataReference, RestartCondition, Service, ServiceId, ServiceSpec, StackService, Step, TaskSpec,
};
use raft_store::{Tables, Transaction};

use super::kind::Kind;
use super::members::check_owner;
use super::replica_count::keeps_replicas;
use super::{compare, kept_protections, volume_labels};
use crate::error::Error;
use crate::rules::edit;
use crate::rules::published_ports::Attempt;

/// Returns the service as it was before.
pub(super) fn apply(
    tx: &mut Transaction,
    wanted: &StackService,
    step: &Step,
    kind: Kind,
) -> Result<Option<Arc<Service>>, Error> {
    let wanted = &kept_protections::keep(tx, wanted, step);
    let attempt = Attempt { id: rand::random(), is_first: true };
    let current = tx.services().by_dns_name(wanted.name()).next().cloned();
    let Some(current) = current else {
        edit::service::check_new(&wanted.spec, tx.now())?;
        edit::service::create(tx, &ServiceId::from_random(rand::random()), &wanted.spec, attempt)?;
        return Ok(None);
    };
    check_owner("service", &current.spec.annotations, wanted.spec.annotations.stack())?;
    let spec = merge(tx, &current, wanted, step)?;

    let mut next = edit::service::updated(tx, &current, &spec, attempt)?;
    // As with `service rollback`, a job does not run again.
    if kind.is_rollback() && !step.is_forced {
        next.job_status.clone_from(&current.job_status);
    }
    if next != *current {
        tx.update(next);
    }
    Ok(Some(current))
}

/// Keeps `service rollback` from returning to the spec of a deploy that has failed and was taken back.
pub(super) fn forget_failed_spec(tx: &mut Transaction, name: &str) {
    if let Some(restored) = tx.services().by_name(name).cloned() {
        tx.update(Service { previous_spec: None, ..Arc::unwrap_or_clone(restored) });
    }
}

/// Completes the wanted spec with what the project leaves to the swarm.
fn merge(
    tables: &Tables,
    current: &Service,
    wanted: &StackService,
    step: &Step,
) -> Result<ServiceSpec, Error> {
    let stored = &current.spec;
    let mut spec = wanted.spec.clone();
    keep_pinned_versions(Arc::make_mut(&mut spec.task), &stored.task);
    let mut spec = edit::service::resolve(tables, &current.id, &spec, Some(current))?;
    if keeps_replicas(stored, &spec, step.replicas) {
        spec.mode = stored.mode;
    }
    if spec.ports != stored.ports && compare::canonical(&spec).ports == compare::canonical(stored).ports {
        spec.ports.clone_from(&stored.ports);
    }
    if spec.routes != stored.routes && compare::canonical(&spec).routes == compare::canonical(stored).routes {
        spec.routes.clone_from(&stored.routes);
    }

    let task = Arc::make_mut(&mut spec.task);
    compare::inherit_image(task, &stored.task);
    if wanted.has_default_restart && stored.task.restart.condition == RestartCondition::Any {
        task.restart.condition = RestartCondition::Any;
    }
    task.force_update = stored.task.force_update;

    let is_same = |known: &TaskSpec| {
        // A stopped service has no tasks to keep, and its volume may have been removed to get the new labels.
        compare::is_same_task(known, task)
            || (!current.is_stopped() && compare::is_same_task(known, &volume_labels::inherit(task, known)))
    };
    // After a failed update, some tasks still have the previous spec.
    let mut known = std::iter::once(stored).chain(&current.previous_spec);
    if let Some(same) = known.find(|known| is_same(&known.task)) {
        let login = task.container.registry_auth.take();
        task.clone_from(&same.task);
        task.container.registry_auth = login;
    }
    if step.is_forced {
        task.force_update = stored.task.force_update + 1;
    }
    Ok(spec)
}

fn keep_pinned_versions(task: &mut TaskSpec, stored: &TaskSpec) {
    for reference in task.container.data_references.iter_mut().filter(|reference| reference.is_pinned) {
        let is_same = |old: &&DataReference| {
            old.is_pinned && (old.kind, &old.name) == (reference.kind, &reference.name)
        };
        if let Some(old) = stored.container.data_references.iter().find(is_same) {
            reference.id = old.id.clone();
        }
    }
}
