//! Lists all settings of one service under their Compose keys, for a table.

use proto::model::ServiceSpec;
use serde_json::{Value, json};

use crate::declarations::Declarations;
use crate::hiding::{self, Values};
use crate::service;

#[derive(Debug)]
pub struct Setting {
    /// The keys under `deploy` have that prefix.
    pub key: String,
    pub values: Vec<String>,
}

/// `spec` has the names of its networks in place of their ids. All objects keep their full names.
pub fn settings_of(spec: &ServiceSpec, values: Values) -> Vec<Setting> {
    let mut declarations = Declarations::new("");
    let service = service::write(spec, &[], &mut declarations);
    let mut file = declarations.into_sections();
    file["services"] = json!({ "only": service });
    if values == Values::Hidden {
        hiding::hide(&mut file, &Value::Null);
    }

    let mut service = file["services"]["only"].take();
    for mount in service.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        add_declaration(mount, &file["volumes"]);
    }

    let mut settings = Vec::new();
    for (key, value) in members(&service) {
        match key.as_str() {
            "deploy" => {
                settings.extend(members(value).map(|(key, it)| setting(&format!("deploy.{key}"), it)));
            }
            "x-swarmd" => settings.extend(members(value).map(|(key, it)| setting(key, it))),
            _ => settings.push(setting(key, value)),
        }
    }
    settings
}

/// A table has no section for volumes, so each mount shows the name and the driver of its own.
fn add_declaration(mount: &mut Value, volumes: &Value) {
    let declared = &volumes[mount["source"].as_str().unwrap_or_default()];
    for (from, to) in [("name", "source"), ("driver", "driver"), ("driver_opts", "driver_opts")] {
        if let Some(value) = declared.get(from) {
            mount[to] = value.clone();
        }
    }
}

fn members(mapping: &Value) -> impl Iterator<Item = (&String, &Value)> {
    mapping.as_object().into_iter().flatten()
}

fn setting(key: &str, value: &Value) -> Setting {
    let values = match value {
        Value::Array(items) => items.iter().map(inline).collect(),
        Value::Object(members) => members.iter().map(pair).collect(),
        single => vec![inline(single)],
    };
    Setting { key: key.into(), values }
}

fn pair((key, value): (&String, &Value)) -> String {
    match value {
        Value::Null => key.clone(),
        Value::Object(members) if members.is_empty() => key.clone(),
        Value::Object(_) | Value::Array(_) => format!("{key} ({})", inline(value)),
        _ => format!("{key}={}", inline(value)),
    }
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(inline)).join(", "),
        Value::Object(members) => Vec::from_iter(members.iter().map(pair)).join(", "),
        _ => value.to_string(),
    }
}
