//! Gives each service of a project one version of its image: one that is built, the one that it runs, or the one that its
//! name means now.

mod builds;
pub mod deployed;
pub mod lookup;
mod plan;
pub mod policy;
pub mod pulled;
mod versions;

use std::collections::BTreeMap;

use anyhow::Result;
use compose::Project;
use translate::{Translation, service_name};

use crate::client::Client;
use crate::command::service::image::ImageOptions;
pub use builds::Building;
use deployed::Deployed;

/// Sets the image, the platforms and the login of each service in the request.
pub async fn assign(
    client: &Client,
    project: &Project,
    deployed: &Deployed,
    translation: &mut Translation,
    options: ImageOptions,
    building: Building,
) -> Result<()> {
    let Translation { request, builds, .. } = translation;

    let nodes = project.root().entries("services");
    let nodes = BTreeMap::from_iter(nodes.map(|(key, node)| (service_name(&request.name, key), node)));
    let specs = request.spec.iter_mut().flat_map(|spec| &mut spec.services).flat_map(|it| &mut it.spec);
    let mut services = Vec::new();
    let mut users = builds::Users::new();
    for spec in specs {
        let name = spec.annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default();
        let policy = policy::PullPolicy::of(nodes[&name]);
        let task = spec.task.get_or_insert_default();
        users.entry(task.container_mut().image.clone()).or_default().push(name.clone());
        services.push(versions::Wanted { name, policy, task });
    }

    let built = Box::pin(builds::ensure(client, builds, &users, deployed, building)).await?;
    let mut pulled = Vec::new();
    for service in services {
        match built.get(&service.task.container_mut().image) {
            Some(held) => {
                service.task.container_mut().image.clone_from(&held.image);
                service.task.placement.get_or_insert_default().platforms = vec![held.platform.clone()];
            }
            None => pulled.push(service),
        }
    }
    Box::pin(versions::assign(client, options, deployed, pulled)).await
}
