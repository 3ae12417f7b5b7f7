//! Waits for the end of containers, stops them and removes them.
//!
//! For each running container, one `wait` request stays open in containerd. It costs nothing, and unlike an event its
//! answer cannot be missed. After a lost connection the request is sent again.

use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use containerd_api::containers::{Container, DeleteContainerRequest, UpdateContainerRequest};
use containerd_api::snapshots::RemoveSnapshotRequest;
use containerd_api::tasks::{DeleteTaskRequest, KillRequest, WaitRequest};
use prost_types::FieldMask;
use tonic::Code;

use super::record::Record;
use super::{Containerd, ProcessId};
use crate::containerd::{failed, lost, or_absent};
use crate::runtime::{Error, Exit, OnExit, Signal, files, volumes};

/// The pauses between attempts while containerd does not run.
pub(super) const RETRY: ExponentialBuilder =
    backoff::between(Duration::from_millis(100), Duration::from_secs(2));
/// The exit code of a container that was killed.
pub(super) const KILLED: u32 = 137;

impl Containerd {
    pub(super) async fn watch_container(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        let (mut interrupted, mut pauses) = (false, RETRY.build());
        loop {
            let request = WaitRequest { container_id: id.to_owned(), ..WaitRequest::default() };
            let status = match self.client.tasks().wait(request).await {
                Ok(answer) => {
                    let answer = answer.into_inner();
                    let exit = self.exits.observe(id, answer.exit_status, answer.exited_at);
                    on_exit(&exit);
                    return self.finish_container(id, exit).await;
                }
                Err(status) => status,
            };
            if status.code() == Code::NotFound {
                return self.without_task(id, interrupted).await;
            }
            if !lost(&status) {
                tracing::debug!(
                    container = id,
                    reason = status.message(),
                    "containerd interrupted the wait for a container"
                );
            }
            interrupted = true;
            backoff::sleep(&mut pauses).await;
        }
    }

