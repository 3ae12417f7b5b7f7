//! Prints a project. Each `$` in a value is doubled, so that the output is a Compose file with the same meaning.

use std::path::{Path, PathBuf};

use serde_json::{Map as Object, Value as Json};

use crate::node::{Map, Node, Value};
use crate::profiles::Inactive;
use crate::reader::Contents;
use crate::schema::{Key, PROJECT, Shown, Type};
use crate::secrets::SecretVariables;

/// A project with all its files merged, its variables replaced and its defaults added.
pub struct Project {
    tree: Node,
    directory: PathBuf,
    is_name_chosen: bool,
    contents: Contents,
    secret_variables: SecretVariables,
    inactive: Inactive,
}

impl Project {
    pub(crate) const fn new(
        tree: Node,
        directory: PathBuf,
        is_name_chosen: bool,
        contents: Contents,
        secret_variables: SecretVariables,
        inactive: Inactive,
    ) -> Self {
        Self { tree, directory, is_name_chosen, contents, secret_variables, inactive }
    }

    /// Returns whether the name comes from a key, a variable or an argument, and not from the project's directory.
    pub const fn is_name_chosen(&self) -> bool {
        self.is_name_chosen
    }

    /// The names of the services that no active profile selects.
    pub fn inactive_services(&self) -> &[String] {
        &self.inactive.services
    }

    /// The mounts of the inactive services.
    pub fn inactive_mounts(&self) -> &[Node] {
        &self.inactive.mounts
    }

    /// The objects of a section, such as `networks`, that only inactive services use.
    pub fn inactive_resources(&self, section: &str) -> impl Iterator<Item = &Node> {
        self.inactive.resources.iter().filter(move |(own, _)| *own == section).map(|(_, object)| object)
    }

    /// Finds an object even if no service uses it, so that [`root`](Self::root) lacks it.
    pub fn declared(&self, section: &'static str, key: &str) -> Option<&Node> {
        self.tree.at(&[section, key]).or_else(|| self.inactive.unused.get(&(section, key.into())))
    }

    /// Puts an unused object back, because an extension or a label refers to it.
    pub fn keep(&mut self, section: &'static str, key: &str) {
        if let Some(object) = self.inactive.unused.remove(&(section, key.into())) {
            self.tree.or_insert(section, ()).map_mut().insert(key.into(), object);
        }
    }

    /// The top-level mapping. All values have their long form.
    pub const fn root(&self) -> &Node {
        &self.tree
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the value of the variable that a secret or config names as its `environment`.
    pub fn variable_of(&self, section: &'static str, key: &str) -> Option<&str> {
        self.contents.get(&(section, key.into())).map(String::as_str)
    }

    /// The variables of a service whose values come from an encrypted file. Its `environment` has placeholders for them.
    pub fn secret_variables(&self, service: &str) -> impl Iterator<Item = (&str, &str)> {
        let variables = self.secret_variables.get(service).into_iter().flatten();
        variables.map(|(name, value)| (name.as_str(), value.expose().as_str()))
    }

    pub fn has_secret_variables(&self) -> bool {
        !self.secret_variables.is_empty()
    }

    /// The project as `docker compose config --format json` prints it, which leaves out some keys and empty values.
    pub fn to_json(&self) -> Json {
        let mut project = shown(&self.tree, PROJECT);
        if let (Json::Object(project), Value::Map(keys)) = (&mut project, &self.tree.value) {
            let extensions = keys.iter().filter(|(key, _)| key.starts_with("x-"));
            project.extend(extensions.map(|(key, node)| (key.clone(), complete(node))));
        }
        project
    }

    /// Like [`to_json`](Self::to_json), but keeps the extension with this name below the top level too.
    pub fn to_json_with(&self, extension: &str) -> Json {
        let mut project = self.to_json();
        restore(extension, &self.tree, &mut project);
        project
    }

    /// The whole project as one Compose file.
    pub fn to_yaml(&self) -> String {
        serde_saphyr::to_string(&complete(&self.tree)).expect("YAML can express all of JSON")
    }
}

fn restore(extension: &str, node: &Node, json: &mut Json) {
    match (&node.value, json) {
        (Value::List(items), Json::Array(shown)) => {
            items.iter().zip(shown).for_each(|(item, json)| restore(extension, item, json));
        }
        (Value::Map(map), Json::Object(shown)) => {
            for (key, child) in map {
                match shown.get_mut(key) {
                    Some(json) => restore(extension, child, json),
                    None if key == extension => _ = shown.insert(key.clone(), complete(child)),
                    None => {}
                }
            }
        }
        _ => {}
    }
}

fn complete(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Bool(value) => (*value).into(),
        Value::Integer(value) => (*value).into(),
        Value::Decimal(value) if value.fract() == 0.0 && value.abs() < 1e15 => (*value as i64).into(),
        Value::Decimal(value) => (*value).into(),
        Value::Text(text) | Value::Plain(text) => text.replace('$', "$$").into(),
        Value::List(items) => items.iter().map(complete).collect(),
        Value::Map(map) => map.iter().map(|(key, node)| (key.clone(), complete(node))).collect(),
    }
}

fn shown(node: &Node, kind: Type) -> Json {
    match (kind.long(), &node.value) {
        (Type::Object(keys) | Type::Either(_, &Type::Object(keys)), Value::Map(map)) => object(map, keys),
        (Type::Named(kind, _), Value::Map(map)) => {
            map.iter().map(|(name, node)| (name.clone(), shown(node, *kind))).collect()
        }
        (Type::List(kind, _), Value::List(items)) => items.iter().map(|item| shown(item, *kind)).collect(),
        _ => complete(node),
    }
}

fn object(map: &Map, keys: &[Key]) -> Json {
    Json::Object(Object::from_iter(keys.iter().filter_map(|key| entry(key, map.get(key.name)))))
}

fn entry(key: &Key, node: Option<&Node>) -> Option<(String, Json)> {
    let value = match (node, key.shown, key.kind) {
        (Some(node), ..) => shown(node, key.kind),
        (None, Shown::Always, Type::Object(keys)) => object(&Map::new(), keys),
        (None, Shown::Always, _) => Json::Null,
        (None, ..) => return None,
    };
    match key.shown {
        Shown::Never => None,
        Shown::IfFalse if value != false => None,
        Shown::UnlessEmpty | Shown::AsList if is_empty(&value, key.kind.long()) => None,
        Shown::Capitalized => Some((key.name[..1].to_uppercase() + &key.name[1..], value)),
        Shown::AsList => {
            let pair = |(key, value): (&String, &Json)| match value.as_str().unwrap_or_default() {
                "" => key.clone(),
                value => format!("{key}={value}"),
            };
            Some((key.name.into(), value.as_object()?.iter().map(pair).collect()))
        }
        _ => Some((key.name.into(), value)),
    }
}

fn is_empty(value: &Json, kind: Type) -> bool {
    match (value, kind) {
        (_, Type::Object(_)) => false,
        (_, Type::Bytes) => value == "0",
        (_, Type::Duration) => value == "0s",
        (Json::Array(items), _) => items.is_empty(),
        (Json::Object(map), _) => map.is_empty(),
        _ => value.is_null() || value == false || value == 0 || value == "",
    }
}
