//! Refuses a rollback to outdated data, and other options for a volume that a task has: its node would reject the new tasks after
//! the old ones have stopped.
//!
//! The managers know a volume only by the specs of tasks. If none has it under the same source, the node decides.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::Driver;
use proto::model::MountType;
use proto::model::template::Context;
use proto::model::{Node, ServiceId, ServiceSpec, Task};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::placement::{self, reach};
use crate::rules::validate::LOCAL_VOLUME_DRIVER;
use crate::rules::volumes::project_files;

/// Only the rollback of a whole stack asks the nodes what tasks have written.
pub(super) fn check_rollback(
    tables: &Tables,
    current: &ServiceSpec,
    previous: &ServiceSpec,
) -> Result<(), Error> {
    if let Some(path) = project_files::switched_path(&current.task.container, &previous.task.container) {
        return Err(Error::Precondition(format!(
            "the previous spec keeps the data of {path} in another place: use \"swarmctl stack rollback\", which protects them"
        )));
    }
    if previous.annotations.stack().is_some() {
        reach::check(tables, previous)?;
    }
    project_files::check_unreleased(tables, previous)
        .map_err(|reason| Error::Precondition(format!("the previous spec {reason}")))
}

/// `current` is the spec that an update replaces.
pub(super) fn check(
    tables: &Tables,
    id: &ServiceId,
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), Error> {
    for (i, mount) in spec.task.container.mounts.iter().enumerate() {
        // A mount that names neither driver nor options takes the volume as it is.
        let Some(wanted) = mount.volume_driver().filter(|driver| **driver != Driver::default()) else {
            continue;
        };
        let mut kept = current.into_iter().flat_map(|current| &current.task.container.mounts);
        if kept.any(|old| old.source == mount.source && old.volume_driver() == Some(wanted)) {
            continue;
        }
        if let Some(reason) = conflict(tables, id, spec, &mount.source, wanted) {
            return Err(Error::Conflict {
                field: format!("spec.task.container.mounts[{i}]"),
                reason: format!(
                    "{reason}, and the options of a volume cannot change: use another name, or delete the volume with its \
                     data by \"swarmctl volume rm --discard\""
                ),
            });
        }
    }
    Ok(())
}

/// Describes a volume that a task of `spec` could meet, and that is not as `wanted`.
fn conflict(
    tables: &Tables,
    id: &ServiceId,
    spec: &ServiceSpec,
    source: &str,
    wanted: &Driver,
) -> Option<String> {
    let plain = Driver::default();
    let (mut agreeing, mut differing) = (BTreeSet::new(), BTreeMap::new());
    for task in tables.tasks().by_volume(source) {
        let Some(node) = task.node.as_ref().and_then(|node| tables.node(node)) else { continue };
        let Some(volume) = volume_name(task, node, source) else { continue };
        let mounts = task.spec.container.mounts_of(MountType::Volume);
        for mount in mounts.filter(|mount| mount.source == source) {
            let key = (&node.id, volume.clone());
            match difference(mount.volume_driver().unwrap_or(&plain), wanted) {
                Some(difference) => _ = differing.insert(key, (task, node, difference)),
                // The node has accepted this task, so the volume is as wanted, though others may mount it by name alone.
                None => _ = agreeing.insert(key),
            }
        }
    }
    differing.into_iter().filter(|(key, _)| !agreeing.contains(key)).find_map(|((_, volume), found)| {
        let (task, node, difference) = found;
        let own = volume_name(&successor(task, id, spec), node, source)?;
        (own == volume && placement::is_eligible(tables, &spec.task, node))
            .then(|| format!("volume {volume:?} exists on node {} with {difference}", node.hostname()))
    })
}

fn volume_name(task: &Task, node: &Node, source: &str) -> Option<String> {
    Context { task, node: &node.id, description: node.description.as_ref()? }.expand("source", source).ok()
}

/// Returns a task of `spec` in the slot of `task`, as far as placeholders can tell.
fn successor(task: &Task, service: &ServiceId, spec: &ServiceSpec) -> Task {
    Task {
        id: "".into(),
        service: service.clone(),
        annotations: Default::default(),
        service_annotations: spec.annotations.clone(),
        ..task.clone()
    }
}

/// Names the first setting in which the volume differs. Values of options are left out, since they may hold passwords.
fn difference(has: &Driver, wanted: &Driver) -> Option<String> {
    let [own, other] = [has, wanted].map(|driver| match driver.name.as_str() {
        "" => LOCAL_VOLUME_DRIVER,
        name => name,
    });
    if own != other {
        return Some(format!("the driver {own}, not {other}"));
    }
    if wanted.options.is_empty() {
        return None;
    }
    let mut names = wanted.options.keys().chain(has.options.keys());
    let option = names.find(|name| has.options.get(*name) != wanted.options.get(*name))?;
    Some(format!("another value of the option {option:?}"))
}
