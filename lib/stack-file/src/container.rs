//! Writes the keys of a service that concern only its container.

use std::hash::{DefaultHasher, Hasher as _};

use proto::model::{
    AppArmorMode, ContainerSpec, DataKind, DataReference, DnsConfig, HealthCheck, LifecycleHook, Namespace,
    Privileges, SeLinuxContext, Seccomp, SeccompMode, Ulimit,
};
use serde_json::{Value, json};

use crate::declarations::Declarations;
use crate::mounts;
use crate::values::{duration, filled, if_set, merged, own_labels, texts};

pub fn write(container: &ContainerSpec, declarations: &mut Declarations<'_>) -> Value {
    #[rustfmt::skip]
    let ContainerSpec {
        image, labels, command, args, env, dir, user, groups, init, tty, open_stdin, stop_signal, stop_grace_period,
        health_check, hostname, hosts, dns, read_only, mounts, data_references, privileges, capability_add,
        capability_drop, sysctls, ulimits, oom_score_adj, pid, ipc, post_start, pre_stop,
        // These are under `x-swarmd` and `deploy`.
        privileged: _, devices: _, pids_limit: _,
        registry_auth: _,
    } = container;
    let DnsConfig { nameservers, search, options } = dns.as_deref().cloned().unwrap_or_default();

    let process = json!({
        "image": image,
        "labels": own_labels(labels),
        "entrypoint": command,
        "command": args,
        "environment": Value::from_iter(env.iter().map(|entry| variable(entry))),
        "working_dir": dir,
        "init": init,
        "tty": if_set(tty),
        "stdin_open": if_set(open_stdin),
        "stop_signal": stop_signal.as_ref().map(|signal| signal.text()),
        "stop_grace_period": duration(stop_grace_period),
        "healthcheck": health_check.as_deref().map(healthcheck),
        "post_start": Value::from_iter(post_start.iter().map(hook)),
        "pre_stop": Value::from_iter(pre_stop.iter().map(hook)),
    });
    let confinement = json!({
        "user": user,
        "group_add": groups,
        "read_only": if_set(read_only),
        "cap_add": capability_add,
        "cap_drop": capability_drop,
        "security_opt": privileges.as_deref().map(security_options),
        "sysctls": sysctls,
        "ulimits": Value::from_iter(ulimits.iter().map(ulimit)),
        "oom_score_adj": if_set(oom_score_adj),
        "pid": namespace(pid, declarations),
        "ipc": namespace(ipc, declarations),
    });
    let names = json!({
        "hostname": hostname,
        "extra_hosts": Value::from_iter(hosts.iter().flat_map(|entry| extra_hosts(entry.text()))),
        "dns": texts(&nameservers),
        "dns_search": search,
        "dns_opt": options,
    });
    let files = json!({
        "volumes": Value::from_iter(mounts.iter().map(|mount| mounts::write(mount, declarations))),
        "secrets": grants(data_references, DataKind::Secret, declarations),
        "configs": grants(data_references, DataKind::Config, declarations),
    });
    merged([process, confinement, names, files])
}

fn variable(entry: &str) -> (&str, Option<&str>) {
    entry.split_once('=').map_or((entry, None), |(name, value)| (name, Some(value)))
}

fn ulimit(Ulimit { name, soft, hard }: &Ulimit) -> (&str, Value) {
    (name, json!({ "soft": soft, "hard": hard }))
}

/// Turns a line of `/etc/hosts` into one `NAME=ADDRESS` for each name.
fn extra_hosts(line: &str) -> impl Iterator<Item = String> {
    let mut words = line.split_whitespace();
    let address = words.next().unwrap_or_default();
    words.map(move |name| format!("{name}={address}"))
}

fn hook(LifecycleHook { command, env, dir, user, privileged }: &LifecycleHook) -> Value {
    filled(json!({
        "command": command,
        "environment": Value::from_iter(env.iter().map(|entry| variable(entry))),
        "working_dir": dir,
        "user": user,
        "privileged": if_set(privileged),
    }))
}

fn namespace(namespace: &Namespace, declarations: &Declarations<'_>) -> String {
    match namespace.service() {
        Some(owner) => Namespace::Service(declarations.short_name(owner).to_string()).to_string(),
        None => namespace.to_string(),
    }
}

fn healthcheck(check: &HealthCheck) -> Value {
    let HealthCheck { test, interval, timeout, retries, start_period, start_interval } = check;
    filled(json!({
        "test": test.words(),
        "interval": duration(interval),
        "timeout": duration(timeout),
        "retries": if_set(retries),
        "start_period": duration(start_period),
        "start_interval": duration(start_interval),
    }))
}

fn security_options(privileges: &Privileges) -> Vec<String> {
    let Privileges { selinux, seccomp, apparmor, no_new_privileges } = privileges;
    let mut options = Vec::from_iter(seccomp.as_ref().and_then(seccomp_option));
    options.extend(no_new_privileges.then(|| "no-new-privileges".to_owned()));
    options.extend((*apparmor == Some(AppArmorMode::Disabled)).then(|| "apparmor=unconfined".to_owned()));

    if let Some(SeLinuxContext { disable, user, role, kind, level }) = selinux {
        let parts = [("user", user), ("role", role), ("type", kind), ("level", level)];
        let chosen = parts.into_iter().filter(|(_, value)| !value.is_empty());
        options.extend(chosen.map(|(part, value)| format!("label={part}:{value}")));
        options.extend(disable.then(|| "label=disable".to_owned()));
    }
    options
}

/// The spec has a profile's content, but not its path. A checksum tells two profiles apart.
fn seccomp_option(Seccomp { mode, profile }: &Seccomp) -> Option<String> {
    match mode {
        SeccompMode::Unconfined => Some("seccomp=unconfined".into()),
        SeccompMode::Custom => {
            let mut checksum = DefaultHasher::new();
            checksum.write(profile);
            Some(format!("seccomp=profile-{:016x}.json", checksum.finish()))
        }
        SeccompMode::Default | SeccompMode::Unknown(_) => None,
    }
}

fn grants(references: &[DataReference], wanted: DataKind, declarations: &mut Declarations<'_>) -> Value {
    const DEFAULT_MODE: u32 = 0o444;
    let section = format!("{}s", wanted.name());

    let grants = references.iter().filter(|reference| reference.kind == wanted).map(|reference| {
        let DataReference { name, uid, gid, mode, kind: _, id: _, file: _, is_pinned: _ } = reference;
        filled(json!({
            "source": declarations.key(&section, name),
            "target": reference.written_target(),
            "uid": if_set(uid).map(|id| id.to_string()),
            "gid": if_set(gid).map(|id| id.to_string()),
            "mode": (*mode != DEFAULT_MODE).then(|| format!("0{mode:o}")),
        }))
    });
    grants.collect()
}
