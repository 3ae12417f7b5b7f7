//! Keeps a Compose file that release 0.3 has deployed from changing anything after an upgrade.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Mount, NetworkSpec, Relabel, StackSpec};
use raft_store::Tables;

use crate::rules::capabilities;

/// Removes the mount options `z` and `Z` where they have no effect. Releases up to 0.3 dropped them, and many files have
/// them. The first deploy after a node has begun to confine keeps them.
pub(super) fn drop_needless_relabelling(view: &Tables, spec: &mut StackSpec) {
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

/// Release 0.3 made networks attachable only on request. That difference must not make a revision, which would run the
/// stack's migrations again.
pub(super) fn as_attachable(network: &NetworkSpec) -> NetworkSpec {
    let mut opened = NetworkSpec { attachable: true, ..network.clone() };
    // Only the revision records that the network is open to every node.
    if !network.is_explicitly_attachable() {
        opened.annotations.labels.remove(NetworkSpec::EXPLICIT_LABEL);
    }
    opened
}
