//! Chooses the version of each image that is not built.
//!
//! Invariant: a service stays on an old version only by its `pull_policy`, or with a warning.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use futures_util::{StreamExt as _, stream};
use proto::model::SwarmImage;
use proto::printable;
use proto::wire::TaskSpec;

use super::deployed::{Deployed, is_version_of};
use super::lookup::{self, CONCURRENT_LOOKUPS, Failure, Login, Version};
use super::policy::{Current, Defaults, PullPolicy};
use super::pulled::Pulled;
use crate::client::Client;
use crate::command::image::swarm;
use crate::command::service::image::ImageOptions;
use crate::output::warning::warn;

/// A service of the project.
pub struct Wanted<'a> {
    pub name: String,
    pub policy: PullPolicy,
    pub task: &'a mut TaskSpec,
}

#[derive(Debug, PartialEq)]
enum Plan {
    Use(Version),
    /// Asks for the digest of a tag, or for the platforms of a digest.
    LookUp(String),
}

#[derive(Debug, PartialEq)]
struct Fallback {
    version: Version,
    warning: Option<String>,
}

/// Returns the images that their registries have denied, each with the answer. The managers look for them on the nodes.
pub async fn assign(
    client: &Client,
    options: ImageOptions,
    deployed: &Deployed,
    defaults: &Defaults<'_>,
    mut services: Vec<Wanted<'_>>,
) -> Result<BTreeMap<String, String>> {
    let logins = set_logins(options, deployed, &mut services)?;
    let mut pulled = Pulled::default();
    if services.iter().any(|service| service.policy.awaits_pull()) {
        pulled = Pulled::read(client, &deployed.stack).await?;
    }

    let mut plans = Vec::new();
    for service in &mut services {
        let image = &service.task.container_mut().image;
        let current = defaults.current(&service.name, image, service.policy);
        let may_ask = options.resolves() && !has_later_upload(client, image, current.as_ref()).await?;
        let policy = if may_ask { service.policy } else { PullPolicy::Never };
        plans.push(plan(image, policy, current.as_ref(), &pulled));
    }

    let mut queries = BTreeSet::new();
    for (plan, login) in plans.iter().zip(&logins) {
        if let Plan::LookUp(image) = plan {
            queries.insert((image, login));
        }
    }
    let lookups =
        queries.into_iter().map(async |query| (query, lookup::newest(client, query.0, query.1).await));
    let answers: BTreeMap<_, _> = stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS).collect().await;

    let mut warnings = BTreeSet::new();
    let mut denied = BTreeMap::new();
    for ((service, plan), login) in services.into_iter().zip(&plans).zip(&logins) {
        let version = match plan {
            Plan::Use(version) => version.clone(),
            Plan::LookUp(query) => match &answers[&(query, login)] {
                Ok(version) => {
                    let current = defaults.current(&service.name, query, service.policy);
                    let kept = current.and_then(|it| hold_back(query, service.policy, &it, version));
                    warnings.extend(kept.as_ref().and_then(|kept| kept.warning.clone()));
                    kept.map_or_else(|| version.clone(), |kept| kept.version)
                }
                Err(failure) => {
                    // A pulled version counts only if its registry confirms it, since a token can write that record.
                    let image = &service.task.container_mut().image;
                    let current = defaults.current(&service.name, image, service.policy);
                    let fallback = fall_back(image, current.as_ref(), failure)?;
                    if let Failure::Denied(answer) | Failure::Unknown(answer) = failure
                        && fallback.version.image == *image
                    {
                        denied.insert(image.clone(), printable::abridged(answer).into_owned());
                    }
                    warnings.extend(fallback.warning);
                    fallback.version
                }
            },
        };
        apply(version, service.task);
    }
    warnings.iter().for_each(warn);
    Ok(denied)
}

