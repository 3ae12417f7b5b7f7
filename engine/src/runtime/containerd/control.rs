//! Pauses and resumes a container that runs, and changes its limits.

use std::time::Duration;

use containerd_api::process::Status as TaskStatus;
use containerd_api::tasks::{PauseTaskRequest, ResumeTaskRequest, UpdateTaskRequest};
use prost_types::Any;
use tonic::{Response, Status};

use super::{Containerd, ProcessId};
use crate::containerd::{failed, or_absent};
use crate::runtime::{Error, Resources, spec};

const RESOURCES_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/LinuxResources";
/// The time that the shim gets to report an exit which the OCI runtime has already seen.
const EXIT_DELAY: Duration = Duration::from_secs(1);

impl Containerd {
    /// Freezes all processes of the container.
    pub async fn pause(&self, id: &str) -> Result<(), Error> {
        let request = PauseTaskRequest { container_id: id.to_owned() };
        let answer = self.client.tasks().pause(request).await;
        self.outcome(id, "pause the container", answer).await
    }

    pub async fn resume(&self, id: &str) -> Result<(), Error> {
        let request = ResumeTaskRequest { container_id: id.to_owned() };
        let answer = self.client.tasks().resume(request).await;
        self.outcome(id, "resume the container", answer).await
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
        let answer = self.client.tasks().update(request).await;
        match self.outcome(id, "change the container's limits", answer).await {
            Err(Error::NotRunning { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    /// A container that has just ended is [`Error::NotRunning`]. Shims and OCI runtimes have no error code for it, and each has
    /// its own words.
    async fn outcome(
        &self,
        id: &str,
        action: &'static str,
        answer: Result<Response<()>, Status>,
    ) -> Result<(), Error> {
        let not_running = || Error::NotRunning { id: id.to_owned() };
        match or_absent(answer) {
            Ok(done) => done.map(drop).ok_or_else(not_running),
            Err(status) => {
                let exit = self.exit_code(ProcessId { container: id, exec: "" });
                let has_ended = tokio::time::timeout(EXIT_DELAY, exit).await.is_ok();
                Err(if has_ended { not_running() } else { failed(action)(status) })
            }
        }
    }
}
