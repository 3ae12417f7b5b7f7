//! Adds the devices of the Container Device Interface (CDI) to a specification. See `docs/guides/privileges.md`.

pub(super) mod files;

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use oci_spec::runtime::{self as oci, Hooks, LinuxDeviceType};
use serde::Deserialize;

use super::devices::DeviceId;
use super::{Parts, mounts, process};
use crate::Error;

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
    r#type: Option<LinuxDeviceType>,
    major: Option<i64>,
    minor: Option<i64>,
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
    pub(super) fn apply(&self, spec: &mut Parts) -> Result<(), Error> {
        process::change_environment(&mut spec.process, &self.env);
        let groups = spec.process.user_mut().additional_gids_mut().get_or_insert_default();
        // The group 0 would give more than access to a device.
        for gid in self.additional_gids.iter().filter(|gid| **gid != 0) {
            replace(groups, *gid, PartialEq::eq);
        }
        self.device_nodes.iter().try_for_each(|node| node.apply(spec))?;
        for mount in &self.mounts {
            replace(&mut spec.mounts, mount.to_oci(), |old, new| old.destination() == new.destination());
        }
        if !self.mounts.is_empty() {
            mounts::sort_parents_first(&mut spec.mounts);
        }
        self.hooks.iter().try_for_each(|hook| hook.apply(spec.hooks.get_or_insert_default()))
    }
}

impl Mount {
    fn to_oci(&self) -> oci::Mount {
        let kind = self.r#type.as_deref().unwrap_or("bind");
        let mut options = self.options.clone();
        if kind == "bind" && !options.iter().any(|option| option == "bind" || option == "rbind") {
            options.push("bind".to_owned());
        }
        mounts::oci_mount(&self.container_path, kind, &self.host_path, &options)
    }
}

impl Hook {
    fn apply(&self, hooks: &mut Hooks) -> Result<(), Error> {
        let list = match self.hook_name.as_str() {
            #[allow(deprecated, reason = "CDI files may still name it")]
            "prestart" => hooks.prestart_mut(),
            "createRuntime" => hooks.create_runtime_mut(),
            "createContainer" => hooks.create_container_mut(),
            "startContainer" => hooks.start_container_mut(),
            "poststart" => hooks.poststart_mut(),
            "poststop" => hooks.poststop_mut(),
            other => {
                return Err(Error::config("device", format!("its CDI file has the unknown hook {other:?}")));
            }
        };
        let mut hook = oci::Hook::default();
        hook.set_path(self.path.clone().into()).set_args(self.args.clone()).set_env(self.env.clone());
        hook.set_timeout(self.timeout.map(i64::from));
        replace(list.get_or_insert_default(), hook, PartialEq::eq);
        Ok(())
    }
}

impl DeviceNode {
    fn apply(&self, spec: &mut Parts) -> Result<(), Error> {
        let (device, mode) = self.identify()?;
        // The container's user must be able to open it.
        let user = spec.process.user();
        let node = device.node(
            self.path.as_ref(),
            self.file_mode.or(mode),
            self.uid.unwrap_or(user.uid()),
            self.gid.unwrap_or(user.gid()),
        );
        replace(spec.linux.devices_mut().get_or_insert_default(), node, |old, new| old.path() == new.path());
        let access = self.permissions.as_deref().filter(|access| !access.is_empty()).unwrap_or("rwm");
        if device.kind != LinuxDeviceType::P && access != "none" {
            let kind = if device.kind == LinuxDeviceType::B { device.kind } else { LinuxDeviceType::C };
            let rules =
                spec.linux.resources_mut().get_or_insert_default().devices_mut().get_or_insert_default();
            replace(rules, DeviceId { kind, ..device }.rule(access), PartialEq::eq);
        }
        Ok(())
    }

    /// Returns the device and its permissions. The node's file supplies what the CDI file leaves out.
    fn identify(&self) -> Result<(DeviceId, Option<u32>), Error> {
        match (self.r#type, self.major) {
            (Some(kind @ LinuxDeviceType::P), _) => return Ok((DeviceId { kind, major: 0, minor: 0 }, None)),
            (Some(kind), Some(major @ 1..)) => {
                return Ok((DeviceId { kind, major, minor: self.minor.unwrap_or(0) }, None));
            }
            _ => {}
        }
        let host = self.host_path.clone().unwrap_or_else(|| self.path.clone().into());
        let invalid = |reason: &str| {
            Error::config("device", format!("{}: {reason}; generate its CDI file again", host.display()))
        };
        let metadata = host.metadata().map_err(|error| invalid(&error.to_string()))?;
        let device = DeviceId::of(&metadata).ok_or_else(|| invalid("it is not a device node"))?;
        Ok((device, Some(metadata.mode() & 0o777)))
    }
}

/// Appends `item` to a list, in place of the items that it supersedes.
fn replace<T>(list: &mut Vec<T>, item: T, is_superseded: impl Fn(&T, &T) -> bool) {
    list.retain(|other| !is_superseded(other, &item));
    list.push(item);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::files::{EXAMPLE, parse, select};
    use super::*;

    fn example_parts() -> Parts {
        let mut process = oci::Process::default();
        process.set_env(Some(vec!["DRIVER=0".into()])).user_mut().set_uid(7).set_gid(8);
        let mut linux = oci::Linux::default();
        linux.set_resources(None);
        Parts { process, mounts: Vec::new(), linux, hooks: None }
    }

    fn edited(names: &[&str]) -> Result<Value, String> {
        let names = Vec::from_iter(names.iter().map(|name| format!("example.com/gpu={name}")));
        let mut spec = example_parts();
        select(&[parse(EXAMPLE, false)?], &names)?.iter().for_each(|edits| edits.apply(&mut spec).unwrap());
        Ok(json!({"process": spec.process, "mounts": spec.mounts, "linux": spec.linux, "hooks": spec.hooks}))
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
        let mut spec = Parts {
            mounts: vec![mounts::oci_mount("/opt/app.conf", "bind", "/a", &["ro"])],
            ..example_parts()
        };
        edits[0].apply(&mut spec).unwrap();
        assert_eq!(
            [0, 1].map(|at| spec.mounts[at].destination().to_str().unwrap()),
            ["/opt", "/opt/app.conf"]
        );
    }

    #[test]
    fn an_unknown_name_is_shown_with_the_known_ones() {
        assert_eq!(
            edited(&["1"]).unwrap_err(),
            "example.com/gpu=1 is no CDI device of this node, which has example.com/gpu=0, example.com/gpu=all"
        );
    }
}
