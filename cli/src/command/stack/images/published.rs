//! Finds the images with a `build` that are pulled instead, as under Compose, because their registry has them.

use std::collections::BTreeSet;

use anyhow::Result;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::wire::ContainerSpec;
use translate::Build;

use super::builds::Users;
use super::deployed::{Deployed, image_of};
use super::lookup::{self, CONCURRENT_LOOKUPS, Login};
use crate::client::Client;
use crate::command::image::swarm;
use crate::command::service::image::ImageOptions;

/// Returns the names of the `candidates` that are pulled. They are among `all` builds of the project.
pub async fn among(
    client: &Client,
    options: ImageOptions,
    deployed: &Deployed,
    users: &Users,
    all: &[Build],
    candidates: &[&Build],
) -> Result<BTreeSet<String>> {
    let is_base =
        |image: &String| all.iter().flat_map(|build| build.bases.values()).any(|base| base == image);
    // A name such as `redis` would get Docker Hub's official image in place of the project's variant.
    let names =
        candidates.iter().map(|build| &build.image).filter(|name| name.contains('/') && !is_base(name));

    let lookups = names.map(async |name| {
        anyhow::Ok(is_pulled(client, options, deployed, name, &users[name]).await?.then(|| name.clone()))
    });
    let answers: Vec<_> = stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS).try_collect().await?;
    Ok(answers.into_iter().flatten().collect())
}

/// A service that runs a build keeps following the project's files, and one that runs a pulled image stays pulled.
async fn is_pulled(
    client: &Client,
    options: ImageOptions,
    deployed: &Deployed,
    image: &str,
    services: &[String],
) -> Result<bool> {
    if let Some(user) = services.iter().find_map(|name| deployed.user_of(name, image)) {
        return Ok(swarm::held_since(client, image_of(user)).await?.is_none() && image_of(user).contains('@'));
    }

    let mut container = ContainerSpec { image: image.into(), ..ContainerSpec::default() };
    options.set_login(&mut container)?;
    let login = Login::choose(container.pull_options.map(|options| options.registry_auth), None);
    match lookup::newest(client, image, &login).await {
        // If the registry lacks the name, it may lead to an earlier build.
        Ok(version) => Ok(swarm::held_since(client, &version.image).await?.is_none()),
        Err(_) => Ok(false),
    }
}
