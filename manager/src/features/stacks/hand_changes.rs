//! Finds the changes that somebody has made to a service by hand, and that a rollout overwrites. See
//! `docs/internals/settings.md`.

use std::sync::Arc;

use proto::model::{RestartCondition, RolloutState, Service, ServiceSpec, Stack, StackService, StepState};
use raft_store::Tables;

use super::{compare, history, kept_protections, moved_ports, switches, volume_labels};
use crate::rules::edit::service::protections;

/// The settings that exist to confine a service, as [`compare::differences`] names them.
const CONFINING: [&str; 9] = [
    "allow-from",
    "allow-egress",
    "cap_add",
    "cap_drop",
    "devices",
    "privileged",
    "read_only",
    "security_opt",
    "user",
];

/// The revisions whose settings do not count as changed by hand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Baseline {
    AllRevisions,
    /// A project lacks what `stack env` has changed, so its deploy overwrites that too.
    Projects,
}

/// Returns the `changed` settings whose present value does not come from the baseline.
pub(super) fn overwritten(
    tables: &Tables,
    stack: &Stack,
    service: &Service,
    changed: &[String],
    baseline: Baseline,
) -> Vec<String> {
    let candidates = possibly_applied(tables, stack, service.name(), baseline);
    if candidates.is_empty() {
        return Vec::new();
    }

    let actual = history::by_names(tables, service).spec;
    let mut overwritten = changed.to_vec();
    for declared in candidates {
        let differences = deviations(tables, declared, &actual);
        overwritten.retain(|setting| differences.binary_search(setting).is_ok());
    }
    overwritten.retain(|setting| !is_interim(tables, stack, &actual, setting));
    overwritten
}

/// Returns whether a service has exactly the routes or ports that the rollout gives it until a switch.
fn is_interim(tables: &Tables, stack: &Stack, actual: &ServiceSpec, setting: &str) -> bool {
    let Some(revision) = history::current(tables, stack) else { return false };
    let services = &revision.spec.services;
    let Some(declared) = services.iter().find(|it| it.name() == actual.annotations.name) else {
        return false;
    };

    let interim = match setting {
        "routes" => switches::interim(&switches::unfinished(tables, stack, services), declared),
        "ports" => moved_ports::interim(&moved_ports::unfinished(tables, stack, services), declared),
        _ => return false,
    };
    interim.spec != declared.spec && deviations(tables, &interim, actual).iter().all(|other| other != setting)
}

/// Names the settings in which a service differs from its spec in a revision, except for the protections that a
/// rollout keeps.
pub(super) fn deviations(tables: &Tables, declared: &StackService, actual: &ServiceSpec) -> Vec<String> {
    compare::differences(
        &as_applied(declared, actual),
        &kept_protections::without_manual(tables, actual, &declared.spec),
    )
}

/// Returns one warning for each protection that is lost or overwritten.
pub(super) fn warnings(before: &ServiceSpec, after: &ServiceSpec, overwritten: &[String]) -> Vec<String> {
    const REMEDY: &str = "put it into the stack file to keep it";
    let is_overwritten = |setting: &str| overwritten.iter().any(|other| other == setting);
    let losses = protections::lost(before, after);

    let mut warnings = Vec::new();
    for loss in &losses {
        if is_overwritten(loss.setting) {
            warnings.push(format!("{}; it was set by hand, so {REMEDY}", loss.warning));
        } else {
            warnings.push(loss.warning.clone());
        }
    }

    let name = &after.annotations.name;
    for setting in CONFINING {
        if is_overwritten(setting) && losses.iter().all(|loss| loss.setting != setting) {
            warnings
                .push(format!("service {name} loses a change of {setting} that was made by hand: {REMEDY}"));
        }
    }
    warnings
}

/// The specs that a rollout may have left the service with. A failed one may not have reached the service, or
/// the service may have rolled itself back.
fn possibly_applied<'a>(
    tables: &'a Tables,
    stack: &'a Stack,
    name: &str,
    baseline: Baseline,
) -> Vec<&'a StackService> {
    let is_current = stack.rollout.steps.get(name).is_some_and(|step| step.state == StepState::Done);

    let mut candidates = Vec::new();
    for (revision, status) in history::revisions(tables, stack) {
        if status.is_edit && baseline == Baseline::Projects {
            continue;
        }
        let Some(declared) = revision.spec.services.iter().find(|it| it.name() == name) else { continue };
        candidates.push(declared);
        if is_current || status.state == RolloutState::Deployed {
            break;
        }
    }
    candidates
}

/// Completes a declared spec with what the swarm, and not a person, has decided in the `actual` one.
fn as_applied(declared: &StackService, actual: &ServiceSpec) -> ServiceSpec {
    let mut spec = ServiceSpec { volume_group: actual.volume_group.clone(), ..declared.spec.clone() };
    if actual.autoscale.is_some() {
        spec.mode = actual.mode;
    }

    let task = Arc::make_mut(&mut spec.task);
    *task = volume_labels::inherit(task, &actual.task);
    if declared.has_default_restart && actual.task.restart.condition == RestartCondition::Any {
        task.restart.condition = RestartCondition::Any;
    }

    // The platforms follow from the image, whose digest only one of the two may know.
    task.placement.platforms.clone_from(&actual.task.placement.platforms);
    compare::inherit_image(task, &actual.task);
    if compare::is_without_digest(&actual.task.container.image, &task.container.image) {
        task.container.image.clone_from(&actual.task.container.image);
    }
    spec
}
