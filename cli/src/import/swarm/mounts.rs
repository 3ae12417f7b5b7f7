//! Reads the mounts in the spec of one of Docker's services.

use crate::import::api::mount::Mount;
use crate::import::api::service::ServiceSpec;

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

pub fn storage(mount: &Mount) -> Storage<'_> {
    let host_path = |path| if mount.read_only { Storage::Elsewhere } else { Storage::HostPath(path) };
    if mount.is_bind() {
        return host_path(mount.source.as_str());
    }
    if !mount.is_local_volume() {
        return Storage::Elsewhere;
    }

    let binds_device = mount.driver_option("o").is_some_and(|options| options.contains("bind"));
    match mount.driver_option("device") {
        None if mount.source.is_empty() => Storage::Unnamed,
        None => Storage::Named(&mount.source),
        Some(device) if binds_device => host_path(device),
        Some(_) => Storage::Elsewhere,
    }
}

pub fn host_paths(mounts: &[Mount]) -> impl Iterator<Item = &str> {
    mounts.iter().filter_map(|mount| match storage(mount) {
        Storage::HostPath(path) => Some(path),
        _ => None,
    })
}

/// Returns whether a volume that a container has at `path` is an unnamed one on the disk: one of the spec, or
/// of the image.
pub fn is_unnamed_at(spec: &ServiceSpec, path: &str) -> bool {
    let declared = spec.mounts().iter().find(|mount| mount.has_target(path));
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
