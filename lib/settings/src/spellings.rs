//! Names a field of a request as its user has written it: as a flag, as a path in Docker's JSON, or as a Compose key.
//!
//! The managers refuse a request by the path of a field, such as `spec.task.container.dir`. The innermost field along that
//! path that has the wanted spelling counts. The rest of the path is returned too, and begins with `.` or `[`.

mod fields;

use self::fields::{Field, REQUEST};
use crate::service::{DECLARATIONS, Declaration};

/// `path` must have no indexes. A second word in the flag is a key within its value.
pub fn flag(path: &str) -> Option<(&'static str, &str)> {
    innermost(path, |field| field.flag, own_flag).into_iter().next()
}

pub fn docker_path(path: &str) -> Option<(String, &str)> {
    let of_own = |own: &Declaration| format!("Labels[{}]", own.setting.label());
    innermost(path, |field| field.docker.map(String::from), of_own).into_iter().next()
}

/// The keys of a service or network that may have set the field, the likeliest first.
pub fn compose_keys(path: &str) -> Vec<String> {
    let of_own = |own: &Declaration| format!("x-swarmd.{} deploy.labels", own.setting.name);
    let lists = innermost(path, |field| field.compose.map(String::from), of_own);
    lists.iter().flat_map(|(keys, _)| keys.split(' ')).map(String::from).collect()
}

pub fn all_flags() -> Vec<&'static str> {
    let mut flags = Vec::from_iter(DECLARATIONS.iter().filter(|own| !own.fields.is_empty()).map(own_flag));
    let mut unvisited = vec![&REQUEST];
    while let Some(field) = unvisited.pop() {
        flags.extend(field.flag);
        unvisited.extend(field.parts.iter().map(|(_, part)| part));
    }
    flags
}

fn own_flag(own: &Declaration) -> &'static str {
    own.flag.unwrap_or(own.setting.name)
}

/// Returns several spellings if Docker has one for a field, and swarmd has another.
fn innermost<T>(
    path: &str,
    of_field: impl Fn(&Field) -> Option<T>,
    of_own: impl Fn(&Declaration) -> T,
) -> Vec<(T, &str)> {
    let mut found = Vec::new();
    let mut unvisited = vec![(&REQUEST, path)];
    while let Some((field, inner)) = unvisited.pop() {
        for (name, part) in field.parts {
            let Some(rest) = after(name, inner) else { continue };
            found.extend(of_field(part).map(|spelling| (spelling, rest)));
            unvisited.extend(rest.strip_prefix('.').map(|inner| (part, inner)));
        }
    }

    let in_spec = path.strip_prefix("spec.").unwrap_or_default();
    for own in DECLARATIONS {
        found.extend(
            own.fields.iter().filter_map(|name| after(name, in_spec)).map(|rest| (of_own(own), rest)),
        );
    }

    let shortest = found.iter().map(|(_, rest)| rest.len()).min();
    found.retain(|(_, rest)| Some(rest.len()) == shortest);
    found
}

fn after<'a>(name: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(name).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_field_with_a_spelling_counts() {
        let path = "spec.task.container.mounts.tmpfs_options.mode";
        assert_eq!(flag(path), Some(("mount tmpfs-mode", "")));
        assert_eq!(
            docker_path(path),
            Some(("TaskTemplate.ContainerSpec".into(), ".mounts.tmpfs_options.mode"))
        );
        assert_eq!(compose_keys(path), ["volumes", "tmpfs"]);

        assert_eq!(flag("spec.task.container.mounts.source"), Some(("mount", ".source")));
        assert_eq!(flag("spec.task.container.director"), None);
    }

    #[test]
    fn the_spellings_of_an_own_setting_follow_from_its_name() {
        assert_eq!(flag("spec.rebalance_on_join"), Some(("rebalance", "")));
        assert_eq!(docker_path("spec.routes[1]"), Some(("Labels[swarmd.routes]".into(), "[1]")));
        assert_eq!(
            compose_keys("spec.task.container.privileged"),
            ["privileged", "x-swarmd.privileged", "deploy.labels"]
        );
    }
}
