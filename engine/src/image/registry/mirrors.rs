//! The servers that are asked for an image of the Docker Hub before the Docker Hub itself.

use reqwest::Url;

use crate::Error;
use crate::image::name::Name;

/// The entries of `--registry-mirror`, in their order.
#[derive(Default)]
pub(crate) struct Mirrors {
    /// The registry whose images they have.
    pub upstream: String,
    mirrors: Vec<Mirror>,
}

struct Mirror {
    /// `host[:port]`, and the path before `/v2/` if there is one.
    address: String,
    is_plain: bool,
}

impl Mirrors {
    pub(crate) fn parse(entries: &[String]) -> Result<Self, Error> {
        // The entry is not shown, since it may have a password.
        let invalid = || {
            Error::config(
                "registry mirror",
                "expected https://<host>[:<port>][/<path>], or the same with http",
            )
        };
        let mirrors = entries.iter().map(|entry| Mirror::parse(entry).ok_or_else(invalid));
        Ok(Self { upstream: "docker.io".to_owned(), mirrors: mirrors.collect::<Result<_, _>>()? })
    }

    /// The names that the image has at the mirrors.
    pub(super) fn names(&self, name: &Name) -> Vec<Name> {
        let mirrors = self.mirrors.iter().filter(|_| name.registry() == self.upstream);
        mirrors.map(|mirror| name.at(&mirror.address)).collect()
    }

    /// Returns whether the operator has named this mirror with `http://`.
    pub(super) fn is_plain(&self, address: &str) -> bool {
        self.mirrors.iter().any(|mirror| mirror.is_plain && mirror.address == address)
    }
}

impl Mirror {
    fn parse(entry: &str) -> Option<Self> {
        let url = Url::parse(entry).ok()?;
        let (scheme, address) = url.as_str().split_once("://")?;
        let is_valid = ["http", "https"].contains(&scheme) && !address.contains(['@', '?', '#']);
        is_valid
            .then(|| Self { address: address.trim_end_matches('/').to_owned(), is_plain: scheme == "http" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_docker_hub_has_mirrors() {
        let mirrors = Mirrors::parse(&["https://A.example:443/".into(), "http://b:5000/hub".into()]).unwrap();
        let names =
            |image| Vec::from_iter(mirrors.names(&Name::parse(image).unwrap()).iter().map(Name::full));
        assert_eq!(names("nginx:1"), ["a.example/library/nginx:1", "b:5000/hub/library/nginx:1"]);
        assert!(names("quay.io/a/b").is_empty());
        assert!(mirrors.is_plain("b:5000/hub") && !mirrors.is_plain("a.example"));
        for entry in ["a.example", "a.example:5000", "ftp://a", "https://user:secret@a", "https://a/?b"] {
            assert!(Mirrors::parse(&[entry.into()]).is_err(), "{entry}");
        }
    }
}
