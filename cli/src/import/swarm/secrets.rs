//! Reads the values of Docker's secrets, which its API shows to nobody but tasks.
//!
//! A helper in Docker's swarm mounts the secrets on the manager. If that manager is drained, a helper in this swarm
//! reads them from the memory file system of a Docker task that has them.
//!
//! Invariant: a value passes only through memory.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};

use super::machines::Machines;
use super::snapshot::Snapshot;
use crate::import::Import;
use crate::import::api::container_spec::{FileTarget, SecretReference};
use crate::import::api::data::DataObject;
use crate::import::api::mount::Mount;
use crate::import::api::node::Node;
use crate::import::api::task::Task;
use crate::import::helper::Helper;

/// The values by the ids of the secrets.
pub type Values = BTreeMap<String, Vec<u8>>;

/// Leaves out the secrets that are not [readable](is_readable).
pub async fn read(
    import: &Import,
    docker: &Snapshot,
    machines: &Machines,
    secrets: &[&DataObject],
) -> Result<Values> {
    if secrets.is_empty() {
        return Ok(Values::new());
    }

    match active_manager(docker) {
        Some(manager) => read_on_manager(import, manager, secrets).await,
        None => read_beside_tasks(import, docker, machines, secrets).await,
    }
}

/// If Docker's manager runs no tasks, a value can only come from the memory file system of a task that has
/// it.
pub fn is_readable(docker: &Snapshot, machines: &Machines, secret: &DataObject) -> bool {
    active_manager(docker).is_some() || users(docker, secret).any(|task| machines.contains_key(&task.node_id))
}

async fn read_on_manager(import: &Import, manager: &Node, secrets: &[&DataObject]) -> Result<Values> {
    let references = secrets.iter().copied().map(reference).collect();
    let helper = Helper::in_docker(import, &manager.id, references).await?;

    let mut values = Values::new();
    for secret in secrets {
        values.insert(secret.id.clone(), read_file(&helper, "/run/secrets", secret).await?);
    }
    Ok(values)
}

async fn read_beside_tasks(
    import: &Import,
    docker: &Snapshot,
    machines: &Machines,
    secrets: &[&DataObject],
) -> Result<Values> {
    let mut values = Values::new();
    for machine in machines.values() {
        let mut here = Vec::new();
        for secret in secrets.iter().filter(|secret| !values.contains_key(&secret.id)) {
            if let Some(task) = users(docker, secret).find(|task| task.node_id == machine.docker_node) {
                here.push((secret, task));
            }
        }
        if here.is_empty() {
            continue;
        }

        let containers = Mount::bind(&machine.docker_containers(), "/containers").read_only();
        let helper = Helper::on(import, machine, vec![containers]).await?;
        for (secret, task) in here {
            let folder = format!("/containers/{}/mounts/secrets", task.status.container.id);
            values.insert(secret.id.clone(), read_file(&helper, &folder, secret).await?);
        }
    }
    Ok(values)
}

/// Names the file by the secret's id, as Docker does in the folder of a container.
fn reference(secret: &DataObject) -> SecretReference {
    let file = FileTarget {
        name: Some(secret.id.clone()),
        uid: Some("0".into()),
        gid: Some("0".into()),
        mode: Some(0o400),
        ..FileTarget::default()
    };
    SecretReference {
        id: secret.id.clone(),
        name: secret.spec.name.clone(),
        file: Some(file),
        ..SecretReference::default()
    }
}

fn active_manager(docker: &Snapshot) -> Option<&Node> {
    docker.node(&docker.info.swarm.node_id).filter(|node| node.is_active())
}

fn users<'a>(docker: &'a Snapshot, secret: &'a DataObject) -> impl Iterator<Item = &'a Task> {
    let running = docker.tasks.iter().filter(|task| task.is_running());
    running.filter(|task| task.spec.container.secrets.iter().any(|used| used.id == secret.id))
}

async fn read_file(helper: &Helper, folder: &str, secret: &DataObject) -> Result<Vec<u8>> {
    let read = helper.run(r#"cat "$1/$2""#, &[folder, &secret.id]).await;
    read.with_context(|| format!("cannot read secret {}", secret.spec.name))
}
