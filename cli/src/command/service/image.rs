//! The image of a service: the version that all its tasks run, and the login with which the nodes pull it.

use anyhow::{Context as _, Result};
use clap::Args;
use clap::builder::BoolishValueParser;
use proto::wire::{ContainerSpec, TaskSpec};
use swarm_client::service_image::{self, Version};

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
    /// Nobody watches the deploy.
    #[arg(skip)]
    is_for_source: bool,
}

/// The version of an image that a service gets.
#[must_use]
pub struct Resolved {
    version: Version,
    warning: Option<String>,
}

impl ImageOptions {
    pub const fn with_login(with_registry_auth: bool) -> Self {
        Self { with_registry_auth, no_resolve_image: false, is_for_source: false }
    }

    /// The options of a manager's job.
    #[cfg(target_os = "linux")]
    pub fn of_job(source: Option<&proto::model::SourceSpec>) -> Self {
        let with_registry_auth = source.is_some_and(|source| source.secrets.registry.is_some());
        Self { is_for_source: source.is_some(), ..Self::with_login(with_registry_auth) }
    }

    /// A commit restarts only the services that it changes, so it looks for no newer versions of the others' images.
    pub const fn keeps_versions(self) -> bool {
        self.is_for_source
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
            None if self.is_for_source => {}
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
        let mut image = container.image.clone();
        let mut warning = None;
        let is_pinned = image.contains('@');

        if !(self.no_resolve_image || (is_pinned && image == current)) {
            match Box::pin(client.node().resolve_image(service_image::lookup(container))).await.answer() {
                Ok(answer) => {
                    return Resolved { version: Version::resolved(&image, answer, current), warning };
                }
                Err(_) if is_pinned => {}
                Err(error) => warning = Some(format!("{}: {error:#}", without_answer(&mut image, current))),
            }
        }
        Resolved { version: Version::unresolved(image, current), warning }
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
        self.version.apply(task);
    }

    /// It is called once the service has been created or changed.
    pub fn show_warning(self) {
        self.warning.into_iter().for_each(warn);
    }
}

#[cfg(test)]
mod tests {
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
}
