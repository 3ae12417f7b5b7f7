//! Takes the settings of a container out of a spec. A Compose file has them directly under the service.

use std::mem::take;

use serde_json::{Value, json};

use super::declarations::Declarations;
use super::values::{take_duration, take_if_set};
use crate::import::api::container_spec::{ContainerSpec, FileTarget, Healthcheck, Privileges, Ulimit};
use crate::import::api::mount::Mount;

pub fn take_settings(container: &mut ContainerSpec, declarations: &mut Declarations<'_>) -> Value {
    let dns = container.dns.get_or_insert_default();
    let mut service = json!({
        "image": take_if_set(&mut container.image),
        "labels": take(&mut container.labels),
        "entrypoint": take(&mut container.command),
        "command": take(&mut container.args),
        "environment": take(&mut container.env),
        "working_dir": container.dir.take(),
        "init": container.init.take(),
        "tty": container.tty.take(),
        "stdin_open": container.open_stdin.take(),
        "stop_signal": container.stop_signal.take(),
        "stop_grace_period": take_duration(&mut container.stop_grace_period),
        "healthcheck": container.healthcheck.as_mut().map(take_healthcheck),

        "user": container.user.take(),
        "group_add": take(&mut container.groups),
        "read_only": container.read_only.take(),
        "cap_add": take(&mut container.capability_add),
        "cap_drop": take(&mut container.capability_drop),
        "security_opt": container.privileges.as_mut().map(take_security_options),
        "sysctls": take(&mut container.sysctls),
        "ulimits": Value::from_iter(container.ulimits.iter_mut().map(take_ulimit)),
        "oom_score_adj": container.oom_score_adj.take(),

        "hostname": container.hostname.take(),
        "extra_hosts": extra_hosts(&take(&mut container.hosts)),
        "dns": take(&mut dns.nameservers),
        "dns_search": take(&mut dns.search),
        "dns_opt": take(&mut dns.options),
    });

    service["volumes"] = container.mounts.iter_mut().map(|mount| take_mount(mount, declarations)).collect();
    service["secrets"] = Value::from_iter(container.secrets.iter_mut().map(|secret| {
        let key = declarations.secret(&take(&mut secret.name));
        take_file(&key, secret.file.get_or_insert_default())
    }));
    service["configs"] = Value::from_iter(container.configs.iter_mut().map(|config| {
        let key = declarations.config(&take(&mut config.name));
        take_file(&key, config.file.get_or_insert_default())
    }));
    service
}

fn take_healthcheck(check: &mut Healthcheck) -> Value {
    json!({
        "test": take(&mut check.test),
        "interval": take_duration(&mut check.interval),
        "timeout": take_duration(&mut check.timeout),
        "retries": check.retries.take(),
        "start_period": take_duration(&mut check.start_period),
        "start_interval": take_duration(&mut check.start_interval),
    })
}

fn take_security_options(privileges: &mut Privileges) -> Vec<&'static str> {
    if take(&mut privileges.no_new_privileges) { vec!["no-new-privileges"] } else { Vec::new() }
}

fn take_ulimit(limit: &mut Ulimit) -> (String, Value) {
    let bounds = json!({ "soft": limit.soft.take(), "hard": limit.hard.take() });
    (take(&mut limit.name), bounds)
}

/// Turns lines of `/etc/hosts` into one `NAME=ADDRESS` for each name.
fn extra_hosts(lines: &[String]) -> Vec<String> {
    let mut hosts = Vec::new();
    for (address, names) in lines.iter().filter_map(|line| line.split_once(' ')) {
        hosts.extend(names.split_whitespace().map(|name| format!("{name}={address}")));
    }
    hosts
}

fn take_mount(mount: &mut Mount, declarations: &mut Declarations<'_>) -> Value {
    let source = match take_if_set(&mut mount.source) {
        Some(name) if mount.is_volume() => {
            Some(declarations.volume(&name, mount.volume_options.get_or_insert_default()))
        }
        path => path,
    };

    let bind = mount.bind_options.get_or_insert_default();
    let tmpfs = mount.tmpfs_options.get_or_insert_default();
    let volume = mount.volume_options.get_or_insert_default();
    json!({
        "type": take_if_set(&mut mount.kind),
        "source": source,
        "target": take_if_set(&mut mount.target),
        "read_only": take_if_set(&mut mount.read_only),
        "consistency": mount.consistency.take(),
        "bind": { "propagation": bind.propagation.take(), "create_host_path": bind.create_mountpoint.take() },
        "tmpfs": { "size": tmpfs.size_bytes.take(), "mode": tmpfs.mode.take() },
        "volume": { "nocopy": volume.no_copy.take(), "subpath": volume.subpath.take() },
    })
}

/// `source` is the key of a secret or a config.
fn take_file(source: &str, file: &mut FileTarget) -> Value {
    json!({
        "source": source,
        "target": file.name.take(),
        "uid": file.uid.take(),
        "gid": file.gid.take(),
        "mode": file.mode.take().map(|mode| format!("0{mode:o}")),
    })
}
