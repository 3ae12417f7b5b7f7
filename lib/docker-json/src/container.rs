//! The JSON of the container of a service.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::{DataKind, data_references};
use proto::wire;
use proto::wire::mount::bind_options::Propagation;
use proto::wire::mount::{Consistency, Type};
use proto::wire::privileges::app_armor_opts::AppArmorMode;
use proto::wire::privileges::seccomp_opts::SeccompMode;
use serde_json::{Value, json};

use super::{driver, filled, nanos, without_empty};

pub const MOUNT_TYPES: [(&str, Type); 3] =
    [("bind", Type::Bind), ("volume", Type::Volume), ("tmpfs", Type::Tmpfs)];
pub const CONSISTENCIES: [(&str, Consistency); 4] = [
    ("default", Consistency::Default),
    ("consistent", Consistency::Consistent),
    ("cached", Consistency::Cached),
    ("delegated", Consistency::Delegated),
];
pub const PROPAGATIONS: [(&str, Propagation); 6] = [
    ("rprivate", Propagation::Rprivate),
    ("private", Propagation::Private),
    ("rshared", Propagation::Rshared),
    ("shared", Propagation::Shared),
    ("rslave", Propagation::Rslave),
    ("slave", Propagation::Slave),
];
pub const APP_ARMOR_MODES: [(&str, AppArmorMode); 2] =
    [("default", AppArmorMode::Default), ("disabled", AppArmorMode::Disabled)];
pub const SECCOMP_MODES: [(&str, SeccompMode); 3] = [
    ("default", SeccompMode::Default),
    ("unconfined", SeccompMode::Unconfined),
    ("custom", SeccompMode::Custom),
];

/// Leaves out the registry credentials that the spec may contain.
pub fn inspect(spec: &wire::ContainerSpec) -> Value {
    let grace = spec.stop_grace_period.and_then(|period| std::time::Duration::try_from(period).ok());
    let dns = spec
        .dns_config
        .as_ref()
        .map(|dns| json!({ "Nameservers": dns.nameservers, "Search": dns.search, "Options": dns.options }));
    let ulimits = spec
        .ulimits
        .iter()
        .map(|limit| json!({ "Name": limit.name, "Soft": limit.soft, "Hard": limit.hard }));
    let mut container = filled([
        ("Image", json!(spec.image)),
        ("Labels", json!(spec.labels)),
        ("Command", json!(spec.command)),
        ("Args", json!(spec.args)),
        ("Hostname", json!(spec.hostname)),
        ("Env", json!(spec.env)),
        ("Dir", json!(spec.dir)),
        ("User", json!(spec.user)),
        ("Groups", json!(spec.groups)),
        ("TTY", json!(spec.tty)),
        ("OpenStdin", json!(spec.open_stdin)),
        ("Privileges", spec.privileges.as_ref().map(privileges).into()),
        ("ReadOnly", json!(spec.read_only)),
        ("StopSignal", json!(spec.stop_signal)),
        ("Healthcheck", spec.healthcheck.as_ref().map(healthcheck).into()),
        ("Mounts", spec.mounts.iter().map(mount).collect()),
        ("Hosts", json!(spec.hosts)),
        ("DNSConfig", dns.into()),
        ("Secrets", references(spec, DataKind::Secret, ["SecretID", "SecretName"])),
        ("Configs", references(spec, DataKind::Config, ["ConfigID", "ConfigName"])),
        ("Sysctls", json!(spec.sysctls)),
        ("CapabilityAdd", json!(spec.capability_add)),
        ("CapabilityDrop", json!(spec.capability_drop)),
        ("Ulimits", ulimits.collect()),
        ("OomScoreAdj", json!(spec.oom_score_adj)),
    ]);
    // For these, false and 0 differ from the default.
    for (name, value) in [("Init", json!(spec.init)), ("StopGracePeriod", json!(grace.map(nanos)))] {
        if !value.is_null() {
            container[name] = value;
        }
    }
    container
}

fn references(spec: &wire::ContainerSpec, kind: DataKind, [id, name]: [&str; 2]) -> Value {
    let references = data_references(spec).filter(|reference| reference.kind == kind);
    let file = |file: &wire::FileTarget| json!({ "Name": file.name, "UID": file.uid, "GID": file.gid, "Mode": file.mode });
    references
        .map(|reference| json!({ "File": reference.file.map(file), id: reference.id, name: reference.name }))
        .collect()
}

fn healthcheck(health: &wire::HealthConfig) -> Value {
    let time = |time: Option<prost_types::Duration>| {
        time.and_then(|time| std::time::Duration::try_from(time).ok()).map(nanos)
    };
    without_empty(json!({
        "Test": health.test,
        "Interval": time(health.interval),
        "Timeout": time(health.timeout),
        "Retries": health.retries,
        "StartPeriod": time(health.start_period),
        "StartInterval": time(health.start_interval),
    }))
}

fn privileges(privileges: &wire::Privileges) -> Value {
    json!({
        "SELinuxContext": { "Disable": privileges.selinux_context.as_ref().map(|context| context.disable) },
        "AppArmor": { "Mode": privileges.apparmor.and_then(|options| word(&APP_ARMOR_MODES, options.mode)) },
        "Seccomp": privileges.seccomp.as_ref().map(|options| {
            json!({ "Mode": word(&SECCOMP_MODES, options.mode), "Profile": STANDARD.encode(&options.profile) })
        }),
        "NoNewPrivileges": privileges.no_new_privileges,
    })
}

fn mount(mount: &wire::Mount) -> Value {
    let kind = match mount.r#type() {
        Type::Bind => "bind",
        Type::Volume => "volume",
        Type::Tmpfs => "tmpfs",
        Type::Npipe => "npipe",
        Type::Cluster => "cluster",
    };
    let bind = mount.bind_options.map(|bind| {
        json!({
            "Propagation": word(&PROPAGATIONS, bind.propagation),
            "NonRecursive": bind.nonrecursive,
            "CreateMountpoint": bind.createmountpoint,
            "ReadOnlyNonRecursive": bind.readonlynonrecursive,
            "ReadOnlyForceRecursive": bind.readonlyforcerecursive,
        })
    });
    let volume = mount.volume_options.as_ref().map(|volume| {
        json!({
            "NoCopy": volume.nocopy,
            "Labels": volume.labels,
            "Subpath": volume.subpath,
            "DriverConfig": volume.driver_config.as_ref().map(|config| driver(&config.name, &config.options)),
        })
    });
    let tmpfs = mount.tmpfs_options.as_ref().map(|tmpfs| {
        let options = tmpfs.options.split(',').filter(|_| !tmpfs.options.is_empty());
        let options = Vec::from_iter(options.map(|option| Vec::from_iter(option.splitn(2, '='))));
        json!({ "SizeBytes": tmpfs.size_bytes, "Mode": tmpfs.mode, "Options": options })
    });
    without_empty(json!({
        "Type": kind,
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.readonly,
        "Consistency": word(&CONSISTENCIES, mount.consistency),
        "BindOptions": bind,
        "VolumeOptions": volume,
        "TmpfsOptions": tmpfs,
    }))
}

/// The word for a number of the protocol; none for the default, which is 0.
fn word<E: Copy + Into<i32>>(choices: &[(&'static str, E)], number: i32) -> Option<&'static str> {
    choices.iter().find(|(_, value)| number != 0 && (*value).into() == number).map(|(word, _)| *word)
}
