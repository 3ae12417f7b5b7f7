//! Writes one service, whose spec names its networks.

use proto::model::setting_labels::PREFIX;
use proto::model::{
    AttachmentConfig, Condition, Dependency, PortConfig, ServiceSpec, TaskSpec, address_or_subnet,
};
use serde_json::{Value, json};

use crate::declarations::Declarations;
use crate::values::{bytes, filled, if_set, merged, texts};
use crate::{container, deploy};

pub fn write(spec: &ServiceSpec, restarts_with: &[String], declarations: &mut Declarations<'_>) -> Value {
    // The volume group follows from the mounts, and all else is under `deploy` and `x-swarmd`.
    let ServiceSpec { annotations, task, ports, dependencies, .. } = spec;

    let depends_on =
        dependencies.iter().map(|it| (declarations.short_name(&it.service), dependency(it, restarts_with)));
    let own = json!({
        "deploy": deploy::write(spec),
        "ports": Value::from_iter(ports.iter().map(port)),
        "depends_on": Value::from_iter(depends_on),
        "x-swarmd": own_settings(spec),
    });
    merged([own, write_task(task, declarations.short_name(&annotations.name), declarations)])
}

/// `key` is the service's name in the file.
fn write_task(task: &TaskSpec, key: &str, declarations: &mut Declarations<'_>) -> Value {
    #[rustfmt::skip]
    let TaskSpec {
        container, limits, swap_bytes, swappiness, placement, network_mode, networks, network_owner, log_driver,
        // These are under `deploy` and `x-swarmd`.
        reservations: _, generic_resources: _, restart: _, egress: _, allow_metadata: _,
        force_update: _,
    } = task;

    let network_mode = match network_owner {
        Some(owner) => Some(format!("service:{}", declarations.short_name(owner))),
        None => network_mode.network().or(networks.is_empty().then_some("bridge")).map(String::from),
    };
    let attachments =
        networks.iter().map(|it| (declarations.key("networks", it.network.as_str()), attachment(it, key)));

    // Compose limits memory and swap together.
    let memory_and_swap = swap_bytes.map(|swap| match u64::try_from(swap) {
        Ok(swap) => json!(bytes(swap.saturating_add(limits.memory_bytes))),
        Err(_) => json!(-1),
    });
    // Several platforms come from the image, and not from the project.
    let platform = match &placement.platforms[..] {
        [only] => Some(format!("{}/{}", only.os, only.architecture)),
        _ => None,
    };

    let own = json!({
        "network_mode": network_mode,
        "networks": Value::from_iter(attachments),
        "memswap_limit": memory_and_swap,
        "mem_swappiness": swappiness,
        "platform": platform,
        "logging": log_driver.as_ref().map(|it| filled(json!({ "driver": it.name, "options": it.options }))),
    });
    merged([own, container::write(container, declarations)])
}

/// A deploy adds the service's `key` as an alias.
fn attachment(config: &AttachmentConfig, key: &str) -> Value {
    let AttachmentConfig { network: _, aliases, addresses, options } = config;
    filled(json!({
        "aliases": Vec::from_iter(aliases.iter().filter(|alias| *alias != key)),
        "ipv4_address": addresses.iter().find(|address| !address.contains(':')),
        "ipv6_address": addresses.iter().find(|address| address.contains(':')),
        "driver_opts": options,
    }))
}

fn port(PortConfig { name, protocol, target, published, mode, host_ip, allow }: &PortConfig) -> Value {
    filled(json!({
        "name": name,
        "target": target,
        "published": published,
        "protocol": protocol.name(),
        "mode": if_set(mode).map(|mode| mode.name()),
        "host_ip": host_ip.as_ref().map(address_or_subnet),
        "x-swarmd": filled(json!({ "allow": texts(allow) })),
    }))
}

fn dependency(
    Dependency { service, condition, is_optional }: &Dependency,
    restarts_with: &[String],
) -> Value {
    let condition = match condition {
        Condition::Started => "service_started",
        Condition::Healthy => "service_healthy",
        Condition::Completed => "service_completed_successfully",
    };
    filled(json!({
        "condition": condition,
        "required": is_optional.then_some(false),
        "restart": restarts_with.contains(service).then_some(true),
    }))
}

/// The keys of `x-swarmd` take the texts of the labels. Routes and rules get one line each.
fn own_settings(spec: &ServiceSpec) -> Value {
    let labels = settings::labels::of_service(spec);
    let keys = labels.iter().map(|(label, text)| (label.trim_start_matches(PREFIX), text.as_str()));
    let lists = json!({
        "routes": texts(&spec.routes),
        "allow-from": texts(&spec.inbound.rules),
        "allow-egress": texts(&spec.task.egress.rules),
    });
    merged([keys.collect(), lists])
}
