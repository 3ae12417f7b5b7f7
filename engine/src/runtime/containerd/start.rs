//! Starts containers: containerd creates a task with its shim, and then lets the task's process run.
//!
//! containerd may be killed at any point of this. The next attempt uses the task if that is complete, and
//! otherwise removes its remains.
//!
//! Invariant: a process that has run is not started a second time.

use std::time::{Duration, Instant};

use containerd_api::tasks::{CreateTaskRequest, StartRequest};
use tonic::{Code, Request};

use super::options::options;
use super::record::Record;
use super::task_error::not_started;
use super::{Containerd, readiness};
use crate::runtime::{Started, Status};
use crate::timed::timed;
use crate::{Error, Owner};

/// runc is killed with the containerd that has called it. If it has released the process by then, but not yet noted that, its
/// next `start` waits for ever.
const REPEATED_START_TIMEOUT: Duration = Duration::from_secs(10);

impl Containerd {
    pub(super) async fn start_container(&self, id: &str) -> Result<Started, Error> {
        self.wait_for_new_binary().await?;
        let record = self.inventory.existing_record(id).await?;
        if record.exit.is_some() {
            return Err(Error::Exists { id: id.to_owned() });
        }
        let _permit = self.barriers.permit(id).await?;
        if Owner::SwarmTask.has(id) {
            self.mounts.volumes.mount_all(id).await?;
        }
        let _mounting = self.file_systems.mount_locks.lock(id).await;
        let _starting = self.shims.starting(id).await;
        let started = self.start_task(id, &record).await.map_err(|error| match error {
            Error::Start { reason } if self.shims.is_interrupted(id) => {
                Error::Start { reason: format!("containerd ended during the start: {reason}") }
            }
            error => error,
        });
        self.shims.set_interrupted(id, matches!(started, Err(Error::Unavailable { .. })));
        if started.is_err() {
            self.shims.search_later();
            self.images.suspect(&record.snapshot);
        }
        Ok(Started { pid: started?, is_checked: record.health.is_some() })
    }

    /// An old containerd would start a new shim, and fail to talk to it.
    async fn wait_for_new_binary(&self) -> Result<(), Error> {
        if let Some(supervisor) = &self.supervisor
            && supervisor.catch_up().await
        {
            readiness::wait_for_answer(&self.client, None).await?;
        }
        Ok(())
    }

    /// Returns the id of the process.
    async fn start_task(&self, id: &str, record: &Record) -> Result<u32, Error> {
        let earlier = if self.shims.is_interrupted(id) { self.earlier_task(id).await? } else { None };
        let (status, pid) = match earlier {
            Some(task) => task,
            None => self.create_task(id, record).await?,
        };
        match status {
            Status::Running { .. } => Ok(pid),
            Status::Exited(_) => Err(Error::Exists { id: id.to_owned() }),
            Status::Created => {
                let started = self.start_process(id, record, pid).await;
                // If containerd is away, the process may have run, and only its task can tell.
                if started.as_ref().is_err_and(|error| !matches!(error, Error::Unavailable { .. })) {
                    // The removal of the container tries again.
                    let _ = self.control.delete_task(id).await;
                }
                started.map(|()| pid)
            }
        }
    }

    /// The task that an earlier attempt has created. If there is none, this removes what the attempt has left, such as a
    /// shim without a container, for which containerd would refuse a new task.
    async fn earlier_task(&self, id: &str) -> Result<Option<(Status, u32)>, Error> {
        let task = self.inventory.status(id).await?;
        if task.is_none() {
            self.control.delete_task(id).await?;
            self.shims.kill_lost(id).await;
        }
        Ok(task)
    }

    async fn create_task(&self, id: &str, record: &Record) -> Result<(Status, u32), Error> {
        self.pins.pin_shim(id).await?;
        failpoint::reached("container: make file system");
        let rootfs = timed(id, "snapshot", self.file_systems.snapshot(id, &record.snapshot)).await?;
        let runtime = self.config.runtime_binary.as_ref().expect("it was settled at the start");
        let mut request = CreateTaskRequest {
            container_id: id.to_owned(),
            rootfs,
            terminal: record.tty,
            // A user's container may have been created when the node had another OCI runtime.
            options: Owner::User.has(id).then(|| options(runtime, &self.config.runc_root())),
            ..CreateTaskRequest::default()
        };
        let _held_pipes = self.stdio.prepare_stdio(&mut request, record).await?;
        failpoint::reached("container: make task");
        match timed(id, "shim", self.client.tasks().create(request)).await {
            Ok(answer) => Ok((Status::Created, answer.into_inner().pid)),
            Err(status) if status.code() == Code::AlreadyExists => {
                let busy = || Error::Unavailable {
                    reason: "it had to remove an interrupted start first".to_owned(),
                };
                self.earlier_task(id).await?.ok_or_else(busy)
            }
            Err(status) => Err(not_started(status)),
        }
    }

    async fn start_process(&self, id: &str, record: &Record, pid: u32) -> Result<(), Error> {
        record.folders.apply(pid)?;
        self.stdio.connect_waiting(id).await;
        failpoint::reached("container: start process");

        let mut request =
            Request::new(StartRequest { container_id: id.to_owned(), ..StartRequest::default() });
        let limit = self.shims.is_interrupted(id).then_some(REPEATED_START_TIMEOUT);
        if let Some(limit) = limit {
            request.set_timeout(limit);
        }

        let began = Instant::now();
        match timed(id, "process", self.client.tasks().start(request)).await {
            Ok(_) => Ok(()),
            Err(_) if limit.is_some_and(|limit| began.elapsed() >= limit) => {
                Err(Error::Start { reason: "the process may have run".to_owned() })
            }
            Err(status) => Err(not_started(status)),
        }
    }
}
