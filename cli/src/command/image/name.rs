//! The short names by which lists show and compare images.

/// Strips what Docker Hub implies: `docker.io/library/web:1` becomes `web:1`.
pub fn without_hub(name: &str) -> &str {
    let Some(name) = name.strip_prefix("docker.io/") else { return name };
    name.strip_prefix("library/").unwrap_or(name)
}
