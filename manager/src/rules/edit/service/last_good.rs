//! Keeps the last good version of a service as its previous spec, until a newer version has proven itself.
//!
//! Invariant: an edit that replaces no task, such as scaling or a new label, neither ends the supervision of an update
//! nor changes the tasks to which a rollback returns.

use std::sync::Arc;

use proto::model::{Labels, Service, ServiceSpec, UpdateState};
use raft_store::Tables;

use super::references;
use crate::rules::tasks::update_state::{is_under_way, is_updating};

/// Returns the service at the beginning of an update to `next`.
pub(super) fn updated(tables: &Tables, current: &Service, next: ServiceSpec) -> Service {
    let next = Arc::new(next);
    let service = current.with_spec(Arc::clone(&next));
    let Some(proven) = unproven_since(tables, current) else { return service };

    if next.task == current.spec.task && proven.task != next.task {
        // Other rules for the update are a request to continue a paused one.
        let keeps_status = is_under_way(current) || next.update == current.spec.update;
        return Service {
            previous_spec: Some(Arc::new(with_edit(proven, &current.spec, &next))),
            update_status: current.update_status.clone().filter(|_| keeps_status),
            ..service
        };
    }

    // An update back to the proven spec swaps the two, as a rollback does.
    let is_next_attempt = *proven != next && has_same_access(proven, &current.spec);
    // `docker stack deploy` writes new secrets and configs first, and then the service. A rollback must undo both.
    if is_next_attempt || references::differ_in_versions_only(proven, &current.spec) {
        return Service { previous_spec: Some(Arc::clone(proven)), ..service };
    }
    service
}

/// Returns the previous spec if the update from it has not succeeded yet.
pub(in crate::rules::edit) fn unproven_since<'a>(
    tables: &Tables,
    service: &'a Service,
) -> Option<&'a Arc<ServiceSpec>> {
    let is_unproven = match service.update_status.as_ref().map(|status| status.state) {
        Some(state) => matches!(state, UpdateState::Updating | UpdateState::Paused),
        None => !service.spec.mode.is_job() && is_updating(tables, service),
    };
    service.previous_spec.as_ref().filter(|_| is_unproven)
}

/// Gives the `proven` spec the settings that an edit has changed from `before` to `after`, so that a rollback keeps them.
fn with_edit(proven: &ServiceSpec, before: &ServiceSpec, after: &ServiceSpec) -> ServiceSpec {
    macro_rules! merged {
        ($($field:ident),+) => {
            ServiceSpec {
                annotations: proven.annotations.clone(),
                task: Arc::clone(&proven.task),
                $($field: (if before.$field == after.$field { &proven.$field } else { &after.$field }).to_owned()),+
            }
        };
    }
    #[rustfmt::skip]
    let mut spec = merged!(
        mode, update, rollback, endpoint, ports, schedule, timeout, rebalance_on_join, at_most_one, prefer_local,
        dependencies, volume_group, autoscale, routes, inbound, has_empty_limits
    );
    edit_labels(&mut spec.annotations.labels, &before.annotations.labels, &after.annotations.labels);
    spec
}

fn edit_labels(labels: &mut Labels, before: &Labels, after: &Labels) {
    for key in before.keys().filter(|key| after.get(key).is_none()) {
        labels.remove(key);
    }
    for (key, value) in after.iter().filter(|(key, value)| before.get(key) != Some(value)) {
        labels.insert(key.clone(), value.clone());
    }
}

/// Returns whether the specs differ only in what their tasks run, and where. Any other setting may be a
/// restriction by an admin, which the rollback of somebody else's later update must not undo.
fn has_same_access(proven: &ServiceSpec, unproven: &ServiceSpec) -> bool {
    let mut rest =
        ServiceSpec { update: proven.update.clone(), rollback: proven.rollback.clone(), ..unproven.clone() };

    let task = Arc::make_mut(&mut rest.task);
    task.placement.clone_from(&proven.task.placement);
    task.limits = proven.task.limits;
    task.reservations = proven.task.reservations;
    task.force_update = proven.task.force_update;

    let earlier = &proven.task.container;
    let container = &mut task.container;
    container.image.clone_from(&earlier.image);
    container.registry_auth.clone_from(&earlier.registry_auth);
    container.command.clone_from(&earlier.command);
    container.args.clone_from(&earlier.args);
    container.env.clone_from(&earlier.env);
    container.health_check.clone_from(&earlier.health_check);

    rest == *proven
}
