//! Stores in Docker what `--undo` needs. The labels of a container cannot change, so two empty volumes carry
//! it.
//!
//! Invariant: the record exists while the import has a container stopped, and it counts as copied only while
//! this swarm's volumes are complete and at least as new as Docker's.

use anyhow::{Context as _, Result};
use docker_json::answer::volume::Volume;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::container::Saved;
use crate::client::engine_api;
use crate::import::copy_back::Copied;
use crate::import::{Import, exists, find};
use crate::output::warning::warn;

const LABEL: &str = "swarmd.imported";

#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    pub project: String,
    /// In the order of their depths.
    pub containers: Vec<Saved>,
    pub volumes: Vec<Copied>,
}

impl Record {
    pub async fn find(import: &Import, project: &str) -> Result<Option<Self>> {
        let name = volume_name(project);
        let Some(volume) = find::<Volume>(&import.docker, &["volumes", &name]).await? else {
            return Ok(None);
        };

        let label = volume.labels.unwrap_or_default().remove(LABEL).unwrap_or_default();
        let record = serde_json::from_str(&label);
        record.with_context(|| format!("Docker's volume {name} is not the record of an import"))
    }

    pub async fn store(&self, import: &Import) -> Result<()> {
        // Somebody may have removed only one of an earlier import's volumes.
        self.unmark_copied(import).await?;
        create(import, &volume_name(&self.project), &serde_json::to_string(self)?).await
    }

    pub async fn remove(&self, import: &Import) -> Result<()> {
        remove(import, &volume_name(&self.project)).await
    }

    pub async fn is_copied(&self, import: &Import) -> Result<bool> {
        exists(&import.docker, &["volumes", &self.mark()]).await
    }

    pub async fn mark_copied(&self, import: &Import) -> Result<()> {
        create(import, &self.mark(), "copied").await
    }

    pub async fn unmark_copied(&self, import: &Import) -> Result<()> {
        remove(import, &self.mark()).await
    }

    /// The copies are in the way of the next import, and a deploy would start with their old data.
    pub fn warn_of_copies(&self) {
        if self.volumes.is_empty() {
            return;
        }

        let names = Vec::from_iter(self.volumes.iter().map(|volume| volume.name.as_str())).join(" ");
        warn(format_args!(
            "this swarm keeps its copies, with what the stack has written; before another import, \
             \"swarmctl volume rm {names}\" deletes them"
        ));
    }

    fn mark(&self) -> String {
        format!("{}.copied", volume_name(&self.project))
    }
}

/// The name of a project has no dots.
fn volume_name(project: &str) -> String {
    format!("swarmd-import.{project}")
}

async fn create(import: &Import, name: &str, label: &str) -> Result<()> {
    let request =
        import.docker.post(&["volumes", "create"]).body(&json!({ "Name": name, "Labels": { LABEL: label } }));
    request.call().await.with_context(|| format!("cannot create Docker's volume {name}"))
}

async fn remove(import: &Import, name: &str) -> Result<()> {
    match import.docker.delete(&["volumes", name]).call().await {
        Err(error) if engine_api::is_not_found(&error) => Ok(()),
        removed => removed.with_context(|| format!("cannot remove Docker's volume {name}")),
    }
}
