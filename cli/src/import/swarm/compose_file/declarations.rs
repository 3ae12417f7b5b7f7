//! Declares the networks, volumes, secrets and configs that the services of a Compose file use.
//!
//! The stack's own objects are described, and all others are external. Each declaration returns the key by
//! which a service refers to it.

use std::mem::take;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use docker_json::answer::common::Map;
use proto::model::STACK_LABEL;
use serde_json::{Value, json};

use crate::import::api::mount::VolumeOptions;
use crate::import::api::network::Pool;
use crate::import::swarm::snapshot::Snapshot;

pub struct Declarations<'a> {
    docker: &'a Snapshot,
    stack: &'a str,
    sections: Value,
}

impl<'a> Declarations<'a> {
    pub fn new(docker: &'a Snapshot, stack: &'a str) -> Self {
        Self { docker, stack, sections: json!({}) }
    }

    pub fn into_sections(self) -> Value {
        self.sections
    }

    /// Strips the stack's prefix.
    pub fn short_name<'n>(&self, name: &'n str) -> &'n str {
        name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
    }

    pub fn network(&mut self, name: &str) -> String {
        self.declare("networks", name, self.own_network(name))
    }

    pub fn volume(&mut self, name: &str, options: &mut VolumeOptions) -> String {
        self.declare("volumes", name, take_volume(options))
    }

    /// A secret is always external, so that its value never reaches the file.
    pub fn secret(&mut self, name: &str) -> String {
        self.declare("secrets", name, None)
    }

    pub fn config(&mut self, name: &str) -> String {
        self.declare("configs", name, self.own_config(name))
    }

    /// An object without a description is external.
    fn declare(&mut self, section: &str, name: &str, description: Option<Value>) -> String {
        let mut object = description.unwrap_or_else(|| json!({ "external": true }));
        object["name"] = name.into();

        let is_forbidden = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
        let key = self.short_name(name).replace(is_forbidden, "");
        self.sections[section][&key] = object;
        key
    }

    fn own_network(&self, name: &str) -> Option<Value> {
        let network = self.docker.network_named(name)?.to_request();
        let labels = self.labels_if_own(&network.labels)?;

        Some(json!({
            "driver": network.driver,
            "driver_opts": network.options,
            "internal": network.internal,
            "attachable": network.attachable,
            "enable_ipv6": network.enable_ipv6,
            "labels": labels,
            "ipam": { "config": Value::from_iter(network.ipam.pools.iter().map(pool)) },
        }))
    }

    /// The file can hold only a config that is text.
    fn own_config(&self, name: &str) -> Option<Value> {
        let spec = &self.docker.configs.iter().find(|config| config.spec.name == name)?.spec;
        let labels = self.labels_if_own(&spec.labels)?;
        let data = STANDARD.decode(&spec.data).ok()?;
        let content = String::from_utf8(data).ok()?;

        let template_driver = spec.templating.as_ref().map(|driver| &driver.name);
        Some(json!({ "content": content, "labels": labels, "template_driver": template_driver }))
    }

    /// Returns the labels that the user has set, if the object belongs to the stack.
    fn labels_if_own(&self, labels: &Map) -> Option<Map> {
        let mut labels = labels.clone();
        let owner = labels.remove(STACK_LABEL)?;
        (owner == self.stack).then_some(labels)
    }
}

/// A mount describes its volume if a stack has declared that volume, or if it names a driver.
fn take_volume(options: &mut VolumeOptions) -> Option<Value> {
    let stack = options.labels.remove(STACK_LABEL);
    if stack.is_none() && options.driver.is_none() {
        return None;
    }

    let driver = options.driver.get_or_insert_default();
    Some(json!({
        "external": false,
        "labels": take(&mut options.labels),
        "driver": driver.name.take(),
        "driver_opts": take(&mut driver.options),
    }))
}

fn pool(pool: &Pool) -> Value {
    json!({
        "subnet": pool.subnet,
        "ip_range": pool.ip_range,
        "gateway": pool.gateway,
        "aux_addresses": pool.auxiliary_addresses,
    })
}
