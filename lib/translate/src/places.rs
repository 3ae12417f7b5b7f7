//! Finds the place in the Compose files that a refusal of the managers is about.

use compose::{Diagnostic, Node, Project};
use proto::field::FieldError;

use super::names;

/// The beginnings of the fields of a spec, each with the keys that may have set it.
const KEYS: &[(&str, &str)] = &[
    ("annotations.labels", "deploy.labels labels"),
    ("dependencies", "depends_on"),
    ("driver_config.name", "driver"),
    ("driver_config.options", "driver_opts"),
    ("endpoint.ports", "ports"),
    ("ipam", "ipam"),
    ("at_most_one", "x-swarmd.at-most-one deploy.labels"),
    ("prefer_local", "x-swarmd.prefer-local deploy.labels"),
    ("rebalance_on_join", "x-swarmd.rebalance deploy.labels"),
    ("autoscale.targets", "x-swarmd.scale-on deploy.labels"),
    ("autoscale.down_delay", "x-swarmd.scale-down-delay deploy.labels"),
    ("autoscale", "x-swarmd.replicas deploy.labels"),
    ("routes", "x-swarmd.routes deploy.labels"),
    ("inbound", "x-swarmd.allow-from deploy.labels"),
    ("task.egress", "x-swarmd.allow-egress deploy.labels"),
    ("mode", "deploy.replicas scale deploy.mode"),
    ("rollback", "deploy.rollback_config"),
    ("schedule.timezone", "x-swarmd.schedule-timezone deploy.labels"),
    ("schedule", "x-swarmd.schedule deploy.labels"),
    ("task.container.args", "command"),
    ("task.container.capability_add", "cap_add"),
    ("task.container.capability_drop", "cap_drop"),
    ("task.container.command", "entrypoint"),
    ("task.container.devices", "devices gpus x-swarmd.devices"),
    ("task.container.dir", "working_dir"),
    ("task.container.dns_config", "dns_search dns_opt"),
    ("task.container.env", "environment"),
    ("task.container.hosts", "extra_hosts"),
    ("task.container.mounts", "volumes tmpfs"),
    ("task.container.privileged", "privileged x-swarmd.privileged deploy.labels"),
    ("task.container.privileges", "security_opt"),
    ("task.log_driver", "logging"),
    ("task.network", "networks network_mode"),
    ("task.placement", "deploy.placement"),
    ("task.resources", "deploy.resources mem_limit cpus memswap_limit"),
    ("task.restart", "deploy.restart_policy"),
    ("update", "deploy.update_config"),
];

/// The field is like `services[shop_web].spec.task.container.image`.
pub fn locate(project: &Project, FieldError { field, value, reason }: &FieldError) -> Option<Diagnostic> {
    let root = project.root();
    let (section, rest) = field.split_once('[')?;
    let (name, field) = rest.split_once(']')?;
    let stack = root.text_of("name")?;
    let (_, object) = root.entries(section).find(|(key, node)| match section {
        "services" => names::service(stack, key) == name,
        _ => names::object(section, node) == name,
    })?;
    let place = setting(object, field.trim_start_matches(".spec.")).unwrap_or(object);
    Some(place.says(value.as_ref().map_or_else(|| reason.clone(), |value| format!("{value:?}: {reason}"))))
}

fn setting<'a>(object: &'a Node, field: &str) -> Option<&'a Node> {
    let listed = KEYS.iter().find(|(start, _)| field.starts_with(start)).map(|(_, keys)| *keys);
    // The other settings of a container have the same name in both.
    let keys = listed.or_else(|| field.strip_prefix("task.container.")?.split(['.', '[']).next())?;
    keys.split(' ').find_map(|key| object.at(&Vec::from_iter(key.split('.'))))
}
