//! Keeps the mount options `z` and `Z` from disturbing a swarm in which they have no effect.
//!
//! Releases up to 0.3 dropped them, and many Compose files have them. Such a file must neither restart its
//! tasks after an upgrade, nor be refused during one.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Mount, Relabel, StackSpec};
use raft_store::Tables;

use crate::rules::capabilities;

/// Removes the options that would only disturb. The first deploy after a node has begun to confine keeps them.
pub(super) fn drop_needless(view: &Tables, spec: &mut StackSpec) {
    let is_used = spec.services.iter().any(|service| service.spec.task.container.relabels());
    if !is_used || view.nodes().iter().any(|node| node.has_selinux()) {
        return;
    }

    let is_storable = capabilities::obstacle(view, Capability::SeLinux).is_none();
    for service in spec.services.iter_mut().filter(|service| service.spec.task.container.relabels()) {
        let current = view.services().by_name(service.name());
        let current = current.map_or(&[][..], |current| &current.spec.task.container.mounts);
        let runs_without = |mount: &Mount| {
            current.iter().any(|old| old.target == mount.target && old.relabel == Relabel::Default)
        };

        for mount in &mut Arc::make_mut(&mut service.spec.task).container.mounts {
            if !is_storable || runs_without(mount) {
                mount.relabel = Relabel::Default;
            }
        }
    }
}
