//! Keeps services that share local volumes on one node.
//!
//! Services form a *group* if they share a volume or a network namespace, directly or through others. Each gets the volumes of the
//! whole group, which the scheduler then places at once, and the constraints of the whole group, so that the node suits all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::model::{AFFINITY_LABEL, Mount, MountType, StackService};

use super::Context;

pub(super) fn assign(context: &mut Context<'_>, services: &mut BTreeMap<&str, StackService>) {
    for keys in groups(context, services) {
        let members = || keys.iter().map(|key| &services[key].spec.task);
        let volumes =
            BTreeSet::from_iter(members().flat_map(|task| placed(&task.container.mounts)).map(String::from));
        let constraints = BTreeSet::from_iter(members().flat_map(|task| task.placement.constraints.clone()));
        if volumes.is_empty() {
            continue;
        }
        for key in &keys {
            let Some(service) = services.get_mut(key) else { continue };
            service.spec.volume_group = volumes.iter().map(|name| name.as_str().into()).collect();
            Arc::make_mut(&mut service.spec.task).placement.constraints =
                constraints.iter().cloned().collect();
        }
        let names = Vec::from_iter(volumes).join(", ");
        let decision = format!(
            "always {} on the one node that has {names}",
            if keys.len() == 1 { "runs" } else { "run" }
        );
        let alternative = format!("the volume label {AFFINITY_LABEL}=none gives each node its own");
        context.decide(&keys.join(", "), &decision, &alternative);
    }
    for (key, service) in services {
        let task = Arc::make_mut(&mut service.spec.task);
        for volume in placed(&task.container.mounts).filter(|_| service.spec.mode.is_global()) {
            context.decide(
                key,
                &format!("is global, so each node has its own {volume}"),
                "use network storage to share it",
            );
        }
        task.container.mounts.iter_mut().for_each(drop_default_affinity);
    }
}

fn groups<'a>(context: &Context<'_>, services: &BTreeMap<&'a str, StackService>) -> Vec<Vec<&'a str>> {
    // A volume and a service may have the same name.
    let ties = |key: &str| {
        let task = &services[key].spec.task;
        let namespace = task.network_owner.clone().unwrap_or_else(|| context.service_name(key));
        placed(&task.container.mounts).map(|volume| (true, volume.to_owned())).chain([(false, namespace)])
    };
    let mut unseen =
        BTreeSet::from_iter(services.keys().copied().filter(|key| !services[key].spec.mode.is_global()));
    let mut users = BTreeMap::<_, Vec<&str>>::new();
    unseen.iter().for_each(|key| ties(key).for_each(|tie| users.entry(tie).or_default().push(key)));
    let mut groups = Vec::new();
    while let Some(first) = unseen.pop_first() {
        let (mut group, mut unread) = (Vec::new(), vec![first]);
        while let Some(key) = unread.pop() {
            group.push(key);
            unread.extend(
                ties(key).filter_map(|tie| users.remove(&tie)).flatten().filter(|other| unseen.remove(other)),
            );
        }
        group.sort_unstable();
        groups.push(group);
    }
    groups
}

/// The named volumes that live on a node's disk. A placeholder in the name, or an affinity other than `required`, leaves a
/// volume to the rules for all services.
fn placed(mounts: &[Mount]) -> impl Iterator<Item = &str> {
    let is_placed = |mount: &&Mount| {
        let has_plain_name = !mount.source.is_empty() && !mount.source.contains("{{");
        let is_wanted =
            mount.affinity_label().map_or_else(|| mount.is_on_disk_of_node(), |label| label == "required");
        mount.kind == MountType::Volume && has_plain_name && is_wanted
    };
    mounts.iter().filter(is_placed).map(|mount| mount.source.as_str())
}

/// Docker's client made the mount without this label, so it would restart the tasks at a takeover.
fn drop_default_affinity(mount: &mut Mount) {
    if mount.affinity_label() == Some("none") && !mount.source.contains("{{") {
        mount.volume.iter_mut().for_each(|options| _ = options.labels.remove(AFFINITY_LABEL));
    }
}
