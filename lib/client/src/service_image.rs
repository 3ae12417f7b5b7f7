//! The rules for giving a service another image. The caller asks the registry, and decides what a failure means.
//!
//! Invariant: a service has at most a login for the registry of its image.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use proto::local::{ResolveImageRequest, ResolveImageResponse};
use proto::model::Registry;
use proto::wire::{ContainerSpec, Platform, TaskSpec};
use serde_json::Value;

use crate::image_name::with_digest;

/// Sets another image. A login for another registry is dropped.
pub fn change(container: &mut ContainerSpec, image: &str) {
    let registry = Registry::of_image(image);
    let before = Registry::of_image(&container.image);
    container.pull_options = container.pull_options.take().filter(|options| {
        let of_login = registry_of(&options.registry_auth);
        of_login.unwrap_or(before) == registry
    });
    image.clone_into(&mut container.image);
}

/// The registry that a login in the form of the API names.
pub fn registry_of(login: &str) -> Option<Registry> {
    let json = URL_SAFE.decode(login).or_else(|_| STANDARD.decode(login));
    let login: Value = serde_json::from_slice(&json.unwrap_or_else(|_| login.into())).ok()?;

    let (_, address) =
        login.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case("serveraddress"))?;
    address.as_str().filter(|address| !address.is_empty()).map(Registry::at)
}

/// The request for the digest and the platforms of the container's image.
pub fn lookup(container: &ContainerSpec) -> ResolveImageRequest {
    let registry_auth = container.pull_options.clone().unwrap_or_default().registry_auth;
    ResolveImageRequest { image: container.image.clone(), registry_auth, digest_only: false }
}

/// The version of an image that replaces the `current` one of a service.
pub struct Version {
    image: String,
    /// `None`: the service has this image already, and keeps its platforms, so that no task is replaced.
    platforms: Option<Vec<Platform>>,
}

impl Version {
    /// A digest that the user has given stays.
    pub fn resolved(image: &str, answer: ResolveImageResponse, current: &str) -> Self {
        let image = if image.contains('@') { image.into() } else { with_digest(image, &answer.digest) };
        Self { platforms: (image != current).then_some(answer.platforms), image }
    }

    pub fn unresolved(image: String, current: &str) -> Self {
        Self { platforms: (image != current).then(Vec::new), image }
    }

    /// Sets the image, and limits the tasks to the nodes that can run it.
    pub fn apply(&self, task: &mut TaskSpec) {
        task.container_mut().image.clone_from(&self.image);
        if let Some(platforms) = &self.platforms {
            task.placement.get_or_insert_default().platforms.clone_from(platforms);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::container_spec::PullOptions;

    use super::*;

    #[test]
    fn a_login_stays_only_for_its_registry() {
        let login = |address: &str| URL_SAFE.encode(format!(r#"{{"serveraddress":"{address}"}}"#));
        for (registry_auth, image, stays) in [
            (login("a.example"), "a.example/app:2", true),
            (login("a.example"), "b.example/app", false),
            (login("a.example"), "app", false),
            (login("b.example"), "b.example/app", true),
            // A login without a registry belongs to the previous image's registry.
            (URL_SAFE.encode("{}"), "a.example/other", true),
            (URL_SAFE.encode("{}"), "b.example/app", false),
        ] {
            let pull_options = Some(PullOptions { registry_auth });
            let mut container =
                ContainerSpec { image: "a.example/app:1".into(), pull_options, ..Default::default() };
            change(&mut container, image);
            assert_eq!((container.image.as_str(), container.pull_options.is_some()), (image, stays));
        }
    }
}
