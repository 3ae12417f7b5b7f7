//! Lists keys by their paths, such as `services.deploy.replicas`. A path leaves out the names of objects and the indexes of
//! lists.

use crate::node::{Node, Value};
use crate::output::Project;
use crate::schema::{Key, PROJECT, Type};

/// Every key of the specification that has no keys of its own.
pub fn all_keys() -> Vec<String> {
    fn walk(kind: Type, path: &str, paths: &mut Vec<String>) {
        match inner_keys(kind) {
            [] => paths.push(path.into()),
            keys => keys.iter().for_each(|key| walk(key.kind, &join(path, key.name), paths)),
        }
    }
    let mut paths = Vec::new();
    walk(PROJECT, "", &mut paths);
    paths
}

/// Calls `visit` for each key of the project that is not false, zero or empty. If it returns true, the keys below follow.
pub fn used_keys(project: &Project, visit: &mut dyn FnMut(&str, &Node) -> bool) {
    fn walk(node: &Node, kind: Type, path: &str, visit: &mut dyn FnMut(&str, &Node) -> bool) {
        match (kind.long(), &node.value) {
            (Type::Named(kind, _), Value::Map(map)) => {
                map.values().for_each(|it| walk(it, *kind, path, visit));
            }
            (Type::List(kind, _), Value::List(items)) => {
                items.iter().for_each(|it| walk(it, *kind, path, visit));
            }
            _ => {
                for key in inner_keys(kind) {
                    let Some(child) = node.get(key.name).filter(|child| !is_blank(child)) else { continue };
                    let path = join(path, key.name);
                    if visit(&path, child) {
                        walk(child, key.kind, &path, visit);
                    }
                }
            }
        }
    }
    walk(project.root(), PROJECT, "", visit);
}

/// A key that begins with `x-`.
pub struct Extension<'a> {
    /// The path of the mapping that has the key.
    pub parent: String,
    pub name: &'a str,
    pub node: &'a Node,
}

pub fn extensions(project: &Project) -> Vec<Extension<'_>> {
    fn walk<'a>(node: &'a Node, kind: Type, path: &str, found: &mut Vec<Extension<'a>>) {
        match (kind.long(), &node.value) {
            (Type::Named(kind, _), Value::Map(map)) => {
                map.values().for_each(|it| walk(it, *kind, path, found));
            }
            (Type::List(kind, _), Value::List(items)) => {
                items.iter().for_each(|it| walk(it, *kind, path, found));
            }
            (Type::Object(keys), Value::Map(map)) => {
                for (name, node) in map {
                    match Key::find(keys, name) {
                        Some(key) => walk(node, key.kind, &join(path, name), found),
                        None => found.push(Extension { parent: path.into(), name, node }),
                    }
                }
            }
            _ => {}
        }
    }

    let mut found = Vec::new();
    walk(project.root(), PROJECT, "", &mut found);
    found
}

fn inner_keys(kind: Type) -> &'static [Key] {
    match kind.long() {
        Type::Object(keys) => keys,
        Type::Named(inner, _) | Type::List(inner, _) | Type::Either(_, inner) => inner_keys(*inner),
        _ => &[],
    }
}

fn is_blank(node: &Node) -> bool {
    match &node.value {
        Value::Null | Value::Bool(false) | Value::Integer(0) => true,
        Value::Text(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(map) => map.is_empty(),
        _ => false,
    }
}

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.into() } else { format!("{path}.{key}") }
}
