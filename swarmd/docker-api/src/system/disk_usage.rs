//! Measures the disk space of images, containers and volumes. That may take minutes, so a client can choose the kinds.

use docker_json::answer::system as json;
use docker_json::answer::to_value;
use engine::Engine;
use futures_util::future::OptionFuture;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;
use crate::{containers, images, volumes};

/// The values of `type`, each with its field in the answer.
const KINDS: [(&str, &str); 4] =
    [("image", "Images"), ("container", "Containers"), ("volume", "Volumes"), ("build-cache", "BuildCache")];
const CHOICE_SINCE: Version = Version(1, 42);

/// `is_shown` selects containers by their ids.
pub async fn report(engine: &Engine, request: &Request, is_shown: fn(&str) -> bool) -> Answer {
    let chosen = chosen_kinds(request)?;
    let is_chosen = |kind: &str| chosen.is_empty() || chosen.contains(&kind);

    let (images, containers, volumes) = tokio::join!(
        OptionFuture::from(is_chosen("image").then(|| images::disk_usage(engine))),
        OptionFuture::from(is_chosen("container").then(|| containers::disk_usage(engine))),
        OptionFuture::from(is_chosen("volume").then(|| volumes::disk_usage(engine))),
    );
    let mut usage = json::DiskUsage {
        layers_size: if is_chosen("image") { images::layers_size(engine).await? } else { 0 },
        images: images.transpose()?.unwrap_or_default(),
        containers: containers.transpose()?.unwrap_or_default(),
        volumes: volumes.transpose()?.unwrap_or_default(),
        build_cache: Vec::new(),
    };
    usage.containers.retain(|container| is_shown(&container.id));

    // An empty list would say that there are none.
    let mut shown = to_value(usage);
    for (kind, field) in KINDS {
        if !is_chosen(kind) {
            shown[field].take();
        }
    }
    Ok(response::json(&shown))
}

/// Empty for all kinds.
fn chosen_kinds(request: &Request) -> Result<Vec<&str>, Error> {
    if request.api_version < CHOICE_SINCE {
        return Ok(Vec::new());
    }

    let chosen = Vec::from_iter(request.parameters("type"));
    let known = KINDS.map(|(kind, _)| kind);
    if let Some(unknown) = chosen.iter().find(|kind| !known.contains(kind)) {
        return Err(Error::invalid(format!("unknown object type: {unknown}: use {}", known.join(", "))));
    }
    Ok(chosen)
}
