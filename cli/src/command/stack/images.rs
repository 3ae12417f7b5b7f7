//! Gives each service of a project one version of its image: one that is built, the one that it runs, or the one that its
//! name means now.

mod builds;
pub mod deployed;
pub mod lookup;
mod plan;
pub mod policy;
pub mod pulled;
mod versions;

use anyhow::Result;
use compose::Project;
use translate::Translation;

use crate::client::Client;
use crate::command::service::image::ImageOptions;
pub use builds::Building;
use deployed::Deployed;

/// Sets the image, the platforms and the login of each service in the request.
pub async fn assign(
    client: &Client,
    project: &Project,
    translation: &mut Translation,
    options: ImageOptions,
    building: Building,
) -> Result<()> {
    let Translation { request, builds, .. } = translation;
    let deployed = Deployed::read(client, &request.name).await?;

    let specs = request.spec.iter_mut().flat_map(|spec| &mut spec.services).flat_map(|it| &mut it.spec);
    let mut services = Vec::new();
    let mut users = builds::Users::new();
    for (spec, (_, node)) in specs.zip(project.root().entries("services")) {
        let name = spec.annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default();
        let task = spec.task.get_or_insert_default();
        users.entry(task.container_mut().image.clone()).or_default().push(name.clone());
        services.push(versions::Wanted { name, policy: policy::PullPolicy::of(node), task });
    }

    let built = Box::pin(builds::ensure(client, builds, &users, &deployed, building)).await?;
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
    Box::pin(versions::assign(client, options, &deployed, pulled)).await
}
