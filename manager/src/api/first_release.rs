//! Keeps from the log what a manager of version 0.1 could not apply, or would drop when it writes the object again.

use proto::model::{NetworkMode, Node, ServiceSpec, TaskPolicy, data_references};
use raft_store::{Kind, Tables};

use crate::error::Error;
use crate::placement::volumes;

/// Refuses `feature` while the swarm has such a manager.
pub(super) fn check(tables: &Tables, feature: &str) -> Result<(), Error> {
    let Some(old) = tables.first_release_manager() else { return Ok(()) };
    let name = old.hostname();
    Err(Error::Precondition(format!("manager {name} runs a version without {feature}: upgrade it first")))
}

/// `current` is the spec that an update replaces. The old manager knows what that has.
pub(super) fn check_service(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), Error> {
    let is_new = |feature: &&str| current.is_none_or(|current| !features(current).any(|had| had == *feature));
    features(spec).find(is_new).map_or(Ok(()), |feature| check(tables, feature))
}

/// Refuses to make a manager of a node of that version once the store has something that it does not know.
pub(super) fn check_promotion(tables: &Tables, node: &Node) -> Result<(), Error> {
    if !node.runs_first_release() {
        return Ok(());
    }
    let has_policy =
        tables.cluster().is_some_and(|cluster| cluster.spec.task_policy != TaskPolicy::default());
    let of_swarm = [
        (tables.count(Kind::DataObject) > 0, "secrets and configs"),
        (tables.count(Kind::VolumePlacement) > 0, "placements of volumes"),
        (has_policy, "a policy for tasks"),
    ];
    let specs =
        tables.services().flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    let of_swarm = of_swarm.into_iter().filter_map(|(is_used, feature)| is_used.then_some(feature));
    let Some(feature) = of_swarm.chain(specs.flat_map(|spec| features(spec))).next() else { return Ok(()) };
    let name = node.hostname();
    Err(Error::Precondition(format!("node {name} runs a version without {feature}: upgrade it first")))
}

/// The features of the spec that version 0.1 lacks.
fn features(spec: &ServiceSpec) -> impl Iterator<Item = &'static str> + use<> {
    let (task, container) = (&spec.task, &spec.task.container);
    let features = [
        (spec.mode.is_job(), "jobs"),
        (spec.rebalance_on_join, "rebalancing"),
        (data_references(container).next().is_some(), "secrets and configs"),
        (volumes::are_placed(task), "placements of volumes"),
        (container.privileged, "privileged tasks"),
        (!container.devices.is_empty(), "devices"),
        (!task.generic_resources.is_empty(), "generic resources"),
        (task.swap_bytes.is_some() || task.swappiness.is_some(), "settings of swap"),
        (task.network_mode != NetworkMode::Attached, "the networks host and none"),
    ];
    features.into_iter().filter_map(|(is_used, feature)| is_used.then_some(feature))
}
