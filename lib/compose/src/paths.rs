//! Resolves paths by their text alone, since they need not exist on this machine.

use std::path::{Component, Path, PathBuf};

use crate::interpolate::Variables;

/// The base directory and the variables of a project. Each included project has its own scope.
#[derive(Clone)]
pub(crate) struct Scope {
    pub directory: PathBuf,
    pub variables: Variables,
}

/// Makes `path` absolute. A leading `~` stands for `$HOME`.
pub(crate) fn resolve(path: &str, directory: &Path, variables: &Variables) -> Result<String, String> {
    let resolved = match path.strip_prefix('~') {
        Some(rest) => {
            let home =
                variables.get("HOME").ok_or("~ cannot be expanded, because the variable HOME is not set")?;
            clean(&directory.join(format!("{home}/{rest}")))
        }
        None if path.is_empty() || path.starts_with('/') || has_drive_letter(path) => return Ok(path.into()),
        None => clean(&directory.join(path)),
    };
    Ok(resolved.to_string_lossy().into())
}

/// Returns whether `path` starts with a Windows drive, such as `C:\`.
pub(crate) fn has_drive_letter(path: &str) -> bool {
    path.starts_with(|c: char| c.is_ascii_alphabetic()) && path[1..].starts_with(":\\")
}

/// Removes `.`, `..` and needless slashes.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut parts = Vec::new();
    for part in path.components() {
        match (part, parts.last()) {
            (Component::CurDir, _) | (Component::ParentDir, Some(Component::RootDir)) => {}
            (Component::ParentDir, Some(Component::Normal(_))) => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    if parts.is_empty() { ".".into() } else { parts.iter().collect() }
}

pub(crate) fn directory_of(file: &Path) -> PathBuf {
    file.parent().unwrap_or(file).into()
}

/// Returns whether `location` is a URL, a Git repository or another service's image.
pub(crate) fn is_remote(location: &str) -> bool {
    location.contains("://")
        || ["github.com/", "git@", "service:"].iter().any(|prefix| location.starts_with(prefix))
}
