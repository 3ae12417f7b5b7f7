//! Reads what containerd knows of the containers of this node: their records, their tasks and their states.

use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use compile_once::async_trait;
use containerd_api::containers::{
    Container, GetContainerRequest, ListContainersRequest, UpdateContainerRequest,
};
use containerd_api::process::{Process, Status as TaskStatus};
use containerd_api::tasks::{GetRequest, ListTasksRequest};
use oci_spec::runtime::{self as oci, LinuxNamespaceType};
use prost_types::FieldMask;

use super::record::{Record, SavedSpec};
use crate::containerd::{Client, failed, or_absent};
use crate::runtime::exits::Exits;
use crate::runtime::{
    ContainerConfig, ContainerDetails, ContainerState, Exit, Mount, MountKind, Signal, Status,
};
use crate::volume::Volumes;
use crate::{Error, image};

const ACTION: &str = "list the containers";

pub struct Inventory {
    pub(super) client: Client,
    pub(super) exits: Exits,
    pub(super) volumes: Volumes,
}

impl Inventory {
    /// The settings of a container as users see them: `args` and `env` include those of the image, and volumes have their names.
    pub(super) fn shown_config(&self, container: &Container) -> ContainerConfig {
        let spec = SavedSpec::of(container);
        let record = Record::of(container);
        let netns = spec.namespace(LinuxNamespaceType::Network);
        let mut config = ContainerConfig {
            id: container.id.clone(),
            image: container.image.clone(),
            command: Vec::new(),
            args: spec.args().to_vec(),
            env: spec.env().to_vec(),
            tty: spec.process().and_then(oci::Process::terminal).unwrap_or_default(),
            hostname: spec.hostname().to_owned(),
            host_network: netns.is_none(),
            netns: netns.and_then(|namespace| namespace.path().clone()).unwrap_or_default(),
            labels: record.labels,
            open_stdin: record.open_stdin,
            log_driver: record.log_driver,
            log_options: record.log_options,
            ..record.task.map(|config| *config).unwrap_or_default()
        };
        for mount in spec.mounts() {
            self.name_volume(mount, &mut config.mounts);
        }
        config
    }

    /// The volumes that the image declares, and those without a name, are known only by their directories.
    fn name_volume(&self, mount: &oci::Mount, mounts: &mut Vec<Mount>) {
        let Some(source) = mount.source() else { return };
        let name = source.parent().and_then(|volume| volume.file_name()?.to_str());
        let Some(name) = name.filter(|name| self.volumes.mountpoint(name) == *source) else { return };
        match mounts.iter_mut().find(|known| known.target == *mount.destination()) {
            Some(Mount { kind: MountKind::Volume { name: unknown @ None, .. }, .. }) => {
                *unknown = Some(name.to_owned());
            }
            Some(_) => {}
            None => mounts.push(Mount {
                kind: MountKind::Volume {
                    name: Some(name.to_owned()),
                    copy: false,
                    options: Default::default(),
                },
                read_only: mount.options().iter().flatten().any(|option| option == "ro"),
                target: mount.destination().clone(),
            }),
        }
    }

    pub(super) async fn container(&self, id: &str) -> Result<Option<Container>, Error> {
        let request = GetContainerRequest { id: id.to_owned() };
        let found = or_absent(self.client.containers().get(request).await);
        let found = found.map_err(failed("find the container"))?;
        Ok(found.and_then(|found| found.into_inner().container))
    }

    pub(super) async fn record(&self, id: &str) -> Result<Option<Record>, Error> {
        Ok(self.container(id).await?.map(|container| self.record_of(&container)))
    }

    /// The record, with the exit of a container that has ended while containerd did not run.
    pub(super) fn record_of(&self, container: &Container) -> Record {
        let record = Record::of(container);
        Record { exit: record.exit.or_else(|| self.exits.saved(&container.id)), ..record }
    }

    /// Like [`container`](Self::container), but a missing container is an error.
    pub(super) async fn existing(&self, id: &str) -> Result<Container, Error> {
        self.container(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })
    }

    pub(super) async fn existing_record(&self, id: &str) -> Result<Record, Error> {
        Ok(self.record_of(&self.existing(id).await?))
    }

    /// The id of a container's first process.
    ///
    /// # Errors
    /// [`Error::NotRunning`]. A paused container runs.
    pub async fn running_pid(&self, id: &str) -> Result<u32, Error> {
        let task = self
            .task(id)
            .await?
            .filter(|task| !matches!(task.status(), TaskStatus::Created | TaskStatus::Stopped));
        task.map(|task| task.pid).ok_or_else(|| Error::NotRunning { id: id.to_owned() })
    }

    pub async fn is_paused(&self, id: &str) -> Result<bool, Error> {
        let task = self.task(id).await?;
        Ok(task.is_some_and(|task| matches!(task.status(), TaskStatus::Paused | TaskStatus::Pausing)))
    }

    pub(super) async fn save_exit(&self, id: &str, record: Record, exit: Exit) -> Result<Exit, Error> {
        failpoint::reached("container: note end");
        let record = Record { exit: Some((&exit).into()), ..record };
        let container =
            Container { id: id.to_owned(), extensions: record.extensions(), ..Container::default() };
        let mask = FieldMask { paths: vec!["extensions".to_owned()] };
        let request = UpdateContainerRequest { container: Some(container), update_mask: Some(mask) };
        self.client.containers().update(request).await.map_err(failed("save the container's exit"))?;
        Ok(exit)
    }

    pub(crate) async fn stop_signal(&self, id: &str) -> Result<Signal, Error> {
        let record = self.existing_record(id).await?;
        let own = record.stop_signal.and_then(|number| number.to_string().parse().ok());
        Ok(own.unwrap_or(Signal::TERM))
    }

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

#[async_trait]
impl image::Users for Inventory {
    async fn list(&self) -> Result<Vec<image::User>, Error> {
        let user = |ContainerState { id, image, status, .. }| image::User {
            id,
            image,
            is_running: matches!(status, Status::Running { .. }),
        };
        Ok(self.list_containers().await?.into_iter().map(user).collect())
    }
}
