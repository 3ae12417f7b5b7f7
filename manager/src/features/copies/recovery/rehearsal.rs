//! Cuts a recovered swarm off from all that it shares with the original one, whose credentials it has.

use std::sync::Arc;

use proto::model::{DefaultPolicy, Driver, Mount, NetworkMode, Service, ServiceSpec, TaskSpec};
use raft_store::{Tables, Transaction};

use super::succession;

pub(super) fn isolate(tx: &mut Transaction) {
    // The rehearsal's heartbeats would hide the death of the original.
    for target in Vec::from_iter(tx.notify_targets().iter().cloned()) {
        tx.remove(&target.id);
    }
    // A deploy from Git would open the services again, and tell the forge.
    for source in Vec::from_iter(tx.sources().iter().cloned()) {
        tx.remove(&source.id);
    }
    for node in Vec::from_iter(tx.nodes().iter().cloned()) {
        succession::give_up(tx, &node.id);
    }
    // A task that still waits for a node has the original's spec.
    for task in Vec::from_iter(tx.tasks().iter().filter(|task| task.node.is_none()).cloned()) {
        tx.remove(&task.id);
    }
    // So does a deploy that is under way.
    for mut revision in Vec::from_iter(tx.revisions().iter().cloned().map(Arc::unwrap_or_clone)) {
        revision.spec.services.iter_mut().for_each(|service| close(&mut service.spec));
        tx.update(revision);
    }

    for mut service in Vec::from_iter(tx.services().iter().map(|service| Service::clone(service))) {
        if leaks(tx, &service.spec.task) {
            service.stopped_at = Some(tx.now());
        }
        close(Arc::make_mut(&mut service.spec));
        service.previous_spec = None;
        tx.update(service);
    }
}

/// Returns whether tasks would reach the outside in a way that no egress rule closes.
pub(super) fn leaks(view: &Tables, task: &TaskSpec) -> bool {
    let is_remote = |mount: &Mount| {
        !mount.is_on_disk_of_node() && !mount.is_volume_in_memory() && mount.host_path().is_none()
    };
    let mut networks = task.networks.iter().filter_map(|config| view.networks().get(&config.network));

    task.network_mode == NetworkMode::Host
        || networks.any(|network| network.spec.is_node_local())
        || task.container.mounts.iter().any(is_remote)
}

fn close(spec: &mut ServiceSpec) {
    let task = Arc::make_mut(&mut spec.task);
    task.log_driver = Some(Driver { name: "json-file".into(), ..Driver::default() });
    if task.network_mode == NetworkMode::Attached {
        task.egress = DefaultPolicy::Deny.policy().unwrap_or_default();
    }
}
