//! Finds the base images of a build on this machine, and pulls those that the engine provides to the tool.
//!
//! An image that is overlooked here is left to the tool, which asks its registry.

use std::collections::BTreeMap;

use dockerfile::Dockerfile;
use proto::model::Registry;
use proto::with_causes;
use tokio::sync::watch;

use super::dockerfile::context_name;
use super::job::{Context, Job};
use super::options::NamedContext;
use crate::Error;
use crate::image::lookup;
use crate::image::store::CatalogEntry;

/// The images that the engine pulls for the tool.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pulls {
    All,
    /// Only those that the swarm holds. The tool has its own cache for the others.
    OfSwarm,
}

/// Returns the images that this machine can provide, by their names in the Dockerfile.
pub async fn provide(job: &Job<'_>, pulls: Pulls) -> Result<BTreeMap<String, CatalogEntry>, Error> {
    let catalog = job.images.store.catalog().await?;
    let mut usable = Vec::new();
    for (name, reference) in references(job, pulls) {
        // A digest has no newer version.
        let may_be_local = !job.options.pull || reference.contains('@');
        let is_local = may_be_local && lookup::find(&catalog, &reference).is_ok();
        if is_local || pull(job, &reference, pulls).await? {
            usable.push((name, reference));
        }
    }

    let catalog = job.images.store.catalog().await?;
    let mut images = BTreeMap::new();
    for (name, reference) in usable {
        if let Ok(found) = lookup::find(&catalog, &reference) {
            images.insert(name, found.image.clone());
        }
    }
    Ok(images)
}

/// Returns the image for which each name stands.
fn references(job: &Job<'_>, pulls: Pulls) -> BTreeMap<String, String> {
    let mut references = BTreeMap::new();

    if let Context::Folder { dockerfile, .. } = &job.context {
        let dockerfile = Dockerfile::parse(dockerfile, &job.options.args);
        for name in dockerfile.images() {
            let Some(short) = context_name(name) else { continue };
            let is_replaced = job.options.contexts.keys().any(|it| context_name(it).as_ref() == Some(&short));
            // BuildKit would put the image in the place of the whole stage.
            let hides_stage = pulls == Pulls::OfSwarm && dockerfile.has_stage(&short);
            if !is_replaced && !hides_stage {
                references.insert(name.to_owned(), name.to_owned());
            }
        }
    }

    for (name, context) in &job.options.contexts {
        if let NamedContext::Image(reference) = context {
            references.insert(name.clone(), reference.clone());
        }
    }
    references
}

/// Returns false if the image is left to the tool. It may belong to a stage that the build does not need.
async fn pull(job: &Job<'_>, reference: &str, pulls: Pulls) -> Result<bool, Error> {
    let is_of_swarm = job.images.services.find_image(reference).await.is_some();
    if !is_of_swarm && pulls == Pulls::OfSwarm {
        return Ok(false);
    }

    job.say(format!("Pulling {reference}")).await;
    let mut logins = job.options.logins.iter();
    let login = logins.find(|(address, _)| Registry::at(address) == Registry::of_image(reference));
    match job.images.pull(reference, login.map(|(_, login)| login), &watch::Sender::default()).await {
        Ok(_) => Ok(true),
        Err(error) if is_of_swarm => Err(error),
        Err(error) => {
            job.say(with_causes(&error)).await;
            Ok(false)
        }
    }
}
