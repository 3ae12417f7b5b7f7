//! The options of `service update` that add and remove what a task has: mounts, secrets, devices, limits and so on.
//!
//! Removals come first. An added entry takes the place of that with the same key, so an update can be repeated.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Args;
use proto::model::{DataKind, DataTarget, GenericResource};
use proto::wire;

use crate::input::list_changes::{change_by_key, change_list, change_map, change_ulimits};
use crate::input::settings::{self, DataFlag};
use crate::output::warning::warn;
use crate::units;

#[derive(Debug, Args)]
pub struct Files {
    /// Add a mount, or replace the one with the same target
    #[arg(long, value_name = "MOUNT", value_parser = settings::mount)]
    mount_add: Vec<wire::Mount>,
    /// Remove the mount with this target
    #[arg(long, value_name = "TARGET")]
    mount_rm: Vec<String>,
    /// Add a secret, or replace the one with the same target; written as for "service create --secret"
    #[arg(long, value_name = "SECRET", value_parser = settings::data)]
    secret_add: Vec<DataFlag>,
    /// Remove the secret with this name
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<String>,
    /// Add a config, or replace the one with the same target; written as for "service create --config"
    #[arg(long, value_name = "CONFIG", value_parser = settings::data)]
    config_add: Vec<DataFlag>,
    /// Remove the config with this name
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<String>,
    /// Add a device, or replace the one with the same path in the container
    #[arg(long, value_name = "DEVICE", value_parser = settings::device)]
    device_add: Vec<String>,
    /// Remove a device, by one of its paths or its CDI name
    #[arg(long, value_name = "DEVICE")]
    device_rm: Vec<String>,
}

impl Files {
    pub fn change(&self, container: &mut wire::ContainerSpec) -> Result<()> {
        let path = |target: &str| target.trim_end_matches('/').to_owned();
        check_distinct("--mount-add", self.mount_add.iter().map(|mount| path(&mount.target)))?;
        container
            .mounts
            .retain(|mount| !self.mount_rm.iter().any(|removed| path(removed) == path(&mount.target)));
        change_by_key(&mut container.mounts, self.mount_add.iter().cloned(), |mount| path(&mount.target));
        self.change_devices(&mut container.devices);
        self.change_data(container)
    }

    fn change_devices(&self, devices: &mut Vec<String>) {
        for removed in &self.device_rm {
            let is_meant = |device: &String| {
                let is_path = removed.starts_with('/') && device.split(':').any(|path| path == removed);
                device == removed || is_path
            };
            if !devices.iter().any(is_meant) {
                warn(format!("--device-rm {removed}: the service has no such device"));
            }
            devices.retain(|device| !is_meant(device));
        }
        let key = |device: &String| settings::path_in_container(device).unwrap_or(device).to_owned();
        change_by_key(devices, self.device_add.iter().cloned(), key);
    }

    fn change_data(&self, container: &mut wire::ContainerSpec) -> Result<()> {
        for (kind, added, removed) in [
            (DataKind::Secret, &self.secret_add, &self.secret_rm),
            (DataKind::Config, &self.config_add, &self.config_rm),
        ] {
            let word = kind.name();
            check_distinct(
                &format!("--{word}-add"),
                added.iter().map(|flag| target(kind, Some(&flag.file))),
            )?;
            // Docker removes nothing if no name matches, and scripts rely on that.
            let has = |name: &str| match kind {
                DataKind::Secret => container.secrets.iter().any(|secret| secret.secret_name == name),
                DataKind::Config => container.configs.iter().any(|config| config.config_name == name),
            };
            for name in removed.iter().filter(|name| !has(name)) {
                warn(format!("--{word}-rm {name}: the service has no {word} with this name"));
            }
        }
        container.secrets.retain(|secret| !self.secret_rm.contains(&secret.secret_name));
        change_by_key(&mut container.secrets, self.secret_add.iter().map(Into::into), |secret| {
            let file = secret.target.as_ref().map(|wire::secret_reference::Target::File(file)| file);
            target(DataKind::Secret, file)
        });
        container.configs.retain(|config| !self.config_rm.contains(&config.config_name));
        change_by_key(&mut container.configs, self.config_add.iter().map(Into::into), |config| match &config
            .target
        {
            Some(wire::config_reference::Target::File(file)) => target(DataKind::Config, Some(file)),
            _ => target(DataKind::Config, None),
        });
        Ok(())
    }
}

