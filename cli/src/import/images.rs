//! Gives this swarm the images that Docker runs.

use anyhow::{Result, ensure};
use docker_json::answer::image::Message;
use futures_util::stream;
use proto::local::{ResolveImageRequest, ResolveImageResponse};
use proto::wire::TaskSpec;

use super::Import;
use super::api::engine::Image;
use crate::client::Answer as _;
use crate::command::image::swarm;
use crate::image_name;
use crate::output::warning::note;

/// Looks `image` up in this swarm or in its registry, with the login of `task`.
pub async fn resolve(import: &Import, task: &TaskSpec, image: &str) -> Result<ResolveImageResponse> {
    let login = task.clone().container_mut().pull_options.take().unwrap_or_default();
    let request =
        ResolveImageRequest { image: image.into(), registry_auth: login.registry_auth, digest_only: false };
    Box::pin(import.client.node().resolve_image(request)).await.answer()
}

/// Copies the image that Docker knows as `reference`, and lets this swarm hold it under the name that `task`
/// uses. The copy has another digest, so `task` gets that one.
pub async fn copy(import: &Import, reference: &str, task: &mut TaskSpec) -> Result<()> {
    let name = task.container_mut().image.split('@').next().unwrap_or_default().to_owned();
    note(format_args!("copying image {name}"));

    let loaded = load(import, reference).await?;
    let (repository, tag) = image_name::split(&name);
    let tagging = import.client.engine().post(&["images", &loaded, "tag"]);
    tagging.query("repo", repository).query("tag", tag).call().await?;

    let held = swarm::push(&import.client, &name, swarm::Origin::default()).await?;
    task.container_mut().image = held.image;
    task.placement.get_or_insert_default().platforms = vec![held.platform];
    Ok(())
}

/// Returns the id of the image on this node.
async fn load(import: &Import, reference: &str) -> Result<String> {
    let image: Image = import.docker.get(&["images", reference, "json"]).json().await?;
    let saved = import.docker.get(&["images", &image.id, "get"]).send().await?;
    // The daemon reports an archive that breaks off.
    let parts = stream::unfold(saved, async |mut saved| Some((saved.chunk().await.ok()??.to_vec(), saved)));

    let mut loaded = String::new();
    let read_id = |message: Message| {
        ensure!(message.error.is_empty(), "{}", message.error);
        if let Some(id) = message.stream.trim().strip_prefix("Loaded image ID: ") {
            loaded.push_str(id);
        }
        Ok(())
    };
    let answer = import.client.engine().post(&["images", "load"]).archive(parts).send().await?;
    answer.for_each_line(read_id).await?;
    Ok(loaded)
}
