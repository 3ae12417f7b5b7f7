//! Shows the settings of a task's container. No client has sent them, so they are derived from the runtime's settings.

use docker_json::answer::common::{Driver, Empty, Ulimit};
use docker_json::answer::{container as json, service};
use engine::health::HealthCheck;
use engine::image::ImageDetails;
use engine::runtime::{ContainerConfig, Mount, MountKind, Propagation};
use proto::log_driver::canonical_name;
use serde_json::{Map, Value};

use super::exposed_ports;
use crate::images::manifest_descriptor;

pub fn host_config(config: &ContainerConfig, ports: &json::PortMap) -> json::TaskHostConfig {
    let ulimits = config.ulimits.iter().map(|limit| Ulimit {
        name: limit.name.clone(),
        soft: limit.soft,
        hard: limit.hard,
    });
    json::TaskHostConfig {
        mounts: config.mounts.iter().map(mount).collect(),
        port_bindings: ports.clone(),
        network_mode: if config.host_network { "host" } else { "default" }.into(),
        log_config: json::LogConfig {
            driver: canonical_name(&config.log_driver).map(Into::into),
            options: config.log_options.clone(),
        },
        cap_add: config.cap_add.clone(),
        cap_drop: config.cap_drop.clone(),
        group_add: config.groups.clone(),
        init: config.init.then_some(true),
        oom_score_adj: config.oom_score_adj.unwrap_or_default(),
        privileged: config.privileged,
        readonly_rootfs: config.read_only,
        sysctls: config.sysctls.clone(),
        ulimits: ulimits.collect(),
    }
}

/// The options of a volume's driver are missing, since they may contain a password.
fn mount(mount: &Mount) -> service::Mount {
    let mut shown = service::Mount {
        target: mount.target.to_string_lossy().into(),
        read_only: mount.read_only,
        ..service::Mount::default()
    };

    match &mount.kind {
        MountKind::Bind { source, propagation, recursive, options } => {
            let is_chosen = *propagation != Propagation::default();
            shown.kind = "bind".into();
            shown.source = source.to_string_lossy().into();
            shown.bind_options = service::BindOptions {
                propagation: if is_chosen { propagation.as_str().into() } else { String::new() },
                non_recursive: !recursive,
                create_mountpoint: options.create_source,
                read_only_non_recursive: options.read_only_recursive == Some(false),
                read_only_force_recursive: options.read_only_recursive == Some(true),
            };
        }
        MountKind::Volume { name, copy, options } => {
            shown.kind = "volume".into();
            shown.source = name.clone().unwrap_or_default();
            shown.volume_options = service::VolumeOptions {
                no_copy: !copy,
                labels: options.labels.clone(),
                subpath: options.subpath.to_string_lossy().into(),
                driver_config: Driver { name: options.driver.clone(), ..Driver::default() },
            };
        }
        MountKind::Tmpfs(tmpfs) => {
            let name_and_value = |option: &String| option.splitn(2, '=').map(str::to_owned).collect();
            shown.kind = "tmpfs".into();
            shown.tmpfs_options = service::TmpfsOptions {
                size_bytes: tmpfs.size_bytes.unwrap_or_default(),
                mode: tmpfs.mode.unwrap_or_default(),
                options: tmpfs.options.iter().map(name_and_value).collect(),
            };
        }
    }
    shown
}

/// A `CMD-SHELL` check appears as `CMD`, with its shell.
pub fn health_check(check: &HealthCheck) -> Map<String, Value> {
    let test = std::iter::once("CMD").chain(check.command.iter().map(String::as_str));
    let mut shown = Map::new();
    shown.insert("Test".into(), test.collect());
    shown.insert("Retries".into(), check.retries.into());

    for (name, time) in [
        ("Interval", check.interval),
        ("Timeout", check.timeout),
        ("StartPeriod", check.start_period),
        ("StartInterval", check.start_interval),
    ] {
        shown.insert(name.into(), i64::try_from(time.as_nanos()).unwrap_or(i64::MAX).into());
    }
    shown
}

/// Adds the settings that the task takes from its image.
pub fn complete(shown: &mut json::Container, image: Option<ImageDetails>) {
    shown.image_manifest = image.as_ref().map(manifest_descriptor);
    let (id, of_image) = image.map(|image| (image.id, image.config)).unwrap_or_default();
    shown.image = id;
    let config = &mut shown.config;
    for (own, name) in [(&mut config.user, "User"), (&mut config.working_dir, "WorkingDir")] {
        if own.is_empty() {
            *own = of_image[name].as_str().unwrap_or_default().into();
        }
    }
    let exposed = of_image["ExposedPorts"].as_object().into_iter().flat_map(|ports| ports.keys());
    for port in exposed_ports::single(exposed) {
        shown.network_settings.ports.entry(port).or_default();
    }
    for port in shown.network_settings.ports.keys() {
        config.exposed_ports.get_or_insert_default().insert(port.clone(), Empty {});
    }
}

#[cfg(test)]
mod tests {
    use docker_json::answer::to_value;
    use engine::runtime::{TmpfsOptions, VolumeOptions};
    use serde_json::json;

    use super::*;

    #[test]
    fn mounts_are_shown_with_their_options() {
        let volume =
            MountKind::Volume { name: Some("db".into()), copy: false, options: VolumeOptions::default() };
        let tmpfs = MountKind::Tmpfs(TmpfsOptions { size_bytes: Some(4096), ..TmpfsOptions::default() });
        let mounts = [volume, tmpfs].map(|kind| Mount { target: "/a".into(), read_only: false, kind });
        let config = ContainerConfig { mounts: mounts.into(), ..ContainerConfig::default() };

        let shown = to_value(host_config(&config, &json::PortMap::new()));

        let expected = json!([
            { "Type": "volume", "Source": "db", "Target": "/a", "VolumeOptions": { "NoCopy": true } },
            { "Type": "tmpfs", "Target": "/a", "TmpfsOptions": { "SizeBytes": 4096 } },
        ]);
        assert_eq!(shown["Mounts"], expected);
        assert_eq!(shown["Init"], Value::Null);
    }
}
