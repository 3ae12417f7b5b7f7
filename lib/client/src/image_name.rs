//! Adds digests to the names of images, and leaves them out where names are shown.

/// Adds a digest. As in Docker, the tag stays, so that one can see what the user wanted.
pub fn with_digest(image: &str, digest: &str) -> String {
    let tag = if has_tag(image) { "" } else { ":latest" };
    format!("{image}{tag}@{digest}")
}

/// Returns the name for tables: without the digest, if there is a tag.
pub fn without_digest(image: &str) -> &str {
    match image.split_once('@') {
        Some((name, _)) if has_tag(name) => name,
        _ => image,
    }
}

/// Strips what Docker Hub implies: `docker.io/library/web:1` becomes `web:1`.
pub fn without_hub(name: &str) -> &str {
    let Some(name) = name.strip_prefix("docker.io/") else { return name };
    name.strip_prefix("library/").unwrap_or(name)
}

/// Returns the repository, and the digest or else the tag. Without either, the API would pull all tags.
pub fn split(image: &str) -> (&str, &str) {
    let (name, digest) = image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)));
    let (repository, tag) = name.rsplit_once(':').filter(|_| has_tag(name)).unwrap_or((name, "latest"));
    (repository, digest.unwrap_or(tag))
}

/// A colon before the last slash belongs to the port of the registry.
fn has_tag(image: &str) -> bool {
    image.rsplit('/').next().is_some_and(|last| last.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_added_to_the_tag_and_not_shown() {
        for (given, shown) in [
            ("nginx", "nginx:latest"),
            ("nginx:1.27", "nginx:1.27"),
            ("localhost:5000/web", "localhost:5000/web:latest"),
            ("localhost:5000/web:1", "localhost:5000/web:1"),
        ] {
            let full = with_digest(given, "sha256:0123");
            assert_eq!(full, format!("{shown}@sha256:0123"));
            assert_eq!(without_digest(&full), shown);
            assert_eq!(without_digest(given), given);
            assert_eq!(Some(split(given)), shown.rsplit_once(':'));
            assert_eq!(split(&full), (split(given).0, "sha256:0123"));
        }
        assert_eq!(without_digest("localhost:5000/web@sha256:0123"), "localhost:5000/web@sha256:0123");
    }
}
