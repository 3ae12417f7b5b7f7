//! Gives each service of a project one version of its image: one that is built, or the one that its name means now.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::{StreamExt as _, stream};
use proto::wire::{Platform, TaskSpec};
use translate::Build;

use crate::client::Client;
use crate::command::image::swarm::{self, Held};
use crate::command::service::image::ImageOptions;
use crate::image_name;
use crate::output::warning::note;

/// The number of images whose digests are looked up at a time.
const CONCURRENT_LOOKUPS: usize = 8;

#[derive(Clone, Copy)]
pub enum Building {
    /// Nothing is built. An image that would be built gets the digest of its input.
    DryRun,
    /// `is_forced`: also if the swarm holds an image from the same input.
    Real { is_forced: bool, is_quiet: bool },
}

/// Returns the versions by the names of the images.
pub async fn build(
    client: &Client,
    builds: &BTreeMap<String, Build>,
    building: Building,
) -> Result<BTreeMap<String, Held>> {
    let mut versions = BTreeMap::new();
    for (name, build) in builds {
        let input = crate::build::input_digest(build)?;
        let held = match (swarm::find(client, name).await?, building) {
            (Some((held, known)), Building::DryRun | Building::Real { is_forced: false, .. })
                if known == input =>
            {
                held
            }
            (earlier, Building::DryRun) => {
                try_println!("build image {name}")?;
                let platform = earlier.map_or_else(Platform::default, |(held, _)| held.platform);
                Held { image: image_name::with_digest(name, &input), platform }
            }
            (_, Building::Real { is_quiet, .. }) => {
                (!is_quiet).then(|| note(format_args!("building {name}")));
                Box::pin(crate::build::run(build, client.engine(), name, is_quiet)).await?;
                swarm::push(client, name, &input).await?
            }
        };
        versions.insert(name.clone(), held);
    }
    Ok(versions)
}

/// Looks up each image once, unless it is `built`. Each task comes with whether its registry may be asked.
pub async fn resolve(
    client: &Client,
    options: ImageOptions,
    built: &BTreeMap<String, Held>,
    tasks: Vec<(&mut TaskSpec, bool)>,
) -> Result<()> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for (task, may_ask) in tasks {
        if let Some(Held { image, platform }) = built.get(&task.container_mut().image) {
            task.container_mut().image.clone_from(image);
            task.placement.get_or_insert_default().platforms = vec![platform.clone()];
        } else {
            users.entry((task.container_mut().image.clone(), may_ask)).or_default().push(task);
        }
    }
    let lookups = users.into_iter().map(|((_, may_ask), tasks)| resolve_one(client, options, may_ask, tasks));
    stream::iter(lookups).buffered(CONCURRENT_LOOKUPS).collect::<Vec<_>>().await.into_iter().collect()
}

async fn resolve_one(
    client: &Client,
    options: ImageOptions,
    may_ask: bool,
    mut tasks: Vec<&mut TaskSpec>,
) -> Result<()> {
    let container = tasks[0].container_mut();
    options.set_login(container)?;
    let login = container.pull_options.clone();
    let resolved = if may_ask { Some(options.resolve(client, container, "").await) } else { None };
    for task in tasks {
        task.container_mut().pull_options.clone_from(&login);
        let chosen = std::mem::take(&mut task.placement.get_or_insert_default().platforms);
        resolved.iter().for_each(|resolved| resolved.apply(task));
        if !chosen.is_empty() {
            task.placement.get_or_insert_default().platforms = chosen;
        }
    }
    resolved.into_iter().for_each(|resolved| resolved.show_warning());
    Ok(())
}
