//! Parses and completes names of images by Docker's rules: `nginx` means `docker.io/library/nginx:latest`.

use proto::model::{ImageReference, Registry};

use crate::Error;

/// The repository of [`Name::of_id`]. Its domain cannot exist (RFC 2606).
const BY_ID: &str = "untagged.invalid/image";

#[derive(Debug, Clone)]
pub(crate) struct Name {
    reference: ImageReference,
}

impl Name {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        // Docker's tools look for the first words of the reason.
        let reference = text.parse().map_err(|remedy| Error::Reference {
            reference: text.to_owned(),
            reason: format!("invalid reference format: {remedy}"),
        })?;
        Ok(Self { reference })
    }

    /// A name for requests that concern only the registry at this address. An empty address means the Docker Hub.
    pub(super) fn at_registry(address: &str) -> Result<Self, Error> {
        let host = Registry::at(if address.is_empty() { "docker.io" } else { address }).to_string();
        // Parsing a whole name would take a host without a dot for a user of the Docker Hub.
        match !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c)) {
            true => Ok(Self {
                reference: ImageReference {
                    registry: host,
                    repository: "login".to_owned(),
                    tag: Some("latest".to_owned()),
                    digest: None,
                },
            }),
            false => Err(Error::config("serveraddress", "expected a host, perhaps with a port")),
        }
    }

    /// The same image at another server.
    pub(super) fn at(&self, address: &str) -> Self {
        Self { reference: ImageReference { registry: address.to_owned(), ..self.reference.clone() } }
    }

    /// A full name that means the image with this digest, whatever names it has.
    pub(crate) fn of_id(digest: &str) -> String {
        format!("{BY_ID}@{digest}")
    }

    pub(crate) fn is_of_id(full: &str) -> bool {
        full.split_once('@').is_some_and(|(repository, _)| repository == BY_ID)
    }

    /// The name of the image in containerd. If there is a digest, a tag is ignored.
    pub(crate) fn full(&self) -> String {
        match self.digest() {
            Some(digest) => format!("{}/{}@{digest}", self.registry(), self.repository()),
            None => self.with_tag(self.reference.tag.as_deref().unwrap_or("latest")),
        }
    }

    /// The name with only its tag, if it has both a tag and a digest.
    pub(super) fn tagged(&self) -> Option<String> {
        self.reference.tag.as_ref().filter(|_| self.digest().is_some()).map(|tag| self.with_tag(tag))
    }

    fn with_tag(&self, tag: &str) -> String {
        format!("{}/{}:{tag}", self.registry(), self.repository())
    }

    pub(super) fn digest(&self) -> Option<&str> {
        self.reference.digest.as_deref()
    }

    pub(super) fn registry(&self) -> &str {
        &self.reference.registry
    }

    pub(super) fn repository(&self) -> &str {
        &self.reference.repository
    }

    pub(super) fn reference(&self) -> &ImageReference {
        &self.reference
    }
}

/// The name as Docker shows it: without `docker.io/` and `library/`.
pub fn short_name(full: &str) -> &str {
    let Some(path) = full.strip_prefix("docker.io/") else { return full };
    path.strip_prefix("library/").filter(|name| !name.contains('/')).unwrap_or(path)
}

/// The name without its tag and digest.
pub fn repository_of(name: &str) -> &str {
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(repository, _)| repository)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_goes_to_the_host_that_it_names() {
        for (address, host) in
            [("", "docker.io"), ("https://r.example:5000/v2/", "r.example:5000"), ("nas", "nas")]
        {
            assert_eq!(Name::at_registry(address).unwrap().registry(), host);
        }
        assert!(["a@b", "https://", "a b"].iter().all(|address| Name::at_registry(address).is_err()));
    }

    #[test]
    fn names_are_shortened_as_in_docker() {
        for (full, short, repository) in [
            ("docker.io/library/nginx:1", "nginx:1", "nginx"),
            ("docker.io/library/a/b:1@sha256:0", "library/a/b:1@sha256:0", "library/a/b"),
            ("r:5000/library/a", "r:5000/library/a", "r:5000/library/a"),
        ] {
            assert_eq!((short_name(full), repository_of(short)), (short, repository));
        }
    }

    #[test]
    fn names_are_completed_as_in_docker() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (given, full) in [
            ("nginx", "docker.io/library/nginx:latest".to_owned()),
            ("nginx:1", "docker.io/library/nginx:1".to_owned()),
            ("me/app", "docker.io/me/app:latest".to_owned()),
            ("localhost/app", "localhost/app:latest".to_owned()),
            ("10.0.0.1:5000/a/b:v1", "10.0.0.1:5000/a/b:v1".to_owned()),
            ("[fd00::1]:5000/web", "[fd00::1]:5000/web:latest".to_owned()),
            (&format!("[fd00::1]/web:1@{digest}"), format!("[fd00::1]/web@{digest}")),
            (&format!("nginx:1@{digest}"), format!("docker.io/library/nginx@{digest}")),
        ] {
            assert_eq!(Name::parse(given).unwrap().full(), full, "{given}");
        }
        for given in
            ["", " ", "UPPER", "a:b:c", "a@sha256:12", "-a", "a b", "Me/app", "[::1]:5", "[x]/a", "[::1].b/a"]
        {
            assert!(Name::parse(given).is_err(), "{given}");
        }
    }
}
