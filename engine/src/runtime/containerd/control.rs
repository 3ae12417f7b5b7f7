//! Pauses and resumes a container that runs, and changes its limits.

use containerd_client::services::v1::{PauseTaskRequest, ResumeTaskRequest, UpdateTaskRequest};
use containerd_client::types::v1::Status as TaskStatus;
use prost_types::Any;

use super::Containerd;
use crate::runtime::client::{failed, or_absent};
use crate::runtime::{Error, Resources, spec};

const RESOURCES_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/LinuxResources";

impl Containerd {
    /// Freezes all processes of the container.
    pub async fn pause(&self, id: &str) -> Result<(), Error> {
        let request = PauseTaskRequest { container_id: id.to_owned() };
        let paused =
            or_absent(self.client.tasks().pause(request).await).map_err(failed("pause the container"))?;
        paused.map(drop).ok_or_else(|| Error::NotRunning { id: id.to_owned() })
    }

    pub async fn resume(&self, id: &str) -> Result<(), Error> {
        let request = ResumeTaskRequest { container_id: id.to_owned() };
        let resumed =
            or_absent(self.client.tasks().resume(request).await).map_err(failed("resume the container"))?;
        resumed.map(drop).ok_or_else(|| Error::NotRunning { id: id.to_owned() })
    }

    pub async fn is_paused(&self, id: &str) -> Result<bool, Error> {
        let task = self.task(id).await?;
        Ok(task.is_some_and(|task| matches!(task.status(), TaskStatus::Paused | TaskStatus::Pausing)))
    }

    /// Checks the limits, and applies them if the container runs. The next run has those of [`reset`](Self::reset).
    pub async fn set_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let value = spec::changed_resources(resources, &self.cgroups.node())?.to_string().into_bytes();
        let resources = Some(Any { type_url: RESOURCES_TYPE.to_owned(), value });
        let request =
            UpdateTaskRequest { container_id: id.to_owned(), resources, ..UpdateTaskRequest::default() };
        or_absent(self.client.tasks().update(request).await)
            .map_err(failed("change the container's limits"))
            .map(drop)
    }
}
