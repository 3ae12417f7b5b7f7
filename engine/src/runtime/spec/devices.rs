//! Determines the devices that a container may use, and those of the node that appear in it.

use std::fs::Metadata;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use nix::sys::stat::{major, minor};
use serde_json::{Value, json};

use crate::runtime::{ContainerConfig, Device, DeviceRule, Error};

/// The character devices that the OCI runtime creates in each container, by major and minor number.
const STANDARD: [(u32, u32); 8] = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0), (5, 1), (5, 2)];
/// The major number of pseudoterminals.
const TERMINALS: u32 = 136;
/// Entries of `/dev` of which each container has its own.
const PRIVATE: [&str; 5] = ["console", "mqueue", "ptmx", "pts", "shm"];

pub(super) struct Devices {
    /// The files that the OCI runtime creates in addition to the standard ones.
    pub nodes: Vec<Value>,
    /// The rules of the control group.
    pub rules: Vec<Value>,
}

pub(super) fn all(config: &ContainerConfig) -> Result<Devices, Error> {
    let mut devices = Devices { nodes: Vec::new(), rules: standard_rules() };
    for Device { host, container, permissions } in &config.devices {
        let invalid = |reason: &str| Error::config("device", format!("{}: {reason}", host.display()));
        if permissions.is_empty() || !permissions.chars().all(|letter| "rwm".contains(letter)) {
            return Err(invalid("the permissions must be some of the letters rwm"));
        }
        let metadata = host.metadata().map_err(|error| invalid(&error.to_string()))?;
        let before = devices.nodes.len();
        devices.add(host, &metadata, container, permissions);
        if devices.nodes.len() == before {
            return Err(invalid("it is not a device node"));
        }
    }
    devices.rules.extend(config.device_rules.iter().map(rule));
    if config.privileged {
        let all = Path::new("/dev");
        devices.add_directory(all, all, "rwm");
        devices.rules = vec![json!({"allow": true, "access": "rwm"})];
    }
    Ok(devices)
}

impl Devices {
    fn add(&mut self, host: &Path, metadata: &Metadata, path: &Path, access: &str) {
        let kind = match metadata.file_type() {
            kind if kind.is_dir() => return self.add_directory(host, path, access),
            kind if kind.is_char_device() => "c",
            kind if kind.is_block_device() => "b",
            _ => return,
        };
        let (major, minor) = (major(metadata.rdev()), minor(metadata.rdev()));
        self.rules
            .push(json!({"allow": true, "type": kind, "major": major, "minor": minor, "access": access}));
        self.nodes.push(json!({
            "path": path.to_string_lossy(), "type": kind, "major": major, "minor": minor,
            "fileMode": metadata.mode() & 0o777, "uid": metadata.uid(), "gid": metadata.gid(),
        }));
    }

    /// Does not follow links. A device may be unplugged meanwhile, so errors are ignored.
    fn add_directory(&mut self, host: &Path, path: &Path, access: &str) {
        for entry in host.read_dir().into_iter().flatten().flatten() {
            let name = entry.file_name();
            let is_private = host == Path::new("/dev") && PRIVATE.iter().any(|private| name == *private);
            if !is_private && let Ok(metadata) = entry.metadata() {
                self.add(&entry.path(), &metadata, &path.join(name), access);
            }
        }
    }
}

fn rule(DeviceRule { kind, major, minor, permissions }: &DeviceRule) -> Value {
    let mut rule = json!({"allow": true, "type": kind, "access": permissions});
    for (name, number) in [("major", major), ("minor", minor)] {
        if let Some(number) = number {
            rule[name] = json!(number);
        }
    }
    rule
}

fn standard_rules() -> Vec<Value> {
    let mut rules = vec![json!({"allow": false, "access": "rwm"})];
    // A container may create device nodes, but it cannot open them.
    rules.extend(["c", "b"].map(|kind| json!({"allow": true, "type": kind, "access": "m"})));
    rules.extend(STANDARD.map(
        |(major, minor)| json!({"allow": true, "type": "c", "major": major, "minor": minor, "access": "rwm"}),
    ));
    rules.push(json!({"allow": true, "type": "c", "major": TERMINALS, "access": "rwm"}));
    rules
}
