//! Reads the settings of a container that concern this machine (`HostConfig`), but for resources, mounts and networks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use docker_json::read::{Error, Object};
use engine::local::containers::Spec;
use engine::runtime::{ContainerConfig, Device, HostEntry, Ulimit};
use proto::log_driver::canonical_name;
use serde_json::{Value, json};

/// Fields of Docker whose features swarmd lacks.
const UNSUPPORTED: &str = "Annotations BlkioDeviceReadBps BlkioDeviceReadIOps BlkioDeviceWriteBps BlkioDeviceWriteIOps \
    BlkioWeight BlkioWeightDevice Cgroup CgroupParent CpuCount CpuPercent CpuRealtimePeriod CpuRealtimeRuntime CpusetMems \
    DeviceCgroupRules DeviceRequests IOMaximumBandwidth IOMaximumIOps KernelMemory KernelMemoryTCP MaskedPaths \
    MemorySwappiness OomKillDisable ReadonlyPaths StorageOpt";

/// Fails if the request asks for something that swarmd would not do.
pub fn refuse_unsupported(json: &Object<'_>) -> Result<(), Error> {
    for name in UNSUPPORTED.split_whitespace() {
        let value: Value = json.get(name)?;
        // Clients send -1 for the machine's default.
        if is_set(&value) && value != -1 {
            return Err(json.unsupported(name));
        }
    }
    Ok(())
}

/// Clients send all fields, with an empty value for those that the user has not set.
pub fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(_) => *value != 0,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

pub fn read(json: &Object<'_>, spec: &mut Spec) -> Result<(), Error> {
    refuse_unsupported(json)?;
    word(json, "Isolation", &["default"])?;
    word(json, "Runtime", &["runc", "io.containerd.runc.v2"])?;
    word(json, "UsernsMode", &["host"])?;
    // As in Docker, containers have a cgroup namespace only with version 2 of control groups.
    word(json, "CgroupnsMode", &[if crate::system::has_cgroup_v2() { "private" } else { "host" }])?;
    spec.auto_remove = json.get("AutoRemove")?;
    extra_hosts(json, spec)?;
    let config = &mut spec.config;
    config.host_pid = word(json, "PidMode", &["host"])? == "host";
    config.host_ipc = word(json, "IpcMode", &["host", "private", "shareable"])? == "host";
    config.host_uts = word(json, "UTSMode", &["host"])? == "host";
    (config.cap_add, config.cap_drop) = (json.get("CapAdd")?, json.get("CapDrop")?);
    (config.privileged, config.read_only) = (json.get("Privileged")?, json.get("ReadonlyRootfs")?);
    (config.groups, config.sysctls, config.init) =
        (json.get("GroupAdd")?, json.get("Sysctls")?, json.get("Init")?);
    (config.dns.search, config.dns.options) =
        (single_words(json, "DnsSearch")?, single_words(json, "DnsOptions")?);
    config.oom_score_adj = json.optional("OomScoreAdj")?;
    if config.oom_score_adj.is_some_and(|score| !(-1000..=1000).contains(&score)) {
        return Err(json.error("OomScoreAdj", "expected -1000 to 1000"));
    }
    config.shm_bytes = json.optional("ShmSize")?.filter(|bytes| *bytes > 0);
    config.ulimits = json.each("Ulimits", |json| {
        Ok(Ulimit { name: json.get("Name")?, soft: json.get("Soft")?, hard: json.get("Hard")? })
    })?;
    config.devices = json.each("Devices", device)?;
    log_driver(&json.object("LogConfig")?, config)?;
    security_options(json, config)
}

/// The settings as `inspect` shows them. Resources and the restart policy can change, and are added then.
pub fn describe(json: &Object<'_>) -> Result<Value, Error> {
    let lists = "Binds CapAdd CapDrop Devices Dns DnsOptions DnsSearch ExtraHosts GroupAdd Init Links Mounts SecurityOpt \
        Sysctls Tmpfs Ulimits VolumesFrom";
    let defaults = [
        (lists, Value::Null),
        ("AutoRemove Privileged PublishAllPorts ReadonlyRootfs", json!(false)),
        ("CgroupnsMode ContainerIDFile Isolation PidMode UTSMode UsernsMode VolumeDriver", json!("")),
        ("ConsoleSize", json!([0, 0])),
        ("IpcMode", json!("private")),
        ("NetworkMode", json!("bridge")),
        ("OomScoreAdj", json!(0)),
        ("PortBindings", json!({})),
        ("Runtime", json!("runc")),
        ("ShmSize", json!(64 << 20)),
    ];
    let mut shown = json!({});
    for (names, default) in defaults {
        for name in names.split_whitespace() {
            shown[name] = json.optional(name)?.filter(is_set).unwrap_or_else(|| default.clone());
        }
    }
    let log = json.object("LogConfig")?;
    let (driver, options): (String, BTreeMap<String, String>) = (log.get("Type")?, log.get("Config")?);
    shown["LogConfig"] = json!({ "Type": canonical_name(&driver), "Config": options });
    Ok(shown)
}

