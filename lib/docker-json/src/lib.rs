//! Converts objects to the JSON of Docker's API, and [reads](read) requests in it.

pub mod cluster;
mod container;
mod data;
pub mod detach_keys;
pub mod event;
mod field_names;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod labels;
pub mod network;
pub mod node;
mod object;
pub mod port;
pub mod read;
pub mod service;
pub mod task;
pub mod units;

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{Annotations, GenericResource, Meta};
use serde_json::{Map, Value, json};

pub use data::data_object;
pub use field_names::with_json_field;

/// Fields that objects lack if they are empty, and fields of Docker whose features this version does not have.
/// Templates read them as empty.
pub const OMITTED_IF_EMPTY: [&str; 81] = [
    "Addresses",
    "Aliases",
    "Args",
    "AssignedGenericResources",
    "AuxiliaryAddresses",
    "BindOptions",
    "CapabilityAdd",
    "CapabilityDrop",
    "Command",
    "CompletedAt",
    "Configs",
    "Consistency",
    "Constraints",
    "ContainerStatus",
    "DNSConfig",
    "Data",
    "Dir",
    "Driver",
    "DriverOpts",
    "Env",
    "Err",
    "Gateway",
    "GenericResources",
    "Groups",
    "Health",
    "Healthcheck",
    "Hostname",
    "Hosts",
    "IPRange",
    "Image",
    "Init",
    "Interval",
    "Isolation",
    "JobIteration",
    "JobStatus",
    "Labels",
    "LastExecution",
    "LogDriver",
    "ManagerStatus",
    "MaxReplicas",
    "MemoryBytes",
    "MemorySwappiness",
    "Message",
    "Mode",
    "Mounts",
    "Nameservers",
    "NanoCPUs",
    "OomScoreAdj",
    "OpenStdin",
    "Options",
    "Pids",
    "Platforms",
    "Ports",
    "Preferences",
    "PreviousSpec",
    "Privileges",
    "ReadOnly",
    "RebalanceStatus",
    "Retries",
    "RollbackConfig",
    "Search",
    "Secrets",
    "SizeBytes",
    "Source",
    "StartInterval",
    "StartPeriod",
    "StartedAt",
    "StopGracePeriod",
    "StopSignal",
    "SwapBytes",
    "Sysctls",
    "TTY",
    "Target",
    "Templating",
    "Test",
    "Timeout",
    "TmpfsOptions",
    "Ulimits",
    "UpdateStatus",
    "User",
    "VolumeOptions",
];

/// Prints a time in UTC as RFC 3339 defines it.
pub fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_nanos(time).to_string()
}

/// Turns `ready` into `Ready`.
pub fn capitalized(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map_or_else(String::new, |first| first.to_ascii_uppercase().to_string() + chars.as_str())
}

/// The fields that every object begins with.
fn object(id: &str, meta: &Meta) -> Map<String, Value> {
    members([
        ("ID", id.into()),
        ("Version", json!({ "Index": meta.version })),
        ("CreatedAt", timestamp(meta.created_at).into()),
        ("UpdatedAt", timestamp(meta.updated_at).into()),
    ])
}

/// Unlike `json!`, this does not copy the values. In long lists, the copies of nested objects would take a third of the time.
fn members<const N: usize>(members: [(&str, Value); N]) -> Map<String, Value> {
    members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Adds the name and the labels to the fields of a spec.
fn annotated(annotations: &Annotations, mut members: Value) -> Value {
    members["Name"] = annotations.name.clone().into();
    members["Labels"] = json!(annotations.labels);
    members
}

fn driver(name: &str, options: &BTreeMap<String, String>) -> Value {
    without_empty(json!({ "Name": name, "Options": options }))
}

fn generic_resource(resource: &GenericResource) -> Value {
    match resource {
        GenericResource::Named { kind, name } => {
            json!({ "NamedResourceSpec": { "Kind": kind, "Value": name } })
        }
        GenericResource::Discrete { kind, count } => {
            json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } })
        }
    }
}

/// Adds the labels that stand for [settings](labels).
fn with_settings(mut spec: Value, settings: BTreeMap<String, String>) -> Value {
    settings.into_iter().for_each(|(key, value)| spec["Labels"][key] = value.into());
    spec
}

/// Converts a duration to nanoseconds, as Docker's API has it.
fn nanos(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Removes fields that are empty, zero or false, as Docker does. The entries of a user's maps
/// stay, since an empty value still means something.
fn without_empty(value: Value) -> Value {
    match value {
        Value::Object(members) => members.into_iter().filter_map(unless_empty).collect(),
        other => other,
    }
}

/// The same as [`without_empty`] on an object of these members, most of which are empty.
fn filled<const N: usize>(members: [(&str, Value); N]) -> Value {
    members.into_iter().filter_map(unless_empty).collect()
}

fn unless_empty<Name: AsRef<str>>((name, value): (Name, Value)) -> Option<(Name, Value)> {
    let is_map = matches!(name.as_ref(), "Labels" | "Sysctls" | "Options" | "DriverOpts");
    let value = if is_map { value } else { without_empty(value) };
    let is_kept = match &value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() != Some(0.0),
    };
    is_kept.then_some((name, value))
}
