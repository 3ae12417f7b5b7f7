//! Collects the networks, volumes, secrets and configs of a file, and gives each its key.

use proto::model::{IpamConfig, NetworkSpec};
use proto::stack::GetRevisionResponse;
use serde_json::{Value, json};

use crate::values::{filled, if_set, own_labels};

pub struct Declarations<'a> {
    stack: &'a str,
    sections: Value,
}

impl<'a> Declarations<'a> {
    pub fn new(stack: &'a str) -> Self {
        Self { stack, sections: json!({}) }
    }

    /// Secrets and configs appear as external, since the file has only the numbers of their versions.
    pub fn add_own(&mut self, networks: &[NetworkSpec], revision: &GetRevisionResponse) {
        for spec in networks {
            *self.entry("networks", &spec.annotations.name) = network(spec);
        }
        for (section, versions) in [("secrets", &revision.secrets), ("configs", &revision.configs)] {
            for (name, version) in versions {
                self.entry(section, name)["x-version"] = json!(version);
            }
        }
    }

    /// Strips the stack's prefix.
    pub fn short_name<'n>(&self, name: &'n str) -> &'n str {
        name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
    }

    /// Returns the key by which services refer to an object. An unknown object is declared as external.
    pub fn key(&mut self, section: &str, name: &str) -> String {
        let is_forbidden = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
        let mut key = self.short_name(name).replace(is_forbidden, "");
        let declared = &mut self.sections[section];

        // The stack's `shop_db` and an external `db` need different keys.
        while declared.get(&key).is_some_and(|other| other["name"] != name) {
            key.push('_');
        }
        if declared.get(&key).is_none() {
            declared[&key] = json!({ "name": name, "external": true });
        }
        key
    }

    pub fn entry(&mut self, section: &str, name: &str) -> &mut Value {
        let key = self.key(section, name);
        &mut self.sections[section][key]
    }

    pub fn into_sections(self) -> Value {
        self.sections
    }
}

fn network(spec: &NetworkSpec) -> Value {
    let NetworkSpec { annotations, driver, ipv6, internal, attachable, ingress, ipam, config_from } = spec;
    let is_default = *attachable && spec.is_attachable_by_default() && !spec.is_explicitly_attachable();
    filled(json!({
        "name": annotations.name,
        "labels": own_labels(&annotations.labels),
        "driver": driver.name,
        "driver_opts": driver.options,
        "enable_ipv6": if_set(ipv6),
        "internal": if_set(internal),
        "attachable": (!is_default).then_some(attachable),
        "ipam": filled(json!({ "config": Value::from_iter(ipam.iter().map(pool)) })),
        "x-ingress": if_set(ingress),
        "x-config-from": config_from,
    }))
}

fn pool(IpamConfig { subnet, range, gateway, reserved }: &IpamConfig) -> Value {
    filled(json!({
        "subnet": subnet.to_string(),
        "ip_range": range.map(|range| range.to_string()),
        "gateway": gateway,
        "aux_addresses": reserved,
    }))
}
