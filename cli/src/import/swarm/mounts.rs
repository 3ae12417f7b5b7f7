//! Reads the mounts in the spec of one of Docker's services.

use serde_json::Value;

use super::snapshot;
use crate::import::text;

/// A mount, by where its data is.
#[derive(Debug, PartialEq, Eq)]
pub enum Storage<'a> {
    /// A volume on the disk of the task's node. Its name may contain placeholders.
    Named(&'a str),
    /// An unnamed volume on the disk of the task's node.
    Unnamed,
    /// A writable path of the task's node, mounted directly or through a volume. It may contain placeholders.
    HostPath(&'a str),
    /// Memory, network storage, a plugin, or a path that the task only reads.
    Elsewhere,
}

pub fn storage(mount: &Value) -> Storage<'_> {
    let source = text(&mount["Source"]);
    let driver = &mount["VolumeOptions"]["DriverConfig"];
    let is_local_volume = mount["Type"] == "volume" && ["", "local"].contains(&text(&driver["Name"]));

    let host_path = match driver["Options"]["device"].as_str() {
        None if is_local_volume && source.is_empty() => return Storage::Unnamed,
        None if is_local_volume => return Storage::Named(source),
        None if mount["Type"] == "bind" => source,
        Some(device) if is_local_volume && text(&driver["Options"]["o"]).contains("bind") => device,
        _ => return Storage::Elsewhere,
    };
    if mount["ReadOnly"] == true { Storage::Elsewhere } else { Storage::HostPath(host_path) }
}

pub fn host_paths(spec: &Value) -> impl Iterator<Item = &str> {
    snapshot::mounts(spec).iter().filter_map(|mount| match storage(mount) {
        Storage::HostPath(path) => Some(path),
        _ => None,
    })
}

/// Returns whether a volume that a container has at `path` is an unnamed one on the disk: one of the spec, or of the image.
pub fn is_unnamed_at(spec: &Value, path: &str) -> bool {
    let declared = snapshot::mounts(spec).iter().find(|mount| snapshot::has_target(mount, path));
    declared.is_none_or(|mount| storage(mount) == Storage::Unnamed)
}

/// Fills in the placeholders that have a known value. The others remain, without their spaces.
pub fn expand(template: &str, service: &str, slot: Option<u64>, hostname: Option<&str>) -> String {
    let mut expanded =
        template.replace("{{ ", "{{").replace(" }}", "}}").replace("{{.Service.Name}}", service);
    if let Some(slot) = slot {
        expanded = expanded.replace(SLOT, &slot.to_string());
    }
    if let Some(hostname) = hostname {
        expanded = expanded.replace("{{.Node.Hostname}}", hostname);
    }
    expanded
}

pub const SLOT: &str = "{{.Task.Slot}}";

/// Returns whether `pattern` means the volume `name`, in any slot.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((before, _)) = pattern.split_once(SLOT) else { return pattern == name };
    let Some(rest) = name.strip_prefix(before) else { return false };

    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digits).any(|length| pattern.replace(SLOT, &rest[..length]) == name)
}
