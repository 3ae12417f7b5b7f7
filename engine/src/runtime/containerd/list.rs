//! Lists the containers of this node with their states.

use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use containerd_api::containers::{Container, ListContainersRequest};
use containerd_api::process::{Process, Status as TaskStatus};
use containerd_api::tasks::{GetRequest, ListTasksRequest};

use super::Containerd;
use crate::containerd::{failed, or_absent};
use crate::runtime::{ContainerDetails, ContainerState, Error, Status};

const ACTION: &str = "list the containers";

impl Containerd {
    pub(super) async fn list_containers(&self) -> Result<Vec<ContainerState>, Error> {
        self.list_as(Self::state).await
    }

    pub async fn list_details(&self) -> Result<Vec<ContainerDetails>, Error> {
        self.list_as(Self::details_of).await
    }

    /// The containers whose ids begin with `prefix`.
    pub async fn find_details(&self, prefix: &str) -> Result<Vec<ContainerDetails>, Error> {
        // Other characters have a meaning in the filter.
        if !prefix.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Ok(Vec::new());
        }
        let request = ListContainersRequest { filters: vec![format!("id~=\"^{prefix}\"")] };
        let mut containers =
            self.client.containers().list_stream(request).await.map_err(failed(ACTION))?.into_inner();
        let mut found = Vec::new();
        while let Some(message) = containers.message().await.map_err(failed(ACTION))? {
            if let Some(container) = message.container {
                let task = self.task(&container.id).await?;
                found.push(self.details_of(container, task));
            }
        }
        Ok(found)
    }

    pub(super) async fn list_as<T>(
        &self,
        convert: fn(&Self, Container, Option<Process>) -> T,
    ) -> Result<Vec<T>, Error> {
        let tasks = self.client.tasks().list(ListTasksRequest::default()).await.map_err(failed(ACTION))?;
        let tasks = tasks.into_inner().tasks.into_iter().map(|task| (task.id.clone(), task));
        let mut tasks: HashMap<String, Process> = tasks.collect();
        let mut states = Vec::new();
        // All specifications together may be too large for one message, so they come as a stream.
        let containers = self.client.containers().list_stream(ListContainersRequest::default()).await;
        let mut containers = containers.map_err(failed(ACTION))?.into_inner();
        while let Some(message) = containers.message().await.map_err(failed(ACTION))? {
            if let Some(container) = message.container {
                let task = tasks.remove(&container.id);
                states.push(convert(self, container, task));
            }
        }
        Ok(states)
    }

    pub(super) async fn inspect_container(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        match self.container(id).await? {
            Some(container) => Ok(Some(self.state(container, self.task(id).await?))),
            None => Ok(None),
        }
    }

    /// The status of a container's task, and the id of its process, which may have ended. `None`: there is no task.
    pub(super) async fn status(&self, id: &str) -> Result<Option<(Status, u32)>, Error> {
        let task = self.task(id).await?;
        Ok(task.map(|task| (self.status_of(id, &task), task.pid)))
    }

    pub(super) async fn task(&self, id: &str) -> Result<Option<Process>, Error> {
        let request = GetRequest { container_id: id.to_owned(), ..GetRequest::default() };
        let found = or_absent(self.client.tasks().get(request).await).map_err(failed(ACTION))?;
        Ok(found.and_then(|found| found.into_inner().process))
    }

    fn details_of(&self, container: Container, task: Option<Process>) -> ContainerDetails {
        let created = container.created_at.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH);
        let config = self.shown_config(&container);
        ContainerDetails { state: self.state(container, task), created, config }
    }

    pub(super) fn state(&self, container: Container, task: Option<Process>) -> ContainerState {
        let record = self.record_of(&container);
        let status = match (record.exit, task) {
            (Some(exit), _) => Status::Exited(exit.into()),
            (None, Some(task)) => self.status_of(&container.id, &task),
            (None, None) => Status::Created,
        };
        ContainerState { id: container.id, image: container.image, labels: record.labels, status }
    }

    fn status_of(&self, id: &str, task: &Process) -> Status {
        match TaskStatus::try_from(task.status) {
            Ok(TaskStatus::Created) => Status::Created,
            Ok(TaskStatus::Stopped) => {
                Status::Exited(self.exits.observe(id, task.exit_status, task.exited_at))
            }
            _ => Status::Running { pid: task.pid },
        }
    }
}
