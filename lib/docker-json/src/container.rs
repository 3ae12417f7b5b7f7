//! The JSON of the container of a service.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::{self, ContainerSpec, DataKind, DataReference, HealthCheck, Mount, MountType, Privileges};
use proto::wire::mount::bind_options::Propagation;
use proto::wire::mount::{Consistency, Relabel, Type};
use proto::wire::privileges::app_armor_opts::AppArmorMode;
use proto::wire::privileges::seccomp_opts::SeccompMode;

use crate::answer::{common, service as json};
use crate::empty::non_empty;
use crate::parts::{driver, texts};
use crate::units::nanos;

pub const MOUNT_TYPES: [(&str, Type); 3] =
    [("bind", Type::Bind), ("volume", Type::Volume), ("tmpfs", Type::Tmpfs)];
pub const CONSISTENCIES: [(&str, Consistency); 4] = [
    ("default", Consistency::Default),
    ("consistent", Consistency::Consistent),
    ("cached", Consistency::Cached),
    ("delegated", Consistency::Delegated),
];
pub const RELABELS: [(&str, Relabel); 2] = [("shared", Relabel::Shared), ("private", Relabel::Private)];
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

pub fn inspect(spec: &ContainerSpec) -> json::ContainerSpec {
    #[rustfmt::skip]
    let ContainerSpec {
        image, labels, command, args, env, dir, user, groups, init, tty, open_stdin, stop_signal, stop_grace_period,
        health_check, hostname, hosts, dns, read_only, mounts, privileges, capability_add, capability_drop, sysctls, ulimits,
        oom_score_adj, data_references: _,
        // Docker has these only for the containers of Compose.
        pid: _, ipc: _, post_start: _, pre_stop: _,
        // Docker has the limit among the resources, and `labels` shows the settings that Docker lacks.
        pids_limit: _, privileged: _, devices: _,
        // A login is never shown.
        registry_auth: _,
    } = spec;
    let dns = dns.as_deref().map(|dns| json::DnsConfig {
        nameservers: texts(&dns.nameservers),
        search: dns.search.clone(),
        options: dns.options.clone(),
    });
    let ulimit = |limit: &model::Ulimit| common::Ulimit {
        name: limit.name.clone(),
        soft: limit.soft,
        hard: limit.hard,
    };
    json::ContainerSpec {
        image: image.clone(),
        labels: labels.to_map(),
        command: command.clone(),
        args: args.clone(),
        hostname: hostname.clone(),
        env: env.clone(),
        dir: dir.clone(),
        user: user.clone(),
        groups: groups.clone(),
        privileges: privileges.as_deref().map(self::privileges).unwrap_or_default(),
        init: *init,
        stop_signal: stop_signal.as_ref().map(ToString::to_string).unwrap_or_default(),
        tty: *tty,
        open_stdin: *open_stdin,
        read_only: *read_only,
        mounts: mounts.iter().map(mount).collect(),
        stop_grace_period: stop_grace_period.map(nanos),
        healthcheck: health_check.as_deref().map(healthcheck).unwrap_or_default(),
        hosts: texts(hosts),
        dns_config: dns.and_then(non_empty),
        secrets: spec.references_of(DataKind::Secret).map(secret).collect(),
        configs: spec.references_of(DataKind::Config).map(config).collect(),
        isolation: String::new(),
        sysctls: sysctls.clone(),
        capability_add: capability_add.clone(),
        capability_drop: capability_drop.clone(),
        ulimits: ulimits.iter().map(ulimit).collect(),
        oom_score_adj: *oom_score_adj,
    }
}

fn secret(reference: &DataReference) -> json::SecretReference {
    json::SecretReference {
        file: file(reference),
        secret_id: reference.id.to_string(),
        secret_name: reference.name.clone(),
    }
}

fn config(reference: &DataReference) -> json::ConfigReference {
    json::ConfigReference {
        file: file(reference),
        config_id: reference.id.to_string(),
        config_name: reference.name.clone(),
    }
}

fn file(DataReference { file, uid, gid, mode, .. }: &DataReference) -> json::FileTarget {
    json::FileTarget { name: file.clone(), uid: uid.to_string(), gid: gid.to_string(), mode: *mode }
}

fn healthcheck(check: &HealthCheck) -> json::Healthcheck {
    let HealthCheck { test, interval, timeout, retries, start_period, start_interval } = check;
    json::Healthcheck {
        test: test.words(),
        interval: interval.map_or(0, nanos),
        timeout: timeout.map_or(0, nanos),
        start_period: start_period.map_or(0, nanos),
        start_interval: start_interval.map_or(0, nanos),
        retries: *retries,
    }
}

fn privileges(Privileges { selinux, seccomp, apparmor, no_new_privileges }: &Privileges) -> json::Privileges {
    let seccomp = seccomp.as_ref().map(|seccomp| json::Seccomp {
        mode: word(&SECCOMP_MODES, seccomp.mode),
        profile: STANDARD.encode(&seccomp.profile),
    });
    let model::SeLinuxContext { disable, user, role, kind, level } = selinux.clone().unwrap_or_default();
    json::Privileges {
        selinux_context: json::SeLinuxContext { disable, user, role, kind, level },
        seccomp: seccomp.unwrap_or_default(),
        app_armor: json::AppArmor { mode: word(&APP_ARMOR_MODES, apparmor.unwrap_or_default()) },
        no_new_privileges: *no_new_privileges,
    }
}

fn mount(mount: &Mount) -> json::Mount {
    let Mount { kind, source, target, read_only, consistency, relabel, bind, volume, tmpfs } = mount.clone();
    let kind = match kind {
        MountType::Bind => "bind",
        MountType::Volume => "volume",
        MountType::Tmpfs => "tmpfs",
    };
    let bind = bind.unwrap_or_default();
    let volume = volume.unwrap_or_default();
    let tmpfs = tmpfs.unwrap_or_default();
    let tmpfs_options = tmpfs.options.split(',').filter(|_| !tmpfs.options.is_empty());
    json::Mount {
        kind: kind.into(),
        source,
        target,
        read_only,
        consistency: word(&CONSISTENCIES, consistency),
        relabel: word(&RELABELS, Relabel::from(relabel)),
        bind_options: json::BindOptions {
            propagation: word(&PROPAGATIONS, bind.propagation),
            non_recursive: bind.non_recursive,
            create_mountpoint: bind.create_source,
            read_only_non_recursive: bind.read_only_non_recursive,
            read_only_force_recursive: bind.read_only_force_recursive,
        },
        volume_options: json::VolumeOptions {
            no_copy: volume.no_copy,
            labels: volume.labels.to_map(),
            subpath: volume.subpath,
            driver_config: volume.driver.as_ref().map(driver).unwrap_or_default(),
        },
        tmpfs_options: json::TmpfsOptions {
            size_bytes: tmpfs.size_bytes,
            mode: tmpfs.mode,
            options: tmpfs_options.map(|option| texts(option.splitn(2, '='))).collect(),
        },
    }
}

/// Returns the word for a value of the protocol. The default, whose number is 0, has the empty word.
fn word<E: Copy + Into<i32>>(choices: &[(&str, E)], value: impl Into<i32>) -> String {
    let number = value.into();
    let found = choices.iter().find(|(_, choice)| number != 0 && (*choice).into() == number);
    found.map(|(word, _)| (*word).to_owned()).unwrap_or_default()
}
