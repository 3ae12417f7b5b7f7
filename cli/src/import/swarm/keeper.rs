//! Keeps Docker from deleting the unnamed volumes of a service's tasks.
//!
//! Docker deletes such a volume with its container, unless another container refers to it. A *keeper* is a
//! service in Docker's swarm whose only container does. Its command does not exist, so it needs nothing of
//! its image, and nothing ever runs.

use anyhow::{Context as _, Result, bail};

use super::data::Endangered;
use super::snapshot::KEEPER_LABEL;
use crate::import::api::container_spec::ContainerSpec;
use crate::import::api::mount::Mount;
use crate::import::api::service::{Service, ServiceSpec};
use crate::import::api::task::Task;
use crate::import::machine::Machine;
use crate::import::{Import, Progress, is_generated, random_suffix, tasks};
use crate::output::warning::warn;

/// The keepers that one step has created.
#[derive(Default)]
pub struct Keepers {
    ids: Vec<String>,
}

impl Keepers {
    /// Returns when the keeper's container exists.
    pub async fn add(
        &mut self,
        import: &Import,
        service: &Service,
        machine: &Machine,
        kept: &Endangered,
    ) -> Result<()> {
        let id = tasks::create_service(&import.docker, &spec(service, machine, kept)).await?;
        self.ids.push(id.clone());

        let has_container = async || {
            let tasks = tasks::of_services(&import.docker, &[&id]).await?;
            match tasks.first().map(|task| task.status.state.as_str()) {
                // A task that gets no container is rejected instead.
                Some("failed") => Ok(Progress::Done(())),
                Some("rejected") => bail!("Docker has rejected the task{}", tasks::trouble(tasks.iter())),
                _ => Ok(Progress::Waiting(format!(
                    "Docker has not created the container{}",
                    tasks::trouble(tasks.iter())
                ))),
            }
        };
        import.until(has_container).await.with_context(|| {
            format!("cannot protect the unnamed volumes of {} on {}", service.name(), machine.name)
        })
    }

    /// Removes them, which is safe only while the services have not been stopped.
    pub async fn remove(&self, import: &Import) -> Result<()> {
        for id in &self.ids {
            import.docker.delete(&["services", id]).call().await?;
        }
        Ok(())
    }
}

/// Removes the keepers of a service that was started again and mounts their volumes by name.
pub async fn hand_back(import: &Import, service: &Service) -> Result<()> {
    let has_container = async || {
        let tasks = tasks::of_services(&import.docker, &[&service.id]).await?;
        if tasks.iter().any(holds_by_name) {
            return Ok(Progress::Done(()));
        }
        Ok(Progress::Waiting(format!(
            "Docker has not started {}{}",
            service.name(),
            tasks::trouble(tasks.iter())
        )))
    };
    import.until(has_container).await?;

    for keeper in of_service(import, service).await? {
        import.docker.delete(&["services", &keeper.id]).call().await?;
    }
    Ok(())
}

/// Names the volumes that the keepers of a service hold, since its new tasks do not mount them.
pub async fn warn_of_kept(import: &Import, service: &Service) -> Result<()> {
    for keeper in of_service(import, service).await? {
        let volumes = keeper.spec.mounts().iter().map(|mount| mount.source.as_str());
        warn(format_args!(
            "the tasks of {} get new unnamed volumes; Docker's service {} keeps the old ones: {}",
            service.name(),
            keeper.name(),
            Vec::from_iter(volumes).join(", ")
        ));
    }
    Ok(())
}

fn holds_by_name(task: &Task) -> bool {
    let mounts = &task.spec.container.mounts;
    let has_container = task.desired_state != "remove" && task.container_id().is_some();
    has_container && mounts.iter().any(|mount| is_generated(&mount.source))
}

async fn of_service(import: &Import, service: &Service) -> Result<Vec<Service>> {
    tasks::services_with_label(&import.docker, &format!("{KEEPER_LABEL}={}", service.id)).await
}

fn spec(service: &Service, machine: &Machine, kept: &Endangered) -> ServiceSpec {
    let mount = |volume: &String| Mount::volume(volume, &format!("/kept/{volume}")).read_only().no_copy();
    let container = ContainerSpec {
        image: kept.image.clone(),
        command: vec!["/only-keeps-volumes".into()],
        mounts: kept.volumes.iter().map(mount).collect(),
        ..ContainerSpec::default()
    };

    let name = format!("swarmd-keeper-{}", random_suffix());
    let mut spec = ServiceSpec::one_shot(name, container, &machine.docker_node);
    spec.labels.insert(KEEPER_LABEL.into(), service.id.clone());
    spec
}
