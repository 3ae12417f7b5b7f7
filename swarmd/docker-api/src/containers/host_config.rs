//! Reads the settings of a container that concern this machine (`HostConfig`), but for resources, mounts and networks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use docker_json::read::{Error, Object};
use engine::container::Spec;
use engine::runtime::{ContainerConfig, HostEntry, Ulimit};
use proto::log_driver::canonical_name;
use proto::model::OOM_SCORES;
use serde_json::{Value, json};

use super::{devices, keyword, namespaces, security};

pub const DEFAULT_SHM_BYTES: u64 = 64 << 20;

/// The fields that swarmd does not obey, with the reasons. `docs/guides/containers.md` lists them too.
const REFUSED: [(&str, &str); 5] = [
    ("Cgroup CgroupParent", "all containers are in the cgroup of \"swarmd --cgroup-parent\""),
    ("CpuCount CpuPercent IOMaximumBandwidth IOMaximumIOps", "it is only for Windows"),
    ("CpuRealtimePeriod CpuRealtimeRuntime", "swarmd has no budget of real time to share out"),
    ("KernelMemory KernelMemoryTCP", "OCI runtimes ignore it; Memory includes the kernel's memory"),
    ("StorageOpt", "containerd's snapshots have no quotas; use a volume or a tmpfs with a size"),
];

/// Fails if the request asks for something that swarmd would not do.
pub fn refuse_unsupported(json: &Object<'_>) -> Result<(), Error> {
    for (names, reason) in REFUSED {
        for name in names.split(' ') {
            let value: Value = json.get(name)?;
            // Clients send -1 for no limit.
            if is_set(&value) && value != -1 {
                return Err(json.error(name, format!("swarmd does not support it: {reason}")));
            }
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
    keyword::read(json, "Isolation", &["default"])?;
    namespaces::read(json, spec)?;
    spec.auto_remove = json.get("AutoRemove")?;
    extra_hosts(json, spec)?;
    let config = &mut spec.config;
    config.terminal_size = json.optional("ConsoleSize")?.filter(|size| *size != [0, 0]);
    config.annotations = json.get("Annotations")?;
    if config.annotations.contains_key("") {
        return Err(json.error("Annotations", "one has no name"));
    }
    (config.cap_add, config.cap_drop) = (json.get("CapAdd")?, json.get("CapDrop")?);
    (config.privileged, config.read_only) = (json.get("Privileged")?, json.get("ReadonlyRootfs")?);
    (config.groups, config.sysctls, config.init) =
        (json.get("GroupAdd")?, json.get("Sysctls")?, json.get("Init")?);
    (config.dns.search, config.dns.options) =
        (single_words(json, "DnsSearch")?, single_words(json, "DnsOptions")?);
    config.oom_score_adj = json.optional("OomScoreAdj")?;
    if config.oom_score_adj.is_some_and(|score| !OOM_SCORES.contains(&score.into())) {
        return Err(json.error("OomScoreAdj", "expected -1000 to 1000"));
    }
    config.shm_bytes = json.optional("ShmSize")?.filter(|bytes| *bytes > 0);
    config.ulimits = json.each("Ulimits", |json| {
        Ok(Ulimit { name: json.get("Name")?, soft: json.get("Soft")?, hard: json.get("Hard")? })
    })?;
    devices::read(json, config)?;
    log_driver(&json.object("LogConfig")?, config)?;
    security::read(json, config)
}

/// The fields that `inspect` shows as the client has sent them, each with its value if the client has sent none.
pub fn defaults() -> Value {
    let lists = "Annotations Binds CapAdd CapDrop DeviceCgroupRules DeviceRequests Devices Dns DnsOptions DnsSearch \
        ExtraHosts GroupAdd Init Links Mounts SecurityOpt Sysctls Tmpfs Ulimits VolumesFrom";
    let texts =
        "Cgroup CgroupParent CgroupnsMode ContainerIDFile Isolation PidMode UTSMode UsernsMode VolumeDriver";
    let numbers = "CpuCount CpuPercent CpuRealtimePeriod CpuRealtimeRuntime IOMaximumBandwidth IOMaximumIOps OomScoreAdj";
    let defaults = [
        (lists, Value::Null),
        (texts, json!("")),
        (numbers, json!(0)),
        ("AutoRemove Privileged PublishAllPorts ReadonlyRootfs", json!(false)),
        ("ConsoleSize", json!([0, 0])),
        ("IpcMode", json!("private")),
        ("NetworkMode", json!("bridge")),
        ("PortBindings", json!({})),
        ("ShmSize", json!(DEFAULT_SHM_BYTES)),
    ];
    let each = |(names, default): (&'static str, Value)| {
        names.split_whitespace().map(move |name| (name, default.clone()))
    };
    defaults.into_iter().flat_map(each).collect()
}

/// The settings as `inspect` shows them. Resources and the restart policy can change, and are added then.
pub fn describe(json: &Object<'_>) -> Result<Value, Error> {
    let mut shown = defaults();
    for (name, value) in shown.as_object_mut().into_iter().flatten() {
        // Where the default is `null`, `false` and an empty list differ from it.
        if let Some(given) = json.optional::<Value>(name)?.filter(|given| value.is_null() || is_set(given)) {
            *value = given;
        }
    }
    let bindings = shown["PortBindings"].as_object_mut().into_iter().flat_map(|ports| ports.values_mut());
    for binding in bindings.filter_map(Value::as_array_mut).flatten() {
        let text = |name| Object::new(binding).and_then(|binding| binding.get::<String>(name));
        *binding = json!({ "HostIp": text("HostIp")?, "HostPort": text("HostPort")? });
    }
    let log = json.object("LogConfig")?;
    let (driver, options): (String, BTreeMap<String, String>) = (log.get("Type")?, log.get("Config")?);
    shown["LogConfig"] = json!({ "Type": canonical_name(&driver), "Config": options });
    Ok(shown)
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
