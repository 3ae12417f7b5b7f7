//! Recognises a registry however its address is written: in the name of an image, or with a login.

use std::fmt;

use super::image::is_host_like;

const DOCKER_HUB: &str = "docker.io";
/// Other names of the Docker Hub, which logins and images have as well.
const DOCKER_HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];

/// The registry that an image comes from. A login is only for one registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registry(String);

impl Registry {
    /// The registry of an image, by Docker's rules: `nginx` and `me/app` are on the Docker Hub.
    pub fn of_image(image: &str) -> Self {
        match image.split_once('/') {
            Some((host, _)) if is_host_like(host) => Self::at(host),
            _ => Self::at(DOCKER_HUB),
        }
    }

    /// The registry at an address: `<host>[:<port>]`, or a URL such as `https://index.docker.io/v1/`.
    pub fn at(address: &str) -> Self {
        let address = address.trim().to_ascii_lowercase();
        let rest = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
        let host = rest.split('/').next().unwrap_or_default();
        // Registries use HTTPS, whose port is 443.
        let host = host.strip_suffix(":443").unwrap_or(host);
        Self(if DOCKER_HUB_ALIASES.contains(&host) { DOCKER_HUB } else { host }.to_owned())
    }

    pub fn is_docker_hub(&self) -> bool {
        self.0 == DOCKER_HUB
    }
}

impl fmt::Display for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn images_are_on_the_docker_hub_unless_they_name_a_host() {
        for image in ["nginx", "nginx:1.27", "me/app", "docker.io/me/app", "index.docker.io/me/app@sha256:0"]
        {
            assert!(Registry::of_image(image).is_docker_hub(), "{image}");
        }
        for (image, host) in [
            ("localhost/app", "localhost"),
            ("Registry.Example/team/app:1", "registry.example"),
            ("registry.example:443/app", "registry.example"),
            ("10.0.0.1:5000/app", "10.0.0.1:5000"),
        ] {
            assert_eq!(Registry::of_image(image).to_string(), host, "{image}");
        }
    }

    proptest! {
        #[test]
        fn a_registry_is_recognised_however_its_address_is_written(
            host in "[a-z][a-z0-9]{0,9}\\.[a-z]{2,5}(:5000)?",
            scheme in "(https?://)?",
            path in "(/|/v1/|/v2/)?",
        ) {
            let registry = Registry::at(&host);
            let of_login = Registry::at(&format!(" {scheme}{}{path}\n", host.to_uppercase()));
            let of_image = Registry::of_image(&format!("{host}/app"));
            let again = Registry::at(&registry.to_string());
            prop_assert!([of_login, of_image, again].iter().all(|other| *other == registry));
        }
    }
}
