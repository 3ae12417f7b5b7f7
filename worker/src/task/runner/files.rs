//! Makes sure that a task finds its data: pulls the images that carry its project's files, and refuses a host path that has
//! disappeared.

use engine::image::PullProgress;
use engine::runtime::{Archive, ContainerConfig};
use proto::model::{FILES_IMAGE_LABEL, Task};
use tokio::sync::watch;

use super::RunnerContext;
use crate::task::step::Failure;

pub(super) async fn provide(
    context: &RunnerContext,
    task: &Task,
    config: &mut ContainerConfig,
) -> Result<(), Failure> {
    if let Some(disk) = &context.disk
        && let Some((path, name)) = disk.lost_path(task).await
    {
        return Err(Failure::rejected(format!(
            "{path} has disappeared from this node: restore it, or run \"swarmctl volume release {name}\" to start with \
             an empty folder"
        )));
    }

    for mount in &task.spec.container.mounts {
        let Some(reference) = mount.volume_label(FILES_IMAGE_LABEL) else { continue };
        let (progress, _receiver) = watch::channel(PullProgress::default());
        context.containers.pull_from_swarm(reference, &progress).await?;

        let image = reference.rsplit('@').next().unwrap_or_default().to_owned();
        config.archives.insert(mount.target.clone().into(), Archive::Layer { image });
    }
    Ok(())
}
