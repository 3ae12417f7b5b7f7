//! References to images, by the rules of registries and Docker: `[host[:port]/]path[:tag][@digest]`.

use std::str::FromStr;

/// The longest host and path together, as in Docker.
const MAX_NAME_LENGTH: usize = 255;
const MAX_TAG_LENGTH: usize = 128;
/// The algorithms of digests that workers accept, each with its number of hexadecimal digits.
const DIGESTS: [(&str, usize); 3] = [("sha256", 64), ("sha384", 96), ("sha512", 128)];

/// A reference with Docker's defaults filled in: `nginx` means `docker.io/library/nginx:latest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageReference {
    pub registry: String,
    pub repository: String,
    /// `None` only if there is a digest.
    pub tag: Option<String>,
    pub digest: Option<String>,
}

/// Says what is wrong with a reference, and what is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidReference(&'static str);

impl ImageReference {
    /// Another document in the same repository.
    pub fn with_digest(&self, digest: &str) -> Self {
        Self { tag: None, digest: Some(digest.to_owned()), ..self.clone() }
    }

    /// The registry and the repository.
    pub fn without_tag(&self) -> String {
        format!("{}/{}", self.registry, self.repository)
    }

    /// The full name without a digest.
    pub fn with_tag(&self) -> String {
        format!("{}:{}", self.without_tag(), self.tag.as_deref().unwrap_or("latest"))
    }
}

/// The first digits of a digest, as lists show it.
pub fn short_digest(digest: &str) -> &str {
    const DIGITS: usize = 12;
    let digits = digest.split_once(':').map_or(digest, |(_, digits)| digits);
    digits.get(..DIGITS).unwrap_or(digits)
}

impl FromStr for ImageReference {
    type Err = InvalidReference;

    fn from_str(text: &str) -> Result<Self, InvalidReference> {
        let require = |holds: bool, remedy| if holds { Ok(()) } else { Err(InvalidReference(remedy)) };
        require(!text.is_empty(), "an image is needed, such as nginx:1.27")?;
        require(!text.contains("://"), "an image is not a URL: leave out http:// or https://")?;
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest)),
            None => (text, None),
        };
        // A colon before the last slash belongs to the port of the host.
        let (name, tag) = match rest.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
            _ => (rest, None),
        };
        let (host, path) = match name.split_once('/') {
            Some((host, path)) if is_host_like(host) => (Some(host), path),
            _ => (None, name),
        };
        let implied = if name.contains('/') { "" } else { "library/" };
        require(implied.len() + name.len() <= MAX_NAME_LENGTH, "the name has more than 255 characters")?;
        require(digest.is_none_or(is_digest), "the digest must look like sha256:<64 hexadecimal digits>")?;
        require(
            tag.is_none_or(is_tag),
            "the tag must be letters, digits and _ . - and not start with . or -",
        )?;
        require(
            host.is_none_or(is_host),
            "the registry must be a host name or address with an optional port",
        )?;
        require(
            path.split('/').all(is_path_component),
            "the repository must be lower-case letters and digits, with . _ - between them, and /",
        )?;

        let registry = host.filter(|host| *host != "index.docker.io").unwrap_or("docker.io");
        let is_official = registry == "docker.io" && !path.contains('/');
        Ok(Self {
            registry: registry.to_owned(),
            repository: if is_official { format!("library/{path}") } else { path.to_owned() },
            tag: tag.or(digest.is_none().then_some("latest")).map(str::to_owned),
            digest: digest.map(str::to_owned),
        })
    }
}

/// Docker's rule that distinguishes a registry from the first part of a repository.
pub(super) fn is_host_like(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost"
}

fn is_host(host: &str) -> bool {
    let (host, port) = match host.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (host, None),
    };
    let is_port = |port: &str| port.parse::<u16>().is_ok() && !port.starts_with('+');
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_address = bracketed.is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok());
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    (is_address || host.split('.').all(is_label)) && port.is_none_or(is_port)
}

fn is_path_component(component: &str) -> bool {
    let alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let marks: Vec<_> = component.split(alphanumeric).filter(|mark| !mark.is_empty()).collect();
    let separated =
        marks.iter().all(|mark| matches!(*mark, "." | "_" | "__") || mark.chars().all(|c| c == '-'));
    component.starts_with(alphanumeric) && component.ends_with(alphanumeric) && separated
}

fn is_tag(tag: &str) -> bool {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    tag.len() <= MAX_TAG_LENGTH
        && tag.starts_with(word)
        && tag.chars().all(|c| word(c) || c == '.' || c == '-')
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, digits)) = digest.split_once(':') else { return false };
    DIGESTS.contains(&(algorithm, digits.len())) && digits.chars().all(|c| c.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_that_docker_accepts_are_valid() {
        let digest = format!("nginx@sha256:{}", "a".repeat(64));
        for image in [
            "nginx",
            "nginx:1.27-alpine",
            "library/nginx",
            "localhost/web",
            "192.168.77.1:5000/team/web__x:V1",
            "registry.example.com:5000/a/b/c",
            "[fd00::1]:5000/web",
            "a.b-c_d",
            &digest,
            &format!("localhost:5000/web:1@sha256:{}", "0".repeat(64)),
        ] {
            assert_eq!(image.parse::<ImageReference>().err(), None, "{image}");
        }
    }

    #[test]
    fn invalid_references_are_refused() {
        for image in [
            "",
            "Nginx",
            "nginx:",
            "nginx:-x",
            "nginx@sha256:abc",
            "nginx:a b",
            "/nginx",
            "nginx/",
            "a//b",
            "-a",
            "a___b",
            "http://host/web",
            "host.example:99999/web",
            "nginx\n",
            &"a".repeat(300),
            &"a".repeat(250),
            "host.example:+80/web",
            &format!("nginx@md5:{}", "a".repeat(32)),
            &format!("nginx@sha512:{}", "a".repeat(64)),
        ] {
            assert!(image.parse::<ImageReference>().is_err(), "{image}");
        }
    }
}
