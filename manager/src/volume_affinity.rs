//! Decides which volumes of a task have a placement, which brings later tasks with that volume to the same node.

use proto::model::template::Context;
use proto::model::{Mount, MountType, NodeDescription, NodeId, ServiceSpec, Slot, Task, VolumeName};
use raft_store::Tables;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Affinity {
    /// The task runs only on the volume's node.
    Required,
    /// The task runs elsewhere if it cannot run there.
    Preferred,
}

/// Returns whether the tasks of a replicated service with this spec have volumes with a placement.
pub fn are_placed(spec: &ServiceSpec) -> bool {
    !spec.volume_group.is_empty() || spec.task.container.mounts.iter().any(|mount| affinity(mount).is_some())
}

/// The volumes that have a placement, or get one with the task's node: its own, and those of its service's group.
pub fn of(view: &Tables, task: &Task) -> Vec<(VolumeName, Affinity)> {
    let service = view.service(&task.service).filter(|_| task.slot != Slot(0));
    let group = service.into_iter().flat_map(|service| &service.spec.volume_group);
    of_mounts(task).chain(group.map(|name| (name.clone(), Affinity::Required))).collect()
}

/// Like [`of`], without the volumes that only other services of the group mount.
pub fn mounted(view: &Tables, task: &Task) -> Vec<VolumeName> {
    let own = Vec::from_iter(of_mounts(task).map(|(name, _)| name));
    let is_mounted = |name: &VolumeName| own.contains(name) || has_mount(task, name);
    of(view, task).into_iter().map(|(name, _)| name).filter(is_mounted).collect()
}

/// Returns whether the task mounts the volume by this very name, without placeholders.
pub fn has_mount(task: &Task, name: &VolumeName) -> bool {
    task.spec.container.mounts_of(MountType::Volume).any(|mount| mount.source == name.as_str())
}

fn of_mounts(task: &Task) -> impl Iterator<Item = (VolumeName, Affinity)> {
    let mounts = task.spec.container.mounts.iter().filter(|_| task.slot != Slot(0));
    mounts.filter_map(|mount| {
        let affinity = affinity(mount)?;
        // The name is the same on all nodes.
        let (node, description) = (NodeId::from(""), NodeDescription::default());
        let name = Context { task, node: &node, description: &description }.expand("source", &mount.source);
        Some((name.ok()?.into(), affinity))
    })
}

fn affinity(mount: &Mount) -> Option<Affinity> {
    let has = |field| has_placeholder(&mount.source, field);
    let is_found_again =
        !mount.source.is_empty() && ![".Node.", ".Task.ID", ".Task.Name"].into_iter().any(has);
    if mount.kind != MountType::Volume || !is_found_again {
        return None;
    }
    match mount.affinity_label() {
        Some("required") => Some(Affinity::Required),
        Some("preferred") => Some(Affinity::Preferred),
        Some("none") => None,
        _ => (mount.is_on_disk_of_node() && has(".Task.Slot")).then_some(Affinity::Required),
    }
}

/// Returns whether `text` has a placeholder that begins with `field`.
pub fn has_placeholder(text: &str, field: &str) -> bool {
    text.split("{{").skip(1).any(|rest| rest.trim_start().starts_with(field))
}

#[cfg(test)]
mod tests {
    use proto::model::{Driver, VolumeOptions};

    use super::Affinity::{Preferred, Required};
    use proto::model::AFFINITY_LABEL;

    use super::*;

    #[test]
    fn the_affinity_follows_from_name_driver_and_label() {
        for (source, driver, option, label, expected) in [
            ("db-{{.Task.Slot}}", "", "", "", Some(Required)),
            ("{{.Service.Name}}-{{ .Task.Slot }}", "local", "o", "", Some(Required)),
            ("db-{{.Task.Slot}}", "", "", "preferred", Some(Preferred)),
            ("db-{{.Task.Slot}}", "", "", "none", None),
            ("db-{{.Task.Slot}}", "rexray", "", "", None),
            ("db-{{.Task.Slot}}", "", "device", "", None),
            ("db-{{.Task.Slot}}", "", "device", "required", Some(Required)),
            ("db.Task.Slot", "", "", "", None),
            ("db", "", "", "required", Some(Required)),
            ("", "", "", "required", None),
            ("db-{{.Task.Slot}}-{{.Node.Hostname}}", "", "", "required", None),
            ("db-{{.Task.Slot}}-{{.Task.ID}}", "", "", "", None),
            ("{{.Task.Name}}", "", "", "preferred", None),
        ] {
            let options = VolumeOptions {
                labels: [(AFFINITY_LABEL.into(), label.into())].into(),
                driver: Some(Driver { name: driver.into(), options: [(option.into(), "x".into())].into() }),
                ..VolumeOptions::default()
            };
            let mount = Mount {
                kind: MountType::Volume,
                source: source.into(),
                volume: Some(options),
                ..Mount::default()
            };
            assert_eq!(affinity(&mount), expected, "{source} {driver} {option} {label}");
        }
    }
}
