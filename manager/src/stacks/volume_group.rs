//! Places the volumes of a service's group where they already are, as after a takeover from Docker's client.

use std::collections::BTreeMap;

use proto::model::{
    AFFINITY_LABEL, Meta, Node, NodeId, Service, ServiceSpec, StackSpec, TaskState, VolumeName,
    VolumePlacement,
};
use raft_store::{Tables, Transaction};

use crate::error::{Error, enumerate};
use crate::placement;
use crate::volume_affinity::has_mount;

/// The nodes on whose disks the client has seen each volume.
pub type FoundVolumes = BTreeMap<VolumeName, Vec<NodeId>>;

/// Places the groups that have a volume from before the stack, such as one of `docker compose up`.
pub fn place_found_volumes(
    tx: &mut Transaction,
    stack: &StackSpec,
    found: &FoundVolumes,
) -> Result<(), Error> {
    for wanted in
        stack.services.iter().filter(|it| it.spec.volume_group.iter().any(|it| found.contains_key(it)))
    {
        let current = tx.service_by_name(wanted.name()).cloned();
        place_with(tx, &wanted.spec, current.as_deref(), found)
            .map_err(|error| error.about("service", wanted.name()))?;
    }
    Ok(())
}

/// `current` is the service before an update. If no volume has a node yet, the scheduler chooses one.
pub(super) fn place(
    tx: &mut Transaction,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<(), Error> {
    place_with(tx, spec, current, &FoundVolumes::new())
}

fn place_with(
    tx: &mut Transaction,
    spec: &ServiceSpec,
    current: Option<&Service>,
    found: &FoundVolumes,
) -> Result<(), Error> {
    let (group, mut nodes) = (&spec.volume_group, BTreeMap::new());
    for volume in group {
        let known = nodes_of(tx, volume, current).unwrap_or_else(|| {
            let on_disk = found.get(volume).into_iter().flatten().filter_map(|id| Some(&**tx.node(id)?));
            on_disk.filter(|node| placement::is_eligible(&spec.task, node)).collect()
        });
        nodes.extend(known.into_iter().map(|node| (node.id.clone(), (node, volume))));
    }
    if nodes.len() > 1 {
        let places =
            Vec::from_iter(nodes.values().map(|(node, volume)| format!("{volume} on {}", node.hostname())));
        return Err(Error::Precondition(format!(
            "the service must run where its volumes are, but these are on several nodes ({}): remove or release one \
             with \"swarmctl volume\", or give it the label {AFFINITY_LABEL}=none to keep a separate one on each node",
            enumerate(&places)
        )));
    }
    let Some((node, (chosen, _))) = nodes.pop_first() else { return Ok(()) };
    let hostname = chosen.hostname().to_owned();
    for volume in group {
        if tx.volume_placement(volume).is_none() {
            let (id, node, hostname) = (volume.clone(), node.clone(), hostname.clone());
            tx.create(VolumePlacement { id, meta: Meta::default(), node, hostname, is_created: false });
        }
    }
    Ok(())
}

/// A volume without a placement is where tasks have it, or where the service's last task had it. Returns `None` if the
/// store knows nothing about it.
fn nodes_of<'a>(tables: &'a Tables, volume: &VolumeName, current: Option<&Service>) -> Option<Vec<&'a Node>> {
    if let Some(placement) = tables.volume_placement(volume) {
        return Some(Vec::from_iter(tables.node(&placement.node).map(|node| &**node)));
    }
    // The user has released a placement that the service had.
    if current.is_some_and(|service| service.spec.volume_group.contains(volume)) {
        return Some(Vec::new());
    }
    let mut tasks = Vec::from_iter(tables.tasks_by_volume(volume.as_str()));
    if tasks.is_empty() {
        let history = current.into_iter().flat_map(|service| tables.tasks_by_service(&service.id));
        let had_it =
            history.filter(|task| task.status.state != TaskState::Rejected && has_mount(task, volume));
        tasks.extend(had_it.filter(|task| task.node.is_some()).max_by_key(|task| task.meta.created_at));
    }
    let nodes = tasks.into_iter().filter_map(|task| tables.node(task.node.as_ref()?)).map(|node| &**node);
    Some(Vec::from_iter(nodes)).filter(|nodes| !nodes.is_empty())
}
