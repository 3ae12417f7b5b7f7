//! The images that the swarm holds: the `--swarm` forms of `image push`, `image ls` and `image rm`.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use docker_json::answer::image::Image;
use proto::image::{ListRequest, Listed, PushRequest, RemoveRequest};
use proto::local::InfoRequest;
use proto::model::{ImageReference, SwarmImage};
use proto::wire::Platform;
use serde_json::json;

use crate::client::{Answer as _, Client};
use crate::image_name::without_hub;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::{note, warn};
use crate::progress::unless_interrupted;
use crate::{image_name, units};

const COLUMNS: [Column; 4] =
    [("DIGEST", "Digest"), ("IMAGE", "Name"), ("PUSHED", "CreatedSince"), ("HELD BY", "HeldBy")];
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// One version of an image that the swarm holds.
#[derive(Clone, Debug, PartialEq)]
pub struct Held {
    /// The name with its digest.
    pub image: String,
    pub platform: Platform,
}

/// The build and the owners that the swarm records for a pushed image.
#[derive(Default)]
pub struct Origin<'a> {
    /// The digest of the input from which a deploy has built it.
    pub build_digest: &'a str,
    /// The stack of that deploy.
    pub built_for: &'a str,
    /// If there are any, they replace the stacks to which it belongs.
    pub stacks: &'a [String],
}

pub async fn push(client: &Client, name: &str, origin: Origin<'_>) -> Result<Held> {
    let local = inspect(client, name).await?;
    let digits = name.trim_start_matches("sha256:");
    let has_name = || local.repo_tags.iter().any(|tag| tag.parse::<ImageReference>() == name.parse());
    ensure!(
        has_name() || !local.id.contains(digits),
        "{name} is an id: give the image a name with \"docker tag\" first"
    );
    let platform = Platform { architecture: local.architecture, os: local.os };
    let node_id = match client.builder() {
        Some(node) => node.to_string(),
        None => client.node().info(InfoRequest::QUICK).await.answer()?.node_id,
    };
    let request = PushRequest {
        name: name.into(),
        digest: local.id.clone(),
        platform: Some(platform.clone()),
        node_id,
        build_digest: origin.build_digest.into(),
        built_for: origin.built_for.into(),
        stacks: origin.stacks.into(),
    };
    client.images().push(request).await.answer()?;

    if !origin.stacks.is_empty() {
        let stored = list(client, name).await?.pop().and_then(|listed| listed.image);
        ensure!(
            stored.is_some_and(|image| !image.stacks.is_empty()),
            "all stacks can use {name}, because this manager runs a version without --stack: upgrade it, and \
             push again"
        );
    }
    Ok(Held { image: image_name::with_digest(name, &local.id), platform })
}

/// Describes an image of the daemon's own machine.
pub async fn inspect(client: &Client, name: &str) -> Result<Image> {
    let path = Vec::from_iter(["images"].into_iter().chain(name.split('/')).chain(["json"]));
    client.engine().get(&path).json().await
}

/// Returns the image with this name if a node can provide it, with the digest of the input from which it was built.
pub async fn find(client: &Client, name: &str) -> Result<Option<(Held, String)>> {
    let tag = name.parse::<ImageReference>().map(|it| it.with_tag()).unwrap_or_default();
    let available = list(client, name).await?.pop().filter(|listed| !listed.available_on.is_empty());
    Ok(available.and_then(|listed| listed.image).map(|mut image| {
        let held = Held {
            image: image_name::with_digest(name, &image.digest),
            platform: image.platform.unwrap_or_default(),
        };
        (held, image.tags.remove(&tag).unwrap_or_default())
    }))
}

/// Returns the time at which the swarm got the image, if it holds it.
pub async fn held_since(client: &Client, name: &str) -> Result<Option<SystemTime>> {
    let Some(image) = list(client, name).await?.pop().and_then(|listed| listed.image) else {
        return Ok(None);
    };
    Ok(Some(SwarmImage::try_from(image)?.meta.created_at))
}

pub async fn wait_for_copies(client: &Client, held: &Held, is_quiet: bool) -> Result<()> {
    let read = async || anyhow::Ok(list(client, &held.image).await?.pop().unwrap_or_default());
    let mut listed = read().await?;
    if listed.is_spreading && !is_quiet {
        note("copying it to a second node");
    }
    let waiting = async {
        while listed.is_spreading {
            tokio::time::sleep(POLL_PERIOD).await;
            listed = read().await?;
        }
        Ok(())
    };
    unless_interrupted(Box::pin(waiting), "The managers continue to copy the image.".into()).await?;
    match &listed.available_on[..] {
        [only] => {
            warn(format_args!("only {only} has it, until another node of its platform can take a copy"));
        }
        nodes if !is_quiet => note(format_args!("held by {}", nodes.join(" and "))),
        _ => {}
    }
    Ok(())
}

pub async fn print(client: &Client, format: &ListFormat) -> Result<()> {
    let mut rows = Vec::new();
    for Listed { image, available_on, .. } in list(client, "").await? {
        let image = SwarmImage::try_from(image.unwrap_or_default())?;
        let untagged = image.tags.is_empty().then(|| format!("{}:<none>", image.repository));
        rows.extend(image.tags.keys().chain(&untagged).map(|name| {
            json!({
                "Digest": image.id.as_str(),
                "Name": without_hub(name),
                "CreatedSince": units::ago(image.meta.created_at, SystemTime::now()),
                "Stacks": Vec::from_iter(image.owners()).join(","),
                "HeldBy": available_on.join(","),
            })
        }));
    }
    rows.sort_by_cached_key(|row| row["Name"].to_string());

    let mut columns = COLUMNS.to_vec();
    if rows.iter().any(|row| row["Stacks"] != "") {
        columns.push(("STACKS", "Stacks"));
    }
    format.print(&columns, &rows)
}

pub async fn remove(client: &Client, name: &str) -> Result<()> {
    client.images().remove(RemoveRequest { name: name.into() }).await.answer().map(drop)
}

async fn list(client: &Client, name: &str) -> Result<Vec<Listed>> {
    Ok(client.images().list(ListRequest { name: name.into() }).await.answer()?.images)
}
