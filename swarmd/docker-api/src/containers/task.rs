//! Shows the settings of a task's container. No client has sent them, so they are derived from the runtime's settings.

use docker_json::answer::common::{Empty, Ulimit};
use docker_json::answer::container as json;
use engine::health::HealthCheck;
use engine::image::ImageDetails;
use engine::runtime::ContainerConfig;
use proto::log_driver::canonical_name;
use serde_json::{Map, Value};

use super::config::with_protocol;

pub fn host_config(
    config: &ContainerConfig,
    mounts: &[json::MountPoint],
    ports: &json::PortMap,
) -> json::TaskHostConfig {
    let mount = |mount: &json::MountPoint| json::Mount {
        kind: mount.kind.clone(),
        source: if mount.name.is_empty() { &mount.source } else { &mount.name }.clone(),
        target: mount.destination.clone(),
        read_only: !mount.is_writable,
    };
    let ulimits = config.ulimits.iter().map(|limit| Ulimit {
        name: limit.name.clone(),
        soft: limit.soft,
        hard: limit.hard,
    });
    json::TaskHostConfig {
        mounts: mounts.iter().map(mount).collect(),
        port_bindings: ports.clone(),
        network_mode: if config.host_network { "host" } else { "default" }.into(),
        log_config: json::LogConfig {
            driver: canonical_name(&config.log_driver).map(Into::into),
            options: config.log_options.clone(),
        },
        cap_add: config.cap_add.clone(),
        cap_drop: config.cap_drop.clone(),
        group_add: config.groups.clone(),
        init: config.init,
        oom_score_adj: config.oom_score_adj.unwrap_or_default(),
        privileged: config.privileged,
        readonly_rootfs: config.read_only,
        sysctls: config.sysctls.clone(),
        ulimits: ulimits.collect(),
    }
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
    let (id, of_image) = image.map(|image| (image.id, image.config)).unwrap_or_default();
    shown.image = id;
    let config = &mut shown.config;
    for (own, name) in [(&mut config.user, "User"), (&mut config.working_dir, "WorkingDir")] {
        if own.is_empty() {
            *own = of_image[name].as_str().unwrap_or_default().into();
        }
    }
    let exposed = of_image["ExposedPorts"].as_object().into_iter().flat_map(|ports| ports.keys());
    for port in exposed {
        shown.network_settings.ports.entry(with_protocol(port)).or_default();
    }
    for port in shown.network_settings.ports.keys() {
        config.exposed_ports.get_or_insert_default().insert(with_protocol(port), Empty {});
    }
}
