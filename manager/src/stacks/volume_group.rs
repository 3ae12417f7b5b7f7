//! Places the volumes of a service's group where they already are, as after a takeover from Docker's client.

use std::collections::BTreeMap;

use proto::model::{AFFINITY_LABEL, Meta, Node, Service, TaskState, VolumeName, VolumePlacement};
use raft_store::{Tables, Transaction};

use crate::error::{Error, enumerate};
use crate::volume_affinity::has_mount;

/// `current` is the service before an update. If no volume has a node yet, the scheduler chooses one.
pub(super) fn place(
    tx: &mut Transaction,
    group: &[VolumeName],
    current: Option<&Service>,
) -> Result<(), Error> {
    let mut nodes = BTreeMap::new();
    for volume in group {
        nodes.extend(nodes_of(tx, volume, current).into_iter().map(|node| (node.id.clone(), (node, volume))));
    }
    if nodes.len() > 1 {
        let places =
            Vec::from_iter(nodes.values().map(|(node, volume)| format!("{volume} on {}", node.hostname())));
        return Err(Error::Precondition(format!(
            "the service must run where its volumes are, but these are on several nodes ({}): release one with \"swarmctl \
             volume release\", or give it the label {AFFINITY_LABEL}=none to keep a separate one on each node",
            enumerate(&places)
        )));
    }
    let Some((node, (found, _))) = nodes.pop_first() else { return Ok(()) };
    let hostname = found.hostname().to_owned();
    for volume in group {
        if tx.volume_placement(volume).is_none() {
            let (id, node, hostname) = (volume.clone(), node.clone(), hostname.clone());
            tx.create(VolumePlacement { id, meta: Meta::default(), node, hostname, is_created: false });
        }
    }
    Ok(())
}

/// A volume without a placement is where tasks have it, or where the service's last task had it.
fn nodes_of<'a>(tables: &'a Tables, volume: &VolumeName, current: Option<&Service>) -> Vec<&'a Node> {
    if let Some(placement) = tables.volume_placement(volume) {
        return Vec::from_iter(tables.node(&placement.node).map(|node| &**node));
    }
    // The user has released a placement that the service had.
    if current.is_some_and(|service| service.spec.volume_group.contains(volume)) {
        return Vec::new();
    }
    let mut tasks = Vec::from_iter(tables.tasks_by_volume(volume.as_str()));
    if tasks.is_empty() {
        let history = current.into_iter().flat_map(|service| tables.tasks_by_service(&service.id));
        let had_it =
            history.filter(|task| task.status.state != TaskState::Rejected && has_mount(task, volume));
        tasks.extend(had_it.filter(|task| task.node.is_some()).max_by_key(|task| task.meta.created_at));
    }
    tasks.into_iter().filter_map(|task| tables.node(task.node.as_ref()?)).map(|node| &**node).collect()
}
