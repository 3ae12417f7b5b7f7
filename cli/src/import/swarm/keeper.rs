//! Keeps Docker from deleting the unnamed volumes of a service's tasks.
//!
//! Docker deletes such a volume with its container, unless another container refers to it. A *keeper* is a service in Docker's
//! swarm whose only container does. Its command does not exist, so it needs nothing of its image, and nothing ever runs.

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use super::data::Endangered;
use super::snapshot::{self, KEEPER_LABEL};
use crate::import::machine::Machine;
use crate::import::{Import, is_generated, items, random_suffix, tasks, text};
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
        service: &Value,
        machine: &Machine,
        kept: &Endangered,
    ) -> Result<()> {
        let request = import.docker.post(&["services", "create"]).body(&spec(service, machine, kept));
        let created: Value = request.json().await?;
        let id = text(&created["ID"]);
        self.ids.push(id.into());

        let has_container = async || {
            let tasks = tasks::of_services(&import.docker, &[id]).await?;
            match tasks.first().map(|task| text(&task["Status"]["State"])) {
                // A task that gets no container is rejected instead.
                Some("failed") => Ok(Ok(())),
                Some("rejected") => bail!("Docker has rejected the task{}", tasks::trouble(tasks.iter())),
                _ => Ok(Err(format!("Docker has not created the container{}", tasks::trouble(tasks.iter())))),
            }
        };
        import.until(has_container).await.with_context(|| {
            format!("cannot protect the unnamed volumes of {} on {}", snapshot::name(service), machine.name)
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
pub async fn hand_back(import: &Import, service: &Value) -> Result<()> {
    let has_container = async || {
        let tasks = tasks::of_services(&import.docker, &[text(&service["ID"])]).await?;
        if tasks.iter().any(holds_by_name) {
            return Ok(Ok(()));
        }
        Ok(Err(format!("Docker has not started {}{}", snapshot::name(service), tasks::trouble(tasks.iter()))))
    };
    import.until(has_container).await?;

    for keeper in of_service(import, service).await? {
        import.docker.delete(&["services", text(&keeper["ID"])]).call().await?;
    }
    Ok(())
}

/// Names the volumes that the keepers of a service hold, since its new tasks do not mount them.
pub async fn warn_of_kept(import: &Import, service: &Value) -> Result<()> {
    for keeper in of_service(import, service).await? {
        let volumes = snapshot::mounts(&keeper["Spec"]).iter().map(|mount| text(&mount["Source"]));
        warn(format_args!(
            "the tasks of {} get new unnamed volumes; Docker's service {} keeps the old ones: {}",
            snapshot::name(service),
            snapshot::name(&keeper),
            Vec::from_iter(volumes).join(", ")
        ));
    }
    Ok(())
}

fn holds_by_name(task: &Value) -> bool {
    let mounts = items(&task["Spec"]["ContainerSpec"]["Mounts"]);
    let has_container = task["DesiredState"] != "remove" && tasks::container(task).is_some();
    has_container && mounts.iter().any(|mount| is_generated(text(&mount["Source"])))
}

async fn of_service(import: &Import, service: &Value) -> Result<Vec<Value>> {
    tasks::services_with_label(&import.docker, &format!("{KEEPER_LABEL}={}", text(&service["ID"]))).await
}

fn spec(service: &Value, machine: &Machine, kept: &Endangered) -> Value {
    let mount = |volume| {
        let target = format!("/kept/{volume}");
        json!({ "Type": "volume", "Source": volume, "Target": target, "ReadOnly": true, "VolumeOptions": { "NoCopy": true } })
    };
    let mounts = Value::from_iter(kept.volumes.iter().map(mount));

    json!({
        "Name": format!("swarmd-keeper-{}", random_suffix()),
        "Labels": { KEEPER_LABEL: service["ID"] },
        "TaskTemplate": {
            "ContainerSpec": { "Image": kept.image, "Command": ["/only-keeps-volumes"], "Mounts": mounts },
            "Placement": { "Constraints": [format!("node.id=={}", machine.docker_node)] },
            "RestartPolicy": { "Condition": "none" },
        },
    })
}
