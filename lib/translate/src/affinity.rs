//! Names the volumes that a service wants placed on one node. The managers form the groups that share them.

use proto::decisions::Decision;
use proto::model::{Mount, MountType, ServiceSpec};

use super::Context;

pub(super) fn declare(context: &mut Context<'_>, key: &str, service: &mut ServiceSpec) {
    for mount in service.task.container.mounts.iter().filter(|mount| is_placed(mount)) {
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
}

/// A placeholder in the name, or an affinity other than `required`, leaves a volume to the rules for all services.
fn is_placed(mount: &Mount) -> bool {
    let is_wanted =
        mount.affinity_label().map_or_else(|| mount.is_on_disk_of_node(), |label| label == "required");
    mount.kind == MountType::Volume && mount.has_plain_name() && is_wanted
}
