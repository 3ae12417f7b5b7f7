//! Keeps the values of encrypted variables out of the project. See "Encrypted files" in `docs/internals/delivery.md`.
//!
//! Invariant: a decrypted value is in no node and in no message. The tree has a placeholder for it.

use std::collections::BTreeMap;

use proto::model::{DataKind, Sensitive};

use crate::diagnostic::{Place, Result};
use crate::merge::SECTION;
use crate::node::{Node, Value};
use crate::placeholders::{Hidden, variable_of};
use crate::reader::Reader;

/// The variables that a service gets as secrets, by the service's key and their names.
pub(crate) type SecretVariables = BTreeMap<String, BTreeMap<String, Sensitive<String>>>;

/// Replaces the placeholders in `text`.
pub(crate) fn reveal(reader: &mut Reader<'_>, mut text: &str, place: &Place) -> Result<String> {
    let mut revealed = String::new();
    while let Some((start, placeholder)) = reader.hidden.first_in(text) {
        revealed += &text[..start];
        revealed += reader.hidden.value(placeholder);
        text = &text[start + placeholder.len()..];

        if revealed.len() > DataKind::Secret.max_bytes() {
            return Err(place.says("with its encrypted variables, the value is larger than a secret may be"));
        }
    }
    reader.charge(revealed.len(), place)?;
    Ok(revealed + text)
}

/// Collects the services' variables that have placeholders, and refuses one anywhere else.
pub(crate) fn collect(reader: &mut Reader<'_>, project: &Node) -> Result<SecretVariables> {
    let mut variables = SecretVariables::new();
    if reader.hidden.is_empty() {
        return Ok(variables);
    }
    check(&reader.hidden, project, &mut Vec::new())?;

    for (key, service) in project.entries("services") {
        for (name, node) in service.entries("environment") {
            if let Some(text) = node.text().filter(|text| reader.hidden.first_in(text).is_some()) {
                let value = Sensitive::new(reveal(reader, text, &node.place)?);
                variables.entry(key.clone()).or_default().insert(name.clone(), value);
            }
        }
    }

    for ((section, key), content) in reader.contents.clone() {
        let Some(node) = project.at(&[section, &key]) else { continue };
        if section != "secrets" {
            refuse_placeholder(&reader.hidden, &content, node)?;
        }
        let content = reveal(reader, &content, &node.place)?;
        reader.contents.insert((section, key), content);
    }
    Ok(variables)
}

fn check<'a>(hidden: &Hidden, node: &'a Node, path: &mut Vec<&'a str>) -> Result<()> {
    match (&node.value, &path[..]) {
        (_, ["services", _, "environment", _]) => Ok(()),
        // Such a key holds the anchors that services refer to, and is not deployed.
        (_, [key] | ["services", _, key]) if key.starts_with("x-") && *key != SECTION => Ok(()),

        (Value::Text(text) | Value::Plain(text), _) => refuse_placeholder(hidden, text, node),
        (Value::List(items), _) => items.iter().try_for_each(|item| check(hidden, item, path)),
        (Value::Map(map), _) => map.iter().try_for_each(|(key, child)| {
            refuse_placeholder(hidden, key, child)?;
            path.push(key);
            check(hidden, child, path)?;
            path.pop();
            Ok(())
        }),
        _ => Ok(()),
    }
}

fn refuse_placeholder(hidden: &Hidden, text: &str, node: &Node) -> Result<()> {
    let Some((_, placeholder)) = hidden.first_in(text) else { return Ok(()) };
    let name = variable_of(placeholder);

    Err(node.says(format!(
        "the variable {name} is encrypted, and would not stay secret here: use it only in a service's \"environment\" \
         or for a secret, or move it to a file that is not encrypted"
    )))
}
