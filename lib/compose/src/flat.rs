//! Reads the YAML file of another program in the form of labels.

use std::collections::BTreeMap;
use std::path::Path;

use crate::diagnostic::Diagnostic;
use crate::node::{Node, Value};
use crate::reader::{Files, Reader};
use crate::yaml;

/// Joins nested keys with dots, and the texts of a list with commas. An empty mapping has an empty value.
pub fn load_flat(path: &Path, files: &dyn Files) -> Result<BTreeMap<String, String>, Diagnostic> {
    let ignore_warning = &mut |_: &Diagnostic| {};
    let mut reader = Reader::new(files, Path::new(""), ignore_warning);
    let file = reader.read(path, None)?;

    let documents = yaml::documents(&mut reader, &file)?;
    let mut pending = Vec::from_iter(documents.iter().map(|document| (String::new(), document)));
    let mut values = BTreeMap::new();

    while let Some((key, node)) = pending.pop() {
        match &node.value {
            Value::Map(map) if !map.is_empty() => {
                let dot = if key.is_empty() { "" } else { "." };
                reader.charge(key.len() * map.len(), &node.place)?;
                pending.extend(map.iter().map(|(name, child)| (format!("{key}{dot}{name}"), child)));
            }
            Value::List(items) => {
                values.insert(key, Vec::from_iter(items.iter().filter_map(Node::text)).join(","));
            }
            _ => {
                values.insert(key, node.text().unwrap_or_default().to_owned());
            }
        }
    }
    Ok(values)
}
