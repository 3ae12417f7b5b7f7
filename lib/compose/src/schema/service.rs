//! The keys of a service, except those under `build` and `deploy`.

use serde_json::json;

use super::build::BUILD;
use super::common::{
    COMMAND, DEVICE_REQUESTS, GRANT, NATURAL, PAIRS, SET, SET_WITHOUT_EMPTY, TEXTS, ULIMITS, VARIABLES, named,
};
use super::deploy::DEPLOY;
use super::types::Shown::{Always, Capitalized, IfFalse, IfSet, Never};
use super::types::Type::{
    Address, Bool, Bytes, Choice, Decimal, Duration, Hosts, Integer, List, Location, MountSource, Named,
    Object, Pairs, Path, Short, ShortFor, Target, Text, UpTo, Words,
};
use super::types::{Key, Merge, Missing, Type, Unique, key};
use crate::node::Node;
use crate::{scalar, short_forms};

pub(crate) const SERVICE: Type = Object(&[
    key("annotations", PAIRS),
    key("attach", Bool).shown(IfSet),
    key("blkio_config", BLOCK_IO),
    key("build", BUILD),
    key("cap_add", SET),
    key("cap_drop", SET),
    key("cgroup", Choice(&["host", "private"])),
    key("cgroup_parent", Text),
    COMMAND,
    key("configs", List(&GRANT, Unique::By(|config| target(config, "")))),
    key("container_name", Text),
    key("cpu_count", NATURAL),
    key("cpu_percent", Decimal),
    key("cpu_period", Integer),
    key("cpu_quota", Integer),
    key("cpu_rt_period", Integer),
    key("cpu_rt_runtime", Integer),
    key("cpu_shares", Integer),
    key("cpus", Decimal),
    key("cpuset", Text),
    key("credential_spec", Object(&[key("config", Text), key("file", Text), key("registry", Text)])),
    key("depends_on", Named(&DEPENDENCY, || json!({ "condition": "service_started", "required": true }))),
    key("deploy", DEPLOY),
    key("develop", Object(&[key("watch", List(&WATCH, Unique::No))])),
    key("device_cgroup_rules", TEXTS),
    key("devices", List(&DEVICE, Unique::By(|device| target(device, "")))),
    key("dns", SET_WITHOUT_EMPTY),
    key("dns_opt", SET),
    key("dns_search", SET),
    key("domainname", Text),
    Key { name: "entrypoint", ..COMMAND },
    key("env_file", List(&ENV_FILE, Unique::By(|file| file.text_of("path").unwrap_or_default().into()))),
    key("environment", VARIABLES),
    key("expose", SET),
    key("extends", ShortFor("service", &Object(&[key("service", Text), key("file", Location)]))),
    key("external_links", TEXTS),
    key("extra_hosts", Hosts),
    key("gpus", Short(short_forms::gpus, &DEVICE_REQUESTS)),
    key("group_add", TEXTS),
    key("healthcheck", HEALTH_CHECK),
    key("hostname", Text),
    key("image", Text),
    key("init", Bool).shown(IfSet),
    key("ipc", Text),
    key("isolation", Text),
    key("label_file", List(&Path, Unique::No)),
    key("labels", PAIRS),
    key("links", SET_WITHOUT_EMPTY),
    key("logging", Object(&[key("driver", Text), key("options", PAIRS)])).merged(Merge::IfSameDriver),
    key("mac_address", Text),
    key("mem_limit", Bytes),
    key("mem_reservation", Bytes),
    key("mem_swappiness", Bytes),
    key("memswap_limit", Bytes),
    key("models", named(&Object(&[key("endpoint_var", Text), key("model_var", Text)]))),
    key("network_mode", Text),
    key("networks", named(&ATTACHMENT)),
    key("oom_kill_disable", Bool),
    key("oom_score_adj", Integer),
    key("pid", Text),
    key("pids_limit", Integer),
    key("platform", Text),
    key("ports", List(&PORT, Unique::By(port))),
    key("post_start", List(&HOOK, Unique::No)),
    key("pre_start", List(&HOOK, Unique::No)),
    key("pre_stop", List(&HOOK, Unique::No)),
    key("privileged", Bool),
    key("profiles", SET),
    key("provider", Object(&[key("type", Text).required(), key("options", Pairs(&TEXTS))])),
    key("pull_policy", Text),
    key("pull_refresh_after", Text).shown(Never),
    key("read_only", Bool),
    key("restart", Text),
    key("runtime", Text),
    key("scale", NATURAL).shown(IfSet),
    key("secrets", List(&GRANT, Unique::By(|secret| target(secret, SECRETS_DIRECTORY)))),
    key("security_opt", TEXTS),
    key("shm_size", Bytes),
    key("stdin_open", Bool),
    key("stop_grace_period", Duration).shown(IfSet),
    key("stop_signal", Text),
    key("storage_opt", PAIRS),
    key("sysctls", PAIRS),
    key("tmpfs", SET),
    key("tty", Bool),
    key("ulimits", ULIMITS),
    key("use_api_socket", Bool),
    key("user", Text),
    key("userns_mode", Text),
    key("uts", Text),
    key("volumes", List(&MOUNT, Unique::By(|mount| target(mount, "")))),
    key("volumes_from", TEXTS),
    key("working_dir", Text),
]);