/// Adds the user's logins to the tasks, and returns the login for each service's lookup.
fn set_logins(options: ImageOptions, deployed: &Deployed, services: &mut [Wanted<'_>]) -> Result<Vec<Login>> {
    let mut given = BTreeMap::new();
    let mut logins = Vec::new();

    for service in services {
        let container = service.task.container_mut();
        // A credential helper is slow, and may ask the user.
        if !given.contains_key(&container.image) {
            options.set_login(container)?;
            given.insert(container.image.clone(), container.pull_options.clone());
        }
        container.pull_options.clone_from(&given[&container.image]);

        let given = container.pull_options.as_ref().map(|options| options.registry_auth.clone());
        logins.push(Login::choose(given, deployed.login(&service.name, &container.image)));
    }
    Ok(logins)
}

/// Returns whether the name `image` leads to an earlier build than the one that a token has uploaded for the service. An upload
/// does not move the name, so `--no-build` would go back to that build.
async fn has_later_upload(client: &Client, image: &str, current: Option<&Current>) -> Result<bool> {
    let Some(current) = current.filter(|current| is_uploaded(current)) else { return Ok(false) };
    let Some(named_at) = swarm::held_since(client, image).await? else { return Ok(false) };

    let uploaded_at = swarm::held_since(client, &current.version.image).await?;
    Ok(uploaded_at.is_some_and(|uploaded_at| named_at < uploaded_at))
}

fn plan(image: &str, policy: PullPolicy, current: Option<&Current>, pulled: &Pulled) -> Plan {
    match (policy, current) {
        (PullPolicy::Never, Some(current)) if is_uploaded(current) => Plan::Use(current.version.clone()),
        // The managers add the digest that the service has.
        (PullPolicy::Never, _) => Plan::Use(as_written(image)),
        (PullPolicy::Missing | PullPolicy::OnRequest, Some(current)) => {
            match pulled.successors.get(&current.version.image) {
                Some(successor) if is_version_of(successor, image) => Plan::LookUp(successor.clone()),
                _ if policy == PullPolicy::OnRequest => Plan::LookUp(image.into()),
                _ => Plan::Use(current.version.clone()),
            }
        }
        (PullPolicy::Missing | PullPolicy::OnRequest, None) | (PullPolicy::Always, _) => {
            Plan::LookUp(image.into())
        }
    }
}

/// Keeps a service with data on its version if the tag `image` has moved.
fn hold_back(image: &str, policy: PullPolicy, current: &Current, newest: &Version) -> Option<Fallback> {
    let digest = |image: &str| image.split_once('@').map(|(_, digest)| digest.to_owned());
    let has_moved = !is_uploaded(current) && digest(&current.version.image) != digest(&newest.image);

    (policy == PullPolicy::OnRequest && has_moved).then(|| Fallback {
        version: current.version.clone(),
        warning: Some(format!(
            "{} keeps its version of {image}, since a newer one may convert its data: deploy with --checkpoint, or \
             run \"swarmctl stack pull\" first; \"pull_policy: always\" takes each new version",
            current.service
        )),
    })
}

/// Decides what a service gets whose lookup has failed.
fn fall_back(image: &str, current: Option<&Current>, failure: &Failure) -> Result<Fallback> {
    if image.contains('@') {
        return Ok(Fallback { version: as_written(image), warning: None });
    }
    let Some(current) = current.filter(|current| current.version.image.contains('@')) else {
        // The managers judge a denial, since the nodes may have the image.
        let warning = matches!(failure, Failure::Other(_)).then(|| {
            format!("nodes may run different versions of {image}, since its digest is unknown: {failure}")
        });
        return Ok(Fallback { version: as_written(image), warning });
    };

    let name = &current.service;
    let warning = match failure {
        // No registry needs to have it.
        Failure::Denied(_) if is_uploaded(current) => None,
        Failure::Denied(_) => bail!(
            "cannot look for a newer version of {image} for {name}: {failure}; to keep the deployed versions, add \
             --no-resolve-image"
        ),
        Failure::Unknown(_) | Failure::Other(_) => {
            Some(format!("{name} keeps its version of {image}, since the newest one is unknown: {failure}"))
        }
    };
    Ok(Fallback { version: current.version.clone(), warning })
}

/// The project's `platform` overrides the image's platforms.
fn apply(version: Version, task: &mut TaskSpec) {
    task.container_mut().image = version.image;

    let placement = task.placement.get_or_insert_default();
    if placement.platforms.is_empty() {
        placement.platforms = version.platforms;
    }
}

fn as_written(image: &str) -> Version {
    Version { image: image.into(), platforms: Vec::new() }
}

/// Returns whether a deploy with a token has built the version.
fn is_uploaded(current: &Current) -> bool {
    SwarmImage::stack_of_name(&current.version.image).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(digit: u8) -> String {
        format!("example.com/db:latest@sha256:{digit:064}")
    }

    fn running(image: &str) -> Current {
        Current { service: "shop_db".into(), version: as_written(image) }
    }

    #[test]
    fn with_the_policy_missing_a_service_keeps_its_version_until_a_pull() {
        let db = running(&version(1));
        let mut pulled = Pulled::default();
        let tag = "example.com/db";

        assert_eq!(plan(tag, PullPolicy::Missing, Some(&db), &pulled), Plan::Use(as_written(&version(1))));
        assert_eq!(plan(tag, PullPolicy::Missing, None, &pulled), Plan::LookUp(tag.into()));
        assert_eq!(plan(tag, PullPolicy::Always, Some(&db), &pulled), Plan::LookUp(tag.into()));

        pulled.successors.insert(version(1), version(2));
        assert_eq!(plan(tag, PullPolicy::Missing, Some(&db), &pulled), Plan::LookUp(version(2)));
    }

    #[test]
    fn a_moved_tag_reaches_a_service_with_data_only_after_a_pull() {
        let db = running(&version(1));
        let mut pulled = Pulled::default();
        let tag = "example.com/db";
        let held_back = |policy, digit| hold_back(tag, policy, &db, &as_written(&version(digit)));

        assert_eq!(plan(tag, PullPolicy::OnRequest, Some(&db), &pulled), Plan::LookUp(tag.into()));
        let kept = held_back(PullPolicy::OnRequest, 2).unwrap();
        assert_eq!(kept.version.image, version(1));
        assert!(kept.warning.unwrap().contains("swarmctl stack pull"));
        assert_eq!(held_back(PullPolicy::OnRequest, 1), None);
        assert_eq!(held_back(PullPolicy::Always, 2), None);

        pulled.successors.insert(version(1), version(2));
        assert_eq!(plan(tag, PullPolicy::OnRequest, Some(&db), &pulled), Plan::LookUp(version(2)));
        assert!(!is_version_of(&db.version.image, &version(2)), "the pulled version would be held back");
    }

    #[test]
    fn a_failed_lookup_says_which_version_runs_and_a_denial_hides_no_update() {
        let db = running(&version(1));
        let busy = Failure::Other("429".into());
        let denied = Failure::Denied("denied".into());

        let kept = fall_back("example.com/db", Some(&db), &busy).unwrap();
        assert_eq!(kept.version.image, version(1));
        assert!(kept.warning.unwrap().contains("keeps its version"));

        assert!(fall_back("example.com/db", Some(&db), &denied).is_err());
        assert!(
            fall_back("example.com/db", None, &busy).unwrap().warning.unwrap().contains("different versions")
        );

        let uploaded = running(&format!("stack.invalid/shop-app:shop@sha256:{:064}", 1));
        let kept = Fallback { version: uploaded.version.clone(), warning: None };
        assert_eq!(fall_back("shop-app", Some(&uploaded), &denied).unwrap(), kept);
    }
}
