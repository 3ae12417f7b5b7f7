//! Names the volumes that a service wants placed on one node. The managers form the groups that share them.

use std::sync::Arc;

use proto::decisions::Decision;
use proto::model::{AFFINITY_LABEL, Mount, MountType, ServiceSpec};

use super::Context;

pub(super) fn declare(context: &mut Context<'_>, key: &str, service: &mut ServiceSpec) {
    let mounts = &mut Arc::make_mut(&mut service.task).container.mounts;
    for mount in mounts.iter().filter(|mount| is_placed(mount)) {
        if service.mode.is_global() {
            let decision = Decision {
                one: "is global, so each node has its own volumes",
                many: "are global, so each node has its own volumes",
                alternative: "use network storage to share them",
            };
            context.decisions.add(key, decision);
        } else if !service.volume_group.contains(&mount.source.as_str().into()) {
            service.volume_group.push(mount.source.as_str().into());
        }
    }
    mounts.iter_mut().for_each(drop_default_affinity);
}

/// A placeholder in the name, or an affinity other than `required`, leaves a volume to the rules for all services.
fn is_placed(mount: &Mount) -> bool {
    let is_wanted =
        mount.affinity_label().map_or_else(|| mount.is_on_disk_of_node(), |label| label == "required");
    mount.kind == MountType::Volume && mount.has_plain_name() && is_wanted
}

/// Docker's client made the mount without this label, so it would restart the tasks at a takeover.
fn drop_default_affinity(mount: &mut Mount) {
    let is_tied_by_managers = mount.host_path().is_some() || mount.is_volume_in_memory();
    if mount.affinity_label() == Some("none") && !mount.source.contains("{{") && !is_tied_by_managers {
        mount.volume.iter_mut().for_each(|options| _ = options.labels.remove(AFFINITY_LABEL));
    }
}
