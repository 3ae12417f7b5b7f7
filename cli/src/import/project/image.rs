//! Gives each service the version of its image that Docker has. After a year, the tag may mean a version that
//! cannot read the data.

use anyhow::{Context as _, Result};
use proto::wire::TaskSpec;

use crate::command::image::pull;
use crate::image_name;
use crate::import::api::engine::Image;
use crate::import::{Import, find, images};
use crate::output::warning::{note, warn};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageSource {
    /// Its registry, or this swarm. The task has the digest.
    Registry,
    /// Only Docker has the image with this id.
    Docker(String),
}

/// `running` is the id of the image that the service's container has. Without a container, the name decides:
/// first in Docker, as `docker compose up` would, and then in the registry.
pub async fn choose(import: &Import, task: &mut TaskSpec, running: Option<&str>) -> Result<ImageSource> {
    import.images.set_login(task.container_mut())?;
    let name = task.container_mut().image.clone();

    let reference = running.unwrap_or(&name);
    let Some(image) = find::<Image>(&import.docker, &["images", reference, "json"]).await? else {
        let pinned = pin(import, task, &name).await;
        pinned.with_context(|| {
            format!("neither Docker nor a registry has {name} (build it, or use --with-registry-auth)")
        })?;
        return Ok(ImageSource::Registry);
    };

    for candidate in with_digests(&name, &image) {
        if pin(import, task, &candidate).await.is_ok() {
            return Ok(ImageSource::Registry);
        }
    }
    Ok(ImageSource::Docker(image.id))
}

/// Gets the images to this node while Docker's containers still run. Each task comes with its source.
pub async fn fetch_all(import: &Import, tasks: Vec<(&mut TaskSpec, &ImageSource)>) -> Result<()> {
    let mut fetched: Vec<(String, &ImageSource, TaskSpec)> = Vec::new();
    for (task, source) in tasks {
        let name = task.container_mut().image.clone();
        let earlier = fetched.iter_mut().find(|(known, from, _)| *known == name && *from == source);

        match (earlier, source) {
            (Some(_), ImageSource::Registry) => continue,
            (Some((_, _, first)), ImageSource::Docker(_)) => {
                task.container_mut().image.clone_from(&first.container_mut().image);
                let platforms = &first.placement.get_or_insert_default().platforms;
                task.placement.get_or_insert_default().platforms.clone_from(platforms);
                continue;
            }
            (None, ImageSource::Registry) => pull_ahead(import, &name).await,
            (None, ImageSource::Docker(id)) => {
                images::copy(import, id, task).await.with_context(|| format!("cannot copy image {name}"))?;
            }
        }
        fetched.push((name, source, task.clone()));
    }
    Ok(())
}

/// The task pulls the image itself if this fails.
async fn pull_ahead(import: &Import, image: &str) {
    if import.client.engine().get(&["images", image, "json"]).call().await.is_ok() {
        return;
    }

    let name = image_name::without_digest(image);
    note(format_args!("pulling image {name}"));
    if let Err(error) = Box::pin(pull::pull(import.client.engine(), image, None, None)).await {
        warn(format_args!("cannot pull {name} ahead of the move: {error:#}"));
    }
}

async fn pin(import: &Import, task: &mut TaskSpec, image: &str) -> Result<()> {
    let resolved = images::resolve(import, task, image).await?;

    let is_pinned = image.contains('@');
    task.container_mut().image =
        if is_pinned { image.into() } else { image_name::with_digest(image, &resolved.digest) };

    // The project may have chosen a platform.
    let platforms = &mut task.placement.get_or_insert_default().platforms;
    if platforms.is_empty() {
        *platforms = resolved.platforms;
    }
    Ok(())
}

/// `name` with each digest under which Docker has pulled or pushed `image`.
fn with_digests(name: &str, image: &Image) -> Vec<String> {
    let tag = name.split('@').next().unwrap_or_default();
    let digests = image.repo_digests.iter().filter_map(|known| known.split_once('@'));
    digests.map(|(_, digest)| image_name::with_digest(tag, digest)).collect()
}