pub(crate) const SECRETS_DIRECTORY: &str = "/run/secrets";

const ATTACHMENT: Type = Object(&[
    key("aliases", SET),
    key("driver_opts", PAIRS),
    key("gw_priority", Integer),
    key("interface_name", Text),
    key("ipv4_address", Text),
    key("ipv6_address", Text),
    key("link_local_ips", SET),
    key("mac_address", Text),
    key("priority", Integer),
]);

const BLOCK_IO: Type = Object(&[
    key("device_read_bps", RATES),
    key("device_read_iops", RATES),
    key("device_write_bps", RATES),
    key("device_write_iops", RATES),
    key("weight", UpTo(65535)),
    key(
        "weight_device",
        List(&Object(&[BLOCK_DEVICE, key("weight", UpTo(65535)).shown(Capitalized)]), Unique::No),
    ),
]);
const RATES: Type = List(&Object(&[BLOCK_DEVICE, key("rate", Bytes).shown(Capitalized)]), Unique::No);
const BLOCK_DEVICE: Key = key("path", Text).shown(Capitalized);

const DEPENDENCY: Type = Object(&[
    key("condition", Choice(&["service_started", "service_healthy", "service_completed_successfully"]))
        .or(Missing::Text("service_started")),
    key("required", Bool).or(Missing::True).shown(IfSet),
    key("restart", Bool),
]);

const DEVICE: Type = Short(
    short_forms::device,
    &Object(&[key("source", Text).required(), key("target", Text), key("permissions", Text)]),
);

const ENV_FILE: Type = ShortFor(
    "path",
    &Object(&[key("path", Path).required(), key("required", Bool), key("format", Choice(&["raw"]))]),
);

const HEALTH_CHECK: Type = Object(&[
    key("disable", Bool),
    key("interval", Duration).shown(IfSet),
    key("retries", NATURAL).shown(IfSet),
    key("start_interval", Duration).shown(IfSet),
    key("start_period", Duration).shown(IfSet),
    key("test", Short(short_forms::health_test, &Words)),
    key("timeout", Duration).shown(IfSet),
]);

const HOOK: Type = Object(&[
    COMMAND,
    key("environment", VARIABLES),
    key("image", Text),
    key("per_replica", Bool),
    key("privileged", Bool),
    key("user", Text),
    key("working_dir", Text),
]);

const MOUNT: Type = Short(
    short_forms::mount,
    &Object(&[
        key("type", Choice(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])).required(),
        key("source", MountSource),
        key("target", Target).required(),
        key("read_only", Bool),
        key("consistency", Text),
        key("bind", BIND),
        key("image", Object(&[key("subpath", Text)])),
        key("tmpfs", Object(&[key("size", Bytes), key("mode", NATURAL)])),
        key("volume", Object(&[key("labels", PAIRS), key("nocopy", Bool), key("subpath", Text)])),
    ]),
);

const BIND: Type = Object(&[
    key("create_host_path", Bool).shown(IfFalse),
    key("propagation", Text),
    key("recursive", Choice(&["enabled", "disabled", "writable", "readonly"])),
    key("selinux", Choice(&["z", "Z"])),
]);

const PORT: Type = Short(
    short_forms::ports,
    &Object(&[
        key("app_protocol", Text),
        key("host_ip", Address),
        key("mode", Text).or(Missing::Text("ingress")),
        key("name", Text),
        key("protocol", Text).or(Missing::Text("tcp")),
        key("published", Text),
        key("target", UpTo(65535)).required(),
    ]),
);

const WATCH: Type = Object(&[
    key("action", Choice(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])).required(),
    key("exec", HOOK).shown(Always),
    key("ignore", TEXTS),
    key("include", TEXTS),
    key("initial_sync", Bool),
    key("path", Path).required(),
    key("target", Text),
]);

/// Returns the path at which `item` is mounted. The default is its source's name in `directory`.
fn target(item: &Node, directory: &str) -> String {
    let default =
        || format!("{directory}/{}", item.text_of("source").unwrap_or_default().trim_start_matches('/'));
    item.text_of("target").map_or_else(default, String::from)
}

fn port(port: &Node) -> String {
    let target = port.get("target").and_then(|target| scalar::text(&target.value)).unwrap_or_default();
    let (address, protocol) =
        (port.text_of("host_ip").unwrap_or("0.0.0.0"), port.text_of("protocol").unwrap_or("tcp"));
    format!("{address}:{}:{target}/{protocol}", port.text_of("published").unwrap_or_default())
}