/// Reads a field that is empty or has one of these values, in lower case.
fn word(json: &Object<'_>, name: &str, allowed: &[&str]) -> Result<String, Error> {
    let given = json.get::<String>(name)?.to_ascii_lowercase();
    if given.is_empty() || allowed.contains(&given.as_str()) {
        return Ok(given);
    }
    Err(json.error(name, format!("swarmd does not support {given:?} here, only {}", allowed.join(", "))))
}

/// These become parts of `/etc/resolv.conf`.
fn single_words(json: &Object<'_>, name: &str) -> Result<Vec<String>, Error> {
    let words: Vec<String> = json.get(name)?;
    match words.iter().find(|word| !is_one_word(word)) {
        Some(word) => Err(json.error(name, format!("{word:?} is not one word"))),
        None => Ok(words),
    }
}

pub fn is_one_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

fn extra_hosts(json: &Object<'_>, spec: &mut Spec) -> Result<(), Error> {
    for entry in json.get::<Vec<String>>("ExtraHosts")? {
        let invalid =
            || json.error("ExtraHosts", format!("{entry:?}: expected name:address or name:host-gateway"));
        let (name, address) =
            entry.split_once([':', '=']).filter(|(name, _)| is_one_word(name)).ok_or_else(invalid)?;
        if address == "host-gateway" {
            spec.gateway_names.push(name.to_owned());
        } else {
            let address: IpAddr = address.trim_matches(['[', ']']).parse().map_err(|_| invalid())?;
            spec.config.hosts.push(HostEntry { address, names: vec![name.to_owned()] });
        }
    }
    Ok(())
}

fn device(json: &Object<'_>) -> Result<Device, Error> {
    let (host, container, permissions): (String, String, String) =
        (json.get("PathOnHost")?, json.get("PathInContainer")?, json.get("CgroupPermissions")?);
    Ok(Device {
        container: if container.is_empty() { &host } else { &container }.into(),
        host: host.into(),
        permissions: if permissions.is_empty() { "rwm".to_owned() } else { permissions },
    })
}

fn log_driver(json: &Object<'_>, config: &mut ContainerConfig) -> Result<(), Error> {
    let (name, options): (String, BTreeMap<String, String>) = (json.get("Type")?, json.get("Config")?);
    engine::logs::config(&name, &options).map_err(|error| {
        let message = error.to_string();
        let reason = message.strip_prefix(error.field()).unwrap_or(&message).trim_start();
        let reason = reason.strip_prefix("has the value ").unwrap_or(reason);
        match error.field().strip_prefix("options.") {
            Some(option) => json.error("Config", format!("{option} {reason}")),
            None => json.error(if error.field() == "name" { "Type" } else { "Config" }, reason),
        }
    })?;
    (config.log_driver, config.log_options) = (canonical_name(&name).unwrap_or_default().to_owned(), options);
    Ok(())
}

/// swarmd applies no labels of SELinux, so to switch those off is obeyed as well.
fn security_options(json: &Object<'_>, config: &mut ContainerConfig) -> Result<(), Error> {
    for option in json.get::<Vec<String>>("SecurityOpt")? {
        match option.split_once(['=', ':']).unwrap_or((&option, "true")) {
            ("no-new-privileges", value @ ("true" | "false")) => config.no_new_privileges = value == "true",
            ("seccomp", "unconfined") => config.unconfined = true,
            ("apparmor", "unconfined") => config.apparmor_profile = "unconfined".to_owned(),
            ("seccomp", "builtin") | ("label", "disable") => {}
            (name, _) => {
                let known = "no-new-privileges, seccomp=unconfined, apparmor=unconfined and label=disable";
                return Err(json.error("SecurityOpt", format!("{name}: swarmd supports only {known}")));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_driver_is_kept_or_refused_by_name() {
        let read = |log: Value| {
            let (host, mut spec) = (json!({ "LogConfig": log }), Spec::default());
            let read = read(&Object::new(&host).unwrap(), &mut spec).map_err(|error| error.to_string());
            read.map(|()| (spec.config.log_driver, spec.config.log_options.len()))
        };
        assert_eq!(read(json!({ "Type": "Syslog", "Config": { "tag": "a" } })), Ok(("syslog".to_owned(), 1)));
        for (log, part) in [
            (json!({ "Type": "splunk" }), r#"LogConfig.Type: "splunk", expected json-file"#),
            (
                json!({ "Config": { "max-file": "0" } }),
                r#"LogConfig.Config: max-file "0", expected 1 or more"#,
            ),
            (json!({ "Config": { "env-regex": "(" } }), r#"env-regex "(", expected a regular expression"#),
        ] {
            let error = read(log).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
