//! Adds the devices of the Container Device Interface (CDI) to a specification. See `docs/privileges.md`.

pub(super) mod files;

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::sys::stat::{major, minor};
use serde::Deserialize;
use serde_json::{Value, json};

use super::process;
use crate::runtime::Error;

const HOOKS: [&str; 6] =
    ["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"];

/// The changes to a container that a device needs. A file with changes of another kind cannot be read.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::runtime) struct Edits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    #[serde(alias = "additionalGIDs")]
    additional_gids: Vec<u32>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeviceNode {
    path: String,
    host_path: Option<PathBuf>,
    r#type: Option<String>,
    major: Option<u64>,
    minor: Option<u64>,
    file_mode: Option<u32>,
    permissions: Option<String>,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: String,
    container_path: String,
    r#type: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Hook {
    hook_name: String,
    path: String,
    args: Option<Vec<String>>,
    env: Option<Vec<String>>,
    timeout: Option<u32>,
}

impl Edits {
    pub(super) fn apply(&self, spec: &mut Value) -> Result<(), Error> {
        process::change_environment(&mut spec["process"], &self.env);
        // The group 0 would give more than access to a device.
        for gid in self.additional_gids.iter().filter(|gid| **gid != 0) {
            replace(&mut spec["process"]["user"]["additionalGids"], json!(gid), |other| other == gid);
        }
        for node in &self.device_nodes {
            node.apply(spec)?;
        }
        for Mount { host_path, container_path, r#type, options } in &self.mounts {
            let kind = r#type.as_deref().unwrap_or("bind");
            let mut options = options.clone();
            if kind == "bind" && !options.iter().any(|option| option == "bind" || option == "rbind") {
                options.push("bind".to_owned());
            }
            let mount =
                json!({"destination": container_path, "type": kind, "source": host_path, "options": options});
            replace(&mut spec["mounts"], mount, |other| other["destination"] == *container_path);
        }
        // A directory would hide what was mounted below it before.
        if let Some(mounts) = spec["mounts"].as_array_mut().filter(|_| !self.mounts.is_empty()) {
            let depth = |mount: &Value| {
                mount["destination"].as_str().map(|path| Path::new(path).components().count())
            };
            mounts.sort_by_key(depth);
        }
        for Hook { hook_name, path, args, env, timeout } in &self.hooks {
            if !HOOKS.contains(&hook_name.as_str()) {
                return Err(Error::config(
                    "device",
                    format!("its CDI file has the unknown hook {hook_name:?}"),
                ));
            }
            let hook = json!({"path": path, "args": args, "env": env, "timeout": timeout});
            replace(&mut spec["hooks"][hook_name], hook.clone(), |other| *other == hook);
        }
        Ok(())
    }
}

impl DeviceNode {
    fn apply(&self, spec: &mut Value) -> Result<(), Error> {
        let (kind, major, minor, mode) = self.identify()?;
        let user = &spec["process"]["user"];
        // The container's user must be able to open it.
        let owner = |given: Option<u32>, field: &str| given.map_or_else(|| user[field].clone(), Value::from);
        let node = json!({
            "path": self.path, "type": kind, "major": major, "minor": minor,
            "fileMode": self.file_mode.or(mode), "uid": owner(self.uid, "uid"), "gid": owner(self.gid, "gid"),
        });
        replace(&mut spec["linux"]["devices"], node, |other| other["path"] == self.path);
        let access = self.permissions.as_deref().filter(|access| !access.is_empty()).unwrap_or("rwm");
        if kind != "p" && access != "none" {
            let kind = if kind == "b" { "b" } else { "c" };
            let rule = json!({"allow": true, "type": kind, "major": major, "minor": minor, "access": access});
            replace(&mut spec["linux"]["resources"]["devices"], rule.clone(), |other| *other == rule);
        }
        Ok(())
    }

    /// The type, the numbers and the permissions. The node's file has those that the CDI file leaves out.
    fn identify(&self) -> Result<(&str, u64, u64, Option<u32>), Error> {
        match (self.r#type.as_deref(), self.major) {
            (Some("p"), _) => return Ok(("p", 0, 0, None)),
            (Some(kind), Some(major @ 1..)) => return Ok((kind, major, self.minor.unwrap_or(0), None)),
            _ => {}
        }
        let host = self.host_path.clone().unwrap_or_else(|| self.path.clone().into());
        let invalid = |reason: &str| {
            Error::config("device", format!("{}: {reason}; generate its CDI file again", host.display()))
        };
        let metadata = host.metadata().map_err(|error| invalid(&error.to_string()))?;
        let kind = match metadata.file_type() {
            kind if kind.is_char_device() => "c",
            kind if kind.is_block_device() => "b",
            _ => return Err(invalid("it is not a device node")),
        };
        Ok((kind, major(metadata.rdev()), minor(metadata.rdev()), Some(metadata.mode() & 0o777)))
    }
}

/// Appends `item` to a list that may not exist yet, in place of the items that it supersedes.
fn replace(list: &mut Value, item: Value, is_superseded: impl Fn(&Value) -> bool) {
    let mut items = list.as_array_mut().map(std::mem::take).unwrap_or_default();
    items.retain(|other| !is_superseded(other));
    items.push(item);
    *list = items.into();
}

#[cfg(test)]
mod tests {
    use super::files::{EXAMPLE, parse, select};
    use super::*;

    fn edited(names: &[&str]) -> Result<Value, String> {
        let names = Vec::from_iter(names.iter().map(|name| format!("example.com/gpu={name}")));
        let mut spec = json!({"process": {"env": ["DRIVER=0"], "user": {"uid": 7, "gid": 8}}});
        select(&[parse(EXAMPLE, false)?], &names)?.iter().for_each(|edits| edits.apply(&mut spec).unwrap());
        Ok(spec)
    }

    #[test]
    fn the_edits_of_the_file_apply_once_and_before_those_of_its_devices() {
        let spec = edited(&["0", "all", "0"]).unwrap();
        assert_eq!(spec["process"]["env"], json!(["DRIVER=2"]));
        assert_eq!(spec["process"]["user"]["additionalGids"], json!([44]));
        let rule = json!({"allow": true, "type": "c", "major": 195, "minor": 0, "access": "rw"});
        assert_eq!(spec["linux"]["resources"]["devices"], json!([rule]));
        assert_eq!(spec["linux"]["devices"][0]["uid"], 7);
        for list in [&spec["mounts"], &spec["hooks"]["createContainer"], &spec["linux"]["devices"]] {
            assert_eq!(list.as_array().unwrap().len(), 1, "{list}");
        }
    }

    #[test]
    fn a_directory_hides_no_mount_of_the_task() {
        let file = r#"{"kind": "a/b", "devices": [{"name": "c", "containerEdits":
            {"additionalGIDs": [1], "mounts": [{"hostPath": "/", "containerPath": "/opt"}]}}]}"#;
        let edits = select(&[parse(&format!("\u{feff}{file}"), true).unwrap()], &["a/b=c".into()]).unwrap();
        let mut spec = json!({"mounts": [{"destination": "/opt/app.conf"}]});
        edits[0].apply(&mut spec).unwrap();
        assert_eq!([0, 1].map(|at| &spec["mounts"][at]["destination"]), ["/opt", "/opt/app.conf"]);
    }

    #[test]
    fn an_unknown_name_is_shown_with_the_known_ones() {
        assert_eq!(
            edited(&["1"]).unwrap_err(),
            "example.com/gpu=1 is no CDI device of this node, which has example.com/gpu=0, example.com/gpu=all"
        );
    }
}
