//! Decides which volumes of a task have a placement, which brings later tasks with that volume to the same node.

use proto::model::Mount;
use proto::model::MountType;
use proto::model::template::Context;
use proto::model::{NodeDescription, NodeId, Slot, Task, TaskSpec, VolumeName};

/// The label of a volume by which users choose its affinity.
pub const AFFINITY_LABEL: &str = "swarmd.affinity";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Affinity {
    /// The task runs only on the volume's node.
    Required,
    /// The task runs elsewhere if it cannot run there.
    Preferred,
}

/// Returns whether the tasks of a replicated service with this spec have volumes with a placement.
pub fn are_placed(spec: &TaskSpec) -> bool {
    spec.container.mounts.iter().any(|mount| affinity(mount).is_some())
}

/// The volumes of the task that have a placement, or get one with the task's node.
pub fn of(task: &Task) -> impl Iterator<Item = (VolumeName, Affinity)> {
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
    let is_on_node = mount.volume_driver().is_none_or(|driver| {
        matches!(driver.name.as_str(), "" | "local") && !driver.options.contains_key("device")
    });
    match mount.volume.as_ref().and_then(|options| options.labels.get(AFFINITY_LABEL)).map(String::as_str) {
        Some("required") => Some(Affinity::Required),
        Some("preferred") => Some(Affinity::Preferred),
        Some("none") => None,
        _ => (is_on_node && has(".Task.Slot")).then_some(Affinity::Required),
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
