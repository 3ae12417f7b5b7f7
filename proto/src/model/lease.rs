//! The leases that fence an automatic failover. See `docs/internals/standbys.md#leases-and-fencing`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;

use ::lease::{Grantor, Timing};

use super::template::Context;
use super::{LeaseId, Meta, MountType, NodeDescription, NodeId, Task, VolumeName};

/// A node's right to let the tasks of a group of volumes use the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub id: LeaseId,
    pub meta: Meta,
    pub volumes: BTreeSet<VolumeName>,
    pub holder: NodeId,
    /// The node that renews the lease besides the managers.
    pub standby: NodeId,
    pub timing: Timing,
    pub managers: Grantor,
    /// The time since which the holder is down.
    pub lost_at: Option<SystemTime>,
    /// The standby has waited out the revoked lease.
    pub has_expired: bool,
}

impl Task {
    /// Returns whether the task mounts one of these volumes. The names suffice, so a node can tell too.
    pub fn uses_any(&self, volumes: &BTreeSet<VolumeName>) -> bool {
        let replica = format!("{}.{}", self.service_annotations.name, self.slot.0);
        volumes.iter().map(VolumeName::as_str).any(|name| {
            let is_own = name.strip_prefix(&replica).is_some_and(|rest| rest.starts_with(['-', ':']));
            is_own || self.mounts_named_volume(name) || self.mounts_path_of_stack(name)
        })
    }

    fn mounts_named_volume(&self, name: &str) -> bool {
        // The name of a volume that can move does not depend on the node.
        let context =
            Context { task: self, node: &NodeId::from(""), description: &NodeDescription::default() };
        let mut mounts = self.spec.container.mounts_of(MountType::Volume);
        mounts.any(|mount| context.expand("source", &mount.source).is_ok_and(|source| source == name))
    }

    fn mounts_path_of_stack(&self, name: &str) -> bool {
        let Some((stack, path)) = name.split_once(':') else { return false };
        let path = Path::new(path);
        // A monitor that mounts the whole machine shares no data with anybody.
        let reaches = |own: &Path| own.parent().is_some() && (own.starts_with(path) || path.starts_with(own));

        let mounted = self.spec.container.mounts.iter().filter_map(|mount| mount.host_path());
        self.service_annotations.stack() == Some(stack) && mounted.map(Path::new).any(reaches)
    }
}
