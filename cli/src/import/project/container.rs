//! Lists, stops and starts the containers of a Compose project.

use anyhow::{Context as _, Result};
use docker_json::answer::container::MountPoint;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::import::api::engine::{Inspected, Summary};
use crate::import::{Import, Progress, find};
use crate::output::warning::{note, warn};

pub const PROJECT_LABEL: &str = "com.docker.compose.project";

/// One of Docker's containers, with the meaning of Compose's labels.
pub struct Container(pub Inspected);

/// A container's state before the import, from which `--undo` starts it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub id: String,
    pub name: String,
    pub was_running: bool,
    pub restart_policy: Value,
    /// The length of its longest chain of dependencies.
    pub depth: usize,
}

impl Container {
    /// Returns the containers of `project`, and all others that run.
    pub async fn list(import: &Import, project: &str) -> Result<Vec<Self>> {
        let listed: Vec<Summary> =
            import.docker.get(&["containers", "json"]).query("all", true).json().await?;
        let matters = |summary: &&Summary| {
            let is_member = summary.labels.get(PROJECT_LABEL).is_some_and(|owner| owner == project);
            is_member || summary.state != "exited"
        };

        let mut containers = Vec::new();
        for summary in listed.iter().filter(matters) {
            if let Some(inspected) = inspect(import, &summary.id).await? {
                containers.push(Self(inspected));
            }
        }
        containers.sort_by(|a, b| a.name().cmp(b.name()));
        Ok(containers)
    }

    pub fn name(&self) -> &str {
        self.0.name.trim_start_matches('/')
    }

    pub fn is_running(&self) -> bool {
        self.0.state.running
    }

    /// The key of its service in `project`. A container of `docker compose run` belongs to no service.
    pub fn service_in(&self, project: &str) -> Option<&str> {
        let is_member =
            self.label(PROJECT_LABEL) == project && self.label("com.docker.compose.oneoff") != "True";
        is_member.then(|| self.label("com.docker.compose.service"))
    }

    /// Counts the containers of a service from 1, with gaps where some were removed.
    pub fn number(&self) -> u64 {
        self.label("com.docker.compose.container-number").parse().unwrap_or(1)
    }

    pub fn mounts(&self) -> &[MountPoint] {
        &self.0.mounts
    }

    pub fn image_id(&self) -> &str {
        &self.0.image_id
    }

    pub fn env(&self) -> &[String] {
        &self.0.config.env
    }

    pub fn writes_to_volume(&self, name: &str) -> bool {
        self.is_running() && self.mounts().iter().any(|mount| mount.name == name && mount.is_writable)
    }

    pub fn save(&self, depth: usize) -> Saved {
        Saved {
            id: self.0.id.clone(),
            name: self.name().into(),
            was_running: self.is_running(),
            restart_policy: self.0.host_config.restart_policy.clone(),
            depth,
        }
    }

    pub fn label(&self, key: &str) -> &str {
        self.0.config.labels.get(key).map_or("", String::as_str)
    }
}

/// Stops dependents before their dependencies, each container with its own signal and grace period.
/// `containers` are in the order of their depths.
pub async fn stop_all(import: &Import, containers: &[Saved]) -> Result<()> {
    let stop = async |container: &Saved| {
        if container.was_running {
            note(format_args!("stopping {} in Docker", container.name));
        }
        let stopping = async {
            // With the policy `always`, dockerd would start it at the next boot.
            set_restart_policy(import, container, &json!({ "Name": "no" })).await?;
            import.docker.post(&["containers", &container.id, "stop"]).call().await
        };
        stopping.await.with_context(|| format!("cannot stop {}", container.name))
    };

    for peers in containers.chunk_by(|a, b| a.depth == b.depth).rev() {
        join_all(peers.iter().map(stop)).await.into_iter().collect::<Result<()>>()?;
    }
    Ok(())
}

/// Restores the restart policies, and starts the containers that ran. One that fails does not keep the others
/// down.
pub async fn start_all(import: &Import, containers: &[Saved]) -> Result<()> {
    let mut outcome = Ok(());
    let mut dependencies: &[Saved] = &[];
    for peers in containers.chunk_by(|a, b| a.depth == b.depth) {
        for dependency in dependencies {
            if let Err(error) = until_checked(import, dependency).await {
                warn(format_args!("{error:#}"));
            }
        }

        for container in peers {
            let started = start(import, container).await;
            outcome = outcome.and(started.with_context(|| format!("cannot start {}", container.name)));
        }
        dependencies = peers;
    }
    outcome
}

async fn start(import: &Import, container: &Saved) -> Result<()> {
    if inspect(import, &container.id).await?.is_none() {
        warn(format_args!(
            "container {} was removed: \"docker compose up -d\" creates it again",
            container.name
        ));
        return Ok(());
    }

    set_restart_policy(import, container, &container.restart_policy).await?;
    if container.was_running {
        import.docker.post(&["containers", &container.id, "start"]).call().await?;
    }
    Ok(())
}

/// Waits for the first verdict of its health check, if it has one.
async fn until_checked(import: &Import, container: &Saved) -> Result<()> {
    let is_checked = async || {
        let found = inspect(import, &container.id).await?.unwrap_or_default();
        if found.state.running && found.state.health.status == "starting" {
            return Ok(Progress::Waiting(format!("{} is not healthy", container.name)));
        }
        Ok(Progress::Done(()))
    };
    import.until(is_checked).await
}

async fn inspect(import: &Import, id: &str) -> Result<Option<Inspected>> {
    find(&import.docker, &["containers", id, "json"]).await
}

async fn set_restart_policy(import: &Import, container: &Saved, policy: &Value) -> Result<()> {
    let request = import.docker.post(&["containers", &container.id, "update"]);
    request.body(&json!({ "RestartPolicy": policy })).call().await
}
