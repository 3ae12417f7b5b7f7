//! Gives each service of a project one version of its image: one that is built, the one that it runs, or the one that its
//! name means now.

mod builds;
pub mod deployed;
pub mod lookup;
mod plan;
pub mod policy;
mod published;
pub mod pulled;
mod versions;

use std::collections::BTreeMap;

use anyhow::Result;
use compose::Project;
use proto::decisions::Decision;
use proto::stack::DeployStackRequest;
use proto::wire::TaskSpec;
use translate::{Build, Translation};

use self::policy::{Defaults, PullPolicy, Rule};
use crate::client::Client;
use crate::command::service::image::ImageOptions;
pub use builds::Builds;
use deployed::Deployed;

/// Sets the image, the platforms and the login of each service that is not built. The result builds the others.
pub async fn choose<'a>(
    client: &'a Client,
    project: &Project,
    deployed: &'a Deployed,
    translation: &mut Translation,
    options: ImageOptions,
    forces_builds: bool,
) -> Result<Builds<'a>> {
    let Translation { request, keys, builds, decisions, .. } = translation;
    let with_node = |(name, key): (&String, &String)| {
        Some((name.clone(), (key.clone(), project.root().at(&["services", key])?)))
    };
    let keys = BTreeMap::from_iter(keys.iter().filter_map(with_node));

    let storage = request.spec.as_ref().and_then(|spec| spec.storage.as_ref());
    let takes_checkpoint =
        request.checkpoint.unwrap_or_else(|| storage.is_some_and(|it| it.takes_checkpoints));
    let rule = if options.keeps_versions() {
        Rule::KeepAll
    } else if takes_checkpoint {
        Rule::TakeNewest
    } else {
        Rule::KeepWithData
    };
    let defaults = Box::pin(Defaults::read(client, deployed, rule)).await?;

    let mut services = Vec::new();
    let mut users = builds::Users::new();
    for (name, task) in tasks(request) {
        let policy = keys.get(&name).map_or(PullPolicy::Always, |(_, node)| defaults.policy(&name, node));
        users.entry(task.container_mut().image.clone()).or_default().push(name.clone());
        services.push(versions::Wanted { name, policy, task });
    }

    let mut wanted = std::mem::take(builds);
    let may_pull = |build: &&Build| {
        let mut nodes = users[&build.image].iter().filter_map(|name| keys.get(name));
        options.resolves() && !forces_builds && nodes.all(|(_, node)| policy::pulls_before_building(node))
    };
    let candidates =
        Vec::from_iter(wanted.iter().filter(|it| users.contains_key(&it.image)).filter(may_pull));
    let published = published::among(client, options, deployed, &users, &wanted, &candidates).await?;

    for Build { image, .. } in &wanted {
        let built = Decision {
            one: &format!("{image} is built here when its files have changed, and the swarm holds it"),
            many: "their images are built here when their files have changed, and the swarm holds them",
            alternative: "--no-build uses the image that the swarm or its registry has",
        };
        let pulled = Decision {
            one: &format!("{image} is pulled, since its registry has it"),
            many: "their images are pulled, since their registries have them",
            alternative: "--build or \"pull_policy: build\" builds from your files",
        };
        for (key, _) in users.get(image).into_iter().flatten().filter_map(|name| keys.get(name)) {
            decisions.add(key, if published.contains(image) { pulled } else { built });
        }
    }
    wanted.retain(|build| !published.contains(&build.image));

    services
        .retain_mut(|service| wanted.iter().all(|build| build.image != service.task.container_mut().image));
    request.denied_images =
        Box::pin(versions::assign(client, options, deployed, &defaults, services)).await?;
    Builds::plan(client, wanted, &users, deployed, forces_builds).await
}

/// The name of each service, with its tasks' spec.
fn tasks(request: &mut DeployStackRequest) -> impl Iterator<Item = (String, &mut TaskSpec)> {
    let specs = request.spec.iter_mut().flat_map(|spec| &mut spec.services).flat_map(|it| &mut it.spec);
    specs.map(|spec| {
        let name = spec.annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default();
        (name, spec.task.get_or_insert_default())
    })
}
