//! Works out the names of volumes such as `data-{{.Task.Slot}}` before any task has them.

use proto::model::{Mount, MountType, ServiceSpec, VolumeName};

use super::affinity::{self, Affinity};

const SLOT: &str = ".Task.Slot";
/// The most replicas whose volumes a deploy looks at.
const MAX_SLOTS: u64 = 1000;

/// The volumes that hold the replicas on their nodes, each with its mount. Leaves out names that need more than the service's
/// name and the slot.
pub fn of(spec: &ServiceSpec) -> Vec<(VolumeName, &Mount)> {
    let replicas = spec.mode.replicas().unwrap_or(0).min(MAX_SLOTS);
    let mut names = Vec::new();
    for (pattern, mount) in patterns(spec) {
        names.extend((1..=replicas).map(|slot| (fill(&pattern, SLOT, &slot.to_string()).into(), mount)));
    }
    names
}

/// Like [`of`], with a placeholder for the slot.
pub fn patterns(spec: &ServiceSpec) -> impl Iterator<Item = (String, &Mount)> {
    let mounts = spec.task.container.mounts_of(MountType::Volume);
    let placed =
        mounts.filter(|it| !it.has_plain_name() && affinity::of_mount(it) == Some(Affinity::Required));
    let patterns = placed.map(|mount| (fill(&mount.source, ".Service.Name", &spec.annotations.name), mount));
    patterns.filter(|(pattern, _)| varies_only_by_slot(pattern))
}

/// Returns whether all services with this source have the same volumes, one for each slot.
pub fn varies_only_by_slot(source: &str) -> bool {
    affinity::has_placeholder(source, SLOT) && !fill(source, SLOT, "").contains("{{")
}

/// Returns whether `source` becomes `name` in some slot.
pub fn may_become(source: &str, name: &str) -> bool {
    let Some((start, _)) = source.split_once("{{") else { return false };
    let Some(rest) = name.strip_prefix(start) else { return false };
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    !rest.starts_with('0') && (1..=digits).any(|length| fill(source, SLOT, &rest[..length]) == name)
}

/// Replaces the placeholders for one field, and keeps the others.
pub fn fill(source: &str, field: &str, value: &str) -> String {
    let mut parts = source.split("{{");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("}}") {
            Some((placeholder, rest)) if placeholder.trim() == field => filled.extend([value, rest]),
            _ => filled.extend(["{{", part]),
        }
    }
    filled
}
