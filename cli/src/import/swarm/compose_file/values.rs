//! Tells the values that are set from those that are not, in the file and in what is left of a spec.

use std::time::Duration;

use serde_json::Value;

use crate::import::api::Nanoseconds;
use crate::units;

/// Takes a field for which an empty text or `false` means that it is not set.
pub fn take_if_set<T: Default + PartialEq>(field: &mut T) -> Option<T> {
    if *field == T::default() { None } else { Some(std::mem::take(field)) }
}

/// A negative duration cannot be written, so it is left over.
pub fn take_duration(field: &mut Option<Nanoseconds>) -> Option<String> {
    let nanoseconds = u64::try_from((*field)?).ok()?;
    *field = None;
    Some(units::exact(Duration::from_nanos(nanoseconds)))
}

/// Removes the keys without a value.
pub fn remove_blanks(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_blanks),
        Value::Object(members) => members.retain(|key, member| {
            match member {
                // The key alone attaches a service to a network.
                Value::Object(networks) if key == "networks" => networks.values_mut().for_each(remove_blanks),
                _ => remove_blanks(member),
            }
            !is_blank(member)
        }),
        _ => {}
    }
}

/// Returns the paths of all values below `path` that are set.
pub fn paths_of_settings(value: &Value, path: &str) -> Vec<String> {
    match value {
        Value::Object(members) => members
            .iter()
            .flat_map(|(key, member)| paths_of_settings(member, &format!("{path}.{key}")))
            .collect(),
        Value::Array(items) => items.iter().flat_map(|item| paths_of_settings(item, path)).collect(),
        Value::Null | Value::Bool(false) => Vec::new(),
        _ if *value == "" || *value == 0 => Vec::new(),
        _ => vec![path.into()],
    }
}

fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    }
}
