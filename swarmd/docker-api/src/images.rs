//! The endpoints for images.

pub mod archive;
pub mod build;
mod build_extensions;
pub mod changes;
pub mod commit;
mod describe;
mod import;
mod progress;
mod pull;
pub mod push;
mod selection;

use docker_json::answer::common;
use docker_json::answer::image::Summary;
use engine::Engine;
use engine::image::{ImageDetails, Platform, Pruned, Removal, RemoveError};
use http::StatusCode;
use serde_json::Value;
use swarm_client::Filters;

pub use describe::manifest_descriptor;

use crate::error::Error;
use crate::older_versions;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;
use describe::SharedLayers;
use selection::Selection;

/// Clients before this version show an image without a name only if it has placeholders.
const LISTS_NAMELESS: Version = Version(1, 43);

/// Pulls an image, or imports a file system as one.
pub async fn create(engine: &Engine, request: Request) -> Answer {
    match request.parameter("fromSrc") {
        "" => pull::pull(engine, request).await,
        _ => import::import(engine, request).await,
    }
}

pub async fn inspect(engine: &Engine, name: &str, request: &Request) -> Answer {
    check_platform(request)?;
    let shown = describe::inspected(&engine.images.inspect(name).await?);
    Ok(response::json(&older_versions::image(shown, request.api_version)))
}

pub async fn history(engine: &Engine, name: &str, request: &Request) -> Answer {
    check_platform(request)?;
    Ok(response::list(describe::history(&engine.images.inspect(name).await?)))
}

pub async fn tag(engine: &Engine, name: &str, request: &Request) -> Answer {
    engine.images.tag(name, &with_tag(request.parameter("repo"), request)).await?;
    Ok(response::empty(StatusCode::CREATED))
}

/// The images in `GET /system/df`.
pub async fn disk_usage(engine: &Engine) -> Result<Vec<Summary>, Error> {
    let (images, containers) = (engine.images.list().await?, engine.images.count_users().await?);
    let shared = SharedLayers::of(&images);
    let listed = |image: &ImageDetails| Summary {
        containers: containers.get(&image.id).map_or(0, |count| *count as i64),
        ..describe::listed(image, Some(&shared))
    };
    Ok(images.iter().map(listed).collect())
}

/// `LayersSize` in `GET /system/df`: the bytes of all images, with each layer counted once.
pub async fn layers_size(engine: &Engine) -> Result<u64, Error> {
    Ok(SharedLayers::of(&engine.images.list().await?).total_bytes())
}

pub async fn list(engine: &Engine, request: Request) -> Answer {
    let selection = Selection::read(engine, &request).await?;
    let images = engine.images.list().await?;
    let shared = request.flag("shared-size").then(|| SharedLayers::of(&images));
    let selected = images.iter().filter_map(|image| selection.apply(image));
    Ok(response::list(selected.map(|mut image| {
        if image.digests.is_empty() && request.api_version < LISTS_NAMELESS {
            (image.tags, image.digests) =
                (vec!["<none>:<none>".to_owned()], vec!["<none>@<none>".to_owned()]);
        }
        describe::listed(&image, shared.as_ref())
    })))
}

pub async fn remove(engine: &Engine, name: &str, request: Request) -> Answer {
    if !request.parameter("platforms").is_empty() {
        return Err(Error::unsupported("removing single platforms of an image"));
    }
    match engine.images.remove(name, request.flag("force")).await {
        Ok(removals) => Ok(response::list(removals.iter().map(removed))),
        Err(RemoveError::Runtime(error)) => Err(error.into()),
        Err(conflict) => Err(Error::new(StatusCode::CONFLICT, conflict.to_string())),
    }
}

pub async fn prune(engine: &Engine, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &["dangling", "label", "label!", "until"])?;
    let (only_dangling, until) = (filters.switch("dangling")?.unwrap_or(true), filters.until()?);
    let chosen = |image: &ImageDetails| {
        (image.tags.is_empty() || !only_dangling)
            && until.is_none_or(|until| image.description.created.is_some_and(|created| created < until))
            && filters.has_prune_labels(&image.description.labels)
    };
    let Pruned { removals, reclaimed_bytes, unanswered } = engine.images.prune(chosen).await?;
    let removals = Vec::from_iter(removals.iter().map(removed));
    let mut answer = common::Pruned {
        images: Some(removals),
        space_reclaimed: Some(reclaimed_bytes),
        ..Default::default()
    };
    if let Some(reason) = unanswered {
        tracing::warn!(%reason, "a prune keeps all images");
        answer.warnings.push(format!("all images stay: {reason}"));
    }
    Ok(response::json(&answer))
}

fn removed(removal: &Removal) -> common::Removal {
    match removal {
        Removal::Untagged(name) => common::Removal { untagged: name.clone(), deleted: String::new() },
        Removal::Deleted(id) => common::Removal { untagged: String::new(), deleted: id.clone() },
    }
}

/// The parameter `tag`, which may be a digest, replaces the tag or digest in `name`.
fn with_tag(name: &str, request: &Request) -> String {
    let repository = engine::image::repository_of(name);
    match request.parameter("tag") {
        "" => name.to_owned(),
        digest if digest.contains(':') => format!("{repository}@{digest}"),
        tag => format!("{repository}:{tag}"),
    }
}

/// Refuses a request for another platform than the machine's.
fn check_platform(request: &Request) -> Result<(), Error> {
    match requested_platform(request)?.filter(|platform| *platform != Platform::own()) {
        Some(other) => {
            Err(Error::unsupported(&format!("platform {other}, which is not this machine's platform,")))
        }
        None => Ok(()),
    }
}

/// Clients write `linux/amd64`, or the same as a JSON object.
pub fn requested_platform(request: &Request) -> Result<Option<Platform>, Error> {
    let given = match Vec::from_iter(request.parameters("platform"))[..] {
        [] => return Ok(None),
        [given] => given,
        _ => return Err(Error::invalid("multiple platform parameters not supported")),
    };
    let text = match serde_json::from_str::<Value>(given) {
        Ok(json @ Value::Object(_)) => {
            ["os", "architecture", "variant"].map(|key| json[key].as_str().unwrap_or_default()).join("/")
        }
        _ => given.to_owned(),
    };

    let unknown = || {
        let own = Platform::own();
        Error::invalid(format!(
            "{given:?}: unknown operating system or architecture: use a platform such as {own}"
        ))
    };
    Platform::parse(&text).map(Some).ok_or_else(unknown)
}