/// Returns the absolute path or the variable, since `db` and `/run/secrets/db` are the same target.
fn target(kind: DataKind, file: Option<&wire::FileTarget>) -> String {
    match DataTarget::new(kind, file.map_or("", |file| &file.name)) {
        DataTarget::File(path) => path.display().to_string(),
        DataTarget::Variable(name) | DataTarget::Archive(name) => name.to_owned(),
    }
}

fn check_distinct(flag: &str, mut targets: impl Iterator<Item = String>) -> Result<()> {
    let mut seen = BTreeSet::new();
    match targets.find(|target| !seen.insert(target.clone())) {
        Some(target) => bail!("{flag}: two have the target {target:?}: give each its own"),
        None => Ok(()),
    }
}

#[derive(Debug, Args)]
pub struct Process {
    /// Add a supplementary group of the user
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Remove a supplementary group of the user
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Add or change a kernel parameter (sysctl)
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    sysctl_add: Vec<(String, String)>,
    /// Remove a kernel parameter
    #[arg(long, value_name = "KEY", value_parser = key)]
    sysctl_rm: Vec<String>,
    /// Add or change a resource limit: <name>=<soft>[:<hard>]
    #[arg(long, value_name = "ULIMIT", value_parser = settings::ulimit)]
    ulimit_add: Vec<wire::container_spec::Ulimit>,
    /// Remove a resource limit
    #[arg(long, value_name = "NAME", value_parser = key)]
    ulimit_rm: Vec<String>,
}

/// Docker ignores a value behind the key of a removal.
fn key(text: &str) -> Result<String, String> {
    units::pair(text).map(|(key, _)| key)
}

impl Process {
    pub fn change(&self, container: &mut wire::ContainerSpec) {
        change_list(&mut container.groups, &self.group_add, &self.group_rm);
        change_map(&mut container.sysctls, &self.sysctl_add, &self.sysctl_rm);
        change_ulimits(&mut container.ulimits, &self.ulimit_add, &self.ulimit_rm);
    }
}

#[derive(Debug, Args)]
pub struct Placement {
    /// Add a placement constraint, such as node.labels.zone==east
    #[arg(long, value_name = "EXPRESSION")]
    constraint_add: Vec<String>,
    /// Remove a placement constraint
    #[arg(long, value_name = "EXPRESSION")]
    constraint_rm: Vec<String>,
    /// Append a placement preference, such as spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = settings::preference)]
    placement_pref_add: Vec<wire::PlacementPreference>,
    /// Remove a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = settings::preference)]
    placement_pref_rm: Vec<wire::PlacementPreference>,
    /// Reserve a generic resource for each task, or change its number: <kind>=<number>
    #[arg(long, value_name = "RESOURCE", value_parser = settings::generic_resource)]
    generic_resource_add: Vec<wire::GenericResource>,
    /// Remove the reservation of a generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
}

impl Placement {
    pub fn change(&self, task: &mut wire::TaskSpec) -> Result<()> {
        let placement = task.placement.get_or_insert_default();
        change_list(&mut placement.constraints, &self.constraint_add, &self.constraint_rm);
        change_list(&mut placement.preferences, &self.placement_pref_add, &self.placement_pref_rm);
        let reserved =
            &mut task.resources.get_or_insert_default().reservations.get_or_insert_default().generic;
        for removed in &self.generic_resource_rm {
            let Some(at) = reserved.iter().position(|resource| kind(resource) == *removed) else {
                bail!("--generic-resource-rm {removed}: the service reserves no resource of this kind");
            };
            reserved.remove(at);
        }
        change_by_key(reserved, self.generic_resource_add.iter().cloned(), kind);
        Ok(())
    }
}

fn kind(resource: &wire::GenericResource) -> String {
    GenericResource::try_from(resource.clone()).map(|resource| resource.kind().to_owned()).unwrap_or_default()
}
