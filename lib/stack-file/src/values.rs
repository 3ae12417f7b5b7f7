//! Spells single values as Compose does, and leaves out the keys that are not set.

use std::fmt::Debug;
use std::time::Duration;

use proto::model::{Labels, STACK_IMAGE_LABEL, STACK_LABEL};
use proto::units;
use serde_json::{Value, json};

/// Removes the empty members of a mapping. It does not descend, since a label or a variable may be empty.
pub fn filled(mut mapping: Value) -> Value {
    if let Value::Object(members) = &mut mapping {
        members.retain(|_, member| match member {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(members) => !members.is_empty(),
            Value::Bool(_) | Value::Number(_) => true,
        });
    }
    mapping
}

/// Like [`filled`], for the members of several mappings.
pub fn merged(mappings: impl IntoIterator<Item = Value>) -> Value {
    let members = mappings.into_iter().filter_map(|mapping| match mapping {
        Value::Object(members) => Some(members),
        _ => None,
    });
    filled(members.flatten().collect())
}

pub fn if_set<T: Default + PartialEq + Copy>(value: &T) -> Option<T> {
    (*value != T::default()).then_some(*value)
}

pub fn texts(values: &[impl ToString]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

pub fn duration(duration: &Option<Duration>) -> Option<String> {
    duration.map(units::duration)
}

/// In the largest unit that is exact.
pub fn bytes(bytes: u64) -> String {
    let unit =
        [(30, "G"), (20, "M"), (10, "K")].into_iter().find(|(bits, _)| bytes.trailing_zeros() >= *bits);
    let (bits, letter) = unit.unwrap_or((0, ""));
    format!("{}{letter}", bytes >> bits)
}

/// Writes a variant such as `StopFirst` as `stop-first`.
pub fn word(variant: impl Debug) -> String {
    let name = format!("{variant:?}");
    let letters = name.char_indices().flat_map(|(position, letter)| {
        let hyphen = (position > 0 && letter.is_ascii_uppercase()).then_some('-');
        hyphen.into_iter().chain([letter.to_ascii_lowercase()])
    });
    letters.collect()
}

/// Leaves out the labels that a deploy adds.
pub fn own_labels(labels: &Labels) -> Value {
    let mut labels = labels.to_map();
    labels.retain(|key, _| {
        ![STACK_LABEL, STACK_IMAGE_LABEL, proto::model::NetworkSpec::EXPLICIT_LABEL].contains(&key.as_str())
    });
    json!(labels)
}

pub fn escape_dollars(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace('$', "$$"),
        Value::Array(items) => items.iter_mut().for_each(escape_dollars),
        Value::Object(members) => members.values_mut().for_each(escape_dollars),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
