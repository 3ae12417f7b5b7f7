//! The image of a service: the version that all its tasks run, and the login with which the nodes pull it.
//!
//! Invariant: a service has at most a login for the registry of its image.

use anyhow::{Context as _, Result};
use clap::Args;
use clap::builder::BoolishValueParser;
use proto::local::ResolveImageRequest;
use proto::model::Registry;
use proto::wire::{ContainerSpec, Platform, TaskSpec};

use crate::client::{Answer as _, Client};
use crate::image_name;
use crate::input::registry_auth;
use crate::output::warning::warn;

#[derive(Clone, Copy, Debug, Args)]
pub struct ImageOptions {
    /// Send your registry credentials to the nodes, so that they can pull the image
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    with_registry_auth: bool,
    /// Do not resolve the tag to a digest; each node then resolves it separately
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    no_resolve_image: bool,
}

/// The version of an image that a service gets.
#[must_use]
pub struct Resolved {
    image: String,
    /// `None`: the service has this image already, and keeps its platforms, since a change would replace its tasks.
    platforms: Option<Vec<Platform>>,
    warning: Option<String>,
}

/// Sets another image. A login for another registry is dropped.
pub fn change(container: &mut ContainerSpec, image: &str) {
    let registry = Registry::of_image(image);
    let before = Registry::of_image(&container.image);
    container.pull_options = container.pull_options.take().filter(|options| {
        let of_login = registry_auth::registry_of(&options.registry_auth);
        of_login.unwrap_or(before) == registry
    });
    image.clone_into(&mut container.image);
}

impl ImageOptions {
    pub const fn with_login(with_registry_auth: bool) -> Self {
        Self { with_registry_auth, no_resolve_image: false }
    }

    /// Returns whether tags are resolved to digests.
    pub const fn resolves(self) -> bool {
        !self.no_resolve_image
    }

    /// Sets the login for the image's registry, if the user wants to send it.
    pub fn set_login(self, container: &mut ContainerSpec) -> Result<()> {
        if !self.with_registry_auth {
            return Ok(());
        }
        // Having no login is no error: the registry may not need any.
        match registry_auth::find(&container.image).context("--with-registry-auth")? {
            Some(login) => container.pull_options.get_or_insert_default().registry_auth = login,
            None => warn(format!(
                "--with-registry-auth: you have no login for the registry of {}; \"docker login\" saves one",
                container.image
            )),
        }
        Ok(())
    }

    /// Adds to the image's tag the digest to which it leads now, so that all tasks run the same version, and finds the
    /// platforms of that. If the registry does not tell it, the tag stays as it is. `current` is the image that the service
    /// has so far.
    pub async fn resolve(self, client: &Client, container: &ContainerSpec, current: &str) -> Resolved {
        let (mut image, mut platforms, mut warning) = (container.image.clone(), Vec::new(), None);
        let is_pinned = image.contains('@');
        if !(self.no_resolve_image || (is_pinned && image == current)) {
            let registry_auth = container.pull_options.clone().unwrap_or_default().registry_auth;
            let request = ResolveImageRequest { image: image.clone(), registry_auth };
            match Box::pin(client.node().resolve_image(request)).await.answer() {
                Ok(answer) if is_pinned => platforms = answer.platforms,
                Ok(answer) => {
                    (image, platforms) = (image_name::with_digest(&image, &answer.digest), answer.platforms);
                }
                Err(_) if is_pinned => {}
                Err(error) => warning = Some(format!("{}: {error:#}", without_answer(&mut image, current))),
            }
        }
        Resolved { platforms: (image != current).then_some(platforms), image, warning }
    }
}

/// Keeps the digest that the service has for the same tag: without it, all tasks would be replaced while no node can
/// pull the image. Returns what the user has to know.
fn without_answer(image: &mut String, current: &str) -> String {
    let tag = image.clone();
    match current.split_once('@') {
        Some((_, digest)) if image_name::with_digest(&tag, digest) == current => {
            current.clone_into(image);
            format!("the service keeps its version of {tag}, since the newest one is unknown")
        }
        _ => format!("nodes may run different versions of {tag}, since its digest is unknown"),
    }
}

impl Resolved {
    /// Sets the image, and limits the tasks to the nodes that can run it.
    pub fn apply(&self, task: &mut TaskSpec) {
        task.container_mut().image.clone_from(&self.image);
        if let Some(platforms) = &self.platforms {
            task.placement.get_or_insert_default().platforms.clone_from(platforms);
        }
    }

    /// It is called once the service has been created or changed.
    pub fn show_warning(self) {
        self.warning.into_iter().for_each(warn);
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE;
    use proto::wire::container_spec::PullOptions;

    use super::*;

    #[test]
    fn without_an_answer_of_the_registry_the_same_tag_keeps_its_digest() {
        let current = "a.example/app:latest@sha256:0123";
        for (image, expected) in [
            ("a.example/app", current),
            ("a.example/app:latest", current),
            ("a.example/app:2", "a.example/app:2"),
        ] {
            let mut image = image.to_owned();
            without_answer(&mut image, current);
            assert_eq!(image, expected);
        }
    }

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