    async fn without_task(&self, id: &str, interrupted: bool) -> Result<Exit, Error> {
        let record = self.record(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        match record.exit {
            // containerd has removed the task at its start.
            Some(exit) if interrupted => self.finish_container(id, exit.into()).await,
            Some(exit) => Ok(exit.into()),
            None if !interrupted => Err(Error::NotRunning { id: id.to_owned() }),
            // There was a task a moment ago, so its shim was killed, and the container with it.
            None => self.finish_container(id, Exit { code: KILLED, oom: false, at: SystemTime::now() }).await,
        }
    }

    /// Saves how the container has ended, and removes its task with shim, logger and control group. If another call has
    /// saved an exit before, that stays.
    async fn finish_container(&self, id: &str, exit: Exit) -> Result<Exit, Error> {
        let record = self.record(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        let first = record.exit.is_none();
        let exit = match &record.exit {
            Some(exit) => exit.clone().into(),
            None => self.save_exit(id, record, exit).await?,
        };
        failpoint::reached("container: remove task");
        if !self.delete_task(id).await? && first {
            self.shims.kill_lost(id).await;
        }
        if let Err(error) = self.release_task(id).await {
            // The removal of the container tries again.
            tracing::warn!(container = id, error = proto::with_causes(&error), "cannot free a task's mounts");
        }
        Ok(exit)
    }

    async fn save_exit(&self, id: &str, record: Record, exit: Exit) -> Result<Exit, Error> {
        failpoint::reached("container: note end");
        let record = Record { exit: Some((&exit).into()), ..record };
        let container =
            Container { id: id.to_owned(), extensions: record.extensions(), ..Container::default() };
        let mask = FieldMask { paths: vec!["extensions".to_owned()] };
        let request = UpdateContainerRequest { container: Some(container), update_mask: Some(mask) };
        self.client.containers().update(request).await.map_err(failed("save the container's exit"))?;
        Ok(exit)
    }

    pub async fn signal(
        &self,
        ProcessId { container: id, exec }: ProcessId<'_>,
        signal: Signal,
    ) -> Result<(), Error> {
        let request = KillRequest {
            container_id: id.to_owned(),
            exec_id: exec.to_owned(),
            signal: signal.number().into(),
            ..KillRequest::default()
        };
        match or_absent(self.client.tasks().kill(request).await).map_err(failed("signal the container"))? {
            Some(_) => Ok(()),
            None if self.record(id).await?.is_some() => Err(Error::NotRunning { id: id.to_owned() }),
            None => Err(Error::NoSuchContainer { id: id.to_owned() }),
        }
    }

    pub(super) async fn stop_container(
        &self,
        id: &str,
        signal: Option<Signal>,
        grace: Duration,
    ) -> Result<(), Error> {
        let signal = match signal {
            Some(signal) => signal,
            None => self.stop_signal(id).await?,
        };
        // A process that takes no signal any more counts as running until its shim has seen its exit.
        self.send_signal(id, signal).await?;
        if let Ok(ended) = tokio::time::timeout(grace, self.ended(id)).await {
            return ended;
        }
        self.send_signal(id, Signal::KILL).await?;
        self.ended(id).await
    }

    pub(crate) async fn stop_signal(&self, id: &str) -> Result<Signal, Error> {
        let record = self.record(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        let own = record.stop_signal.and_then(|number| number.to_string().parse().ok());
        Ok(own.unwrap_or(Signal::TERM))
    }

    /// Sends a signal. Returns false if the container did not run.
    async fn send_signal(&self, id: &str, signal: Signal) -> Result<bool, Error> {
        match self.signal(ProcessId { container: id, exec: "" }, signal).await {
            Ok(()) => Ok(true),
            Err(Error::NotRunning { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn ended(&self, id: &str) -> Result<(), Error> {
        match self.watch_container(id, &|_| {}).await {
            Err(Error::NotRunning { .. }) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    pub(super) async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.release(id);
        self.shims.set_interrupted(id, false);
        if !self.delete_task(id).await? && self.record(id).await?.is_some_and(|record| record.exit.is_none())
        {
            self.shims.kill_lost(id).await;
        }
        self.unpin_shim(id).await?;
        let container = async {
            let request = DeleteContainerRequest { id: id.to_owned() };
            or_absent(self.client.containers().delete(request).await)
        };
        let snapshot = async {
            let request = RemoveSnapshotRequest { snapshotter: self.snapshotter.clone(), key: id.to_owned() };
            or_absent(self.client.snapshots().remove(request).await)
        };
        failpoint::reached("container: remove");
        let (container, snapshot) = tokio::join!(container, snapshot);
        self.client.request_collection();
        container.map_err(failed("remove the container"))?;
        snapshot.map_err(failed("remove the container's file system"))?;
        self.cgroups.remove(id).await?;
        failpoint::reached("container: remove files");
        self.host_mounts.remove(id).await?;
        self.release_task(id).await?;
        self.volumes.remove_owned(id).await;
        let directory = self.config.container_dir(id);
        volumes::remove_of_first_release(&directory)?;
        files::remove(&directory)?;
        // This fails if there is output, which stays.
        let _ = tokio::fs::remove_dir(&directory).await;
        Ok(())
    }

    /// Removes the task, and kills it if it runs. Returns false if there was none.
    pub(super) async fn delete_task(&self, id: &str) -> Result<bool, Error> {
        const ACTION: &str = "remove the container's task";
        let delete = || async {
            let request = DeleteTaskRequest { container_id: id.to_owned() };
            or_absent(self.client.tasks().delete(request).await).map(|deleted| deleted.is_some())
        };
        let refused = match delete().await {
            Err(status) if !lost(&status) => status,
            outcome => return outcome.map_err(failed(ACTION)),
        };
        // The error has no code of its own for a running task.
        if !self.send_signal(id, Signal::KILL).await? {
            return Err(failed(ACTION)(refused));
        }
        let request = WaitRequest { container_id: id.to_owned(), ..WaitRequest::default() };
        or_absent(self.client.tasks().wait(request).await).map_err(failed("wait for the container"))?;
        delete().await.map_err(failed(ACTION))
    }
}
