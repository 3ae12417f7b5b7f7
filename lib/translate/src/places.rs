//! Finds the place in the Compose files that a refusal of the managers is about.

use compose::{Diagnostic, Node, Project};
use proto::field::FieldError;

use super::names;

/// The field is like `services[shop_web].spec.task.container.image`.
pub fn locate(project: &Project, FieldError { field, value, reason }: &FieldError) -> Option<Diagnostic> {
    let root = project.root();
    let (section, rest) = field.split_once('[')?;
    let (name, field) = rest.split_once(']')?;
    let stack = root.text_of("name")?;
    let (_, object) = root.entries(section).find(|(key, node)| match section {
        "services" => names::service(stack, key) == name,
        _ => names::object(section, node) == name,
    })?;
    let place = setting(object, field.trim_start_matches('.')).unwrap_or(object);
    Some(place.says(value.as_ref().map_or_else(|| reason.clone(), |value| format!("{value:?}: {reason}"))))
}

fn setting<'a>(object: &'a Node, field: &str) -> Option<&'a Node> {
    let listed = settings::spellings::compose_keys(field);
    // The other settings of a container have the same name in both.
    let same = field.strip_prefix("spec.task.container.").and_then(|rest| rest.split(['.', '[']).next());
    let keys = if listed.is_empty() { Vec::from_iter(same.map(String::from)) } else { listed };
    keys.iter().find_map(|key| object.at(&Vec::from_iter(key.split('.'))))
}
