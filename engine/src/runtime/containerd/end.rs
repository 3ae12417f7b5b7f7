//! Waits for the end of containers, stops them and removes them.
//!
//! For each running container, one `wait` request stays open in containerd. It costs nothing, and unlike an event its
//! answer cannot be missed. After a lost connection the request is sent again.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use backon::BackoffBuilder;
use containerd_api::containers::DeleteContainerRequest;
use containerd_api::snapshots::RemoveSnapshotRequest;
use containerd_api::tasks::WaitRequest;
use tonic::Code;

use super::control::{KILLED, RETRY};
use super::{Containerd, reserve};
use crate::Error;
use crate::containerd::{failed, lost, or_absent};
use crate::logs::liveness;
use crate::runtime::{Exit, OnExit, Signal, files, volumes};

/// The exit code after SIGTERM.
const TERMINATED: u32 = 128 + 15;
/// The time that a container without a logger has to stop.
const LOST_LOGGER_GRACE: Duration = Duration::from_secs(10);

impl Containerd {
    pub(super) async fn watch_container(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        tokio::select! {
            biased;
            exit = self.wait_for_exit(id, on_exit) => exit,
            never = self.stop_without_logger(id) => match never {},
        }
    }

    /// Stops the container if its logger is killed, since each of its writes fails from then on.
    async fn stop_without_logger(&self, id: &str) -> Infallible {
        liveness::killed(&self.logs.directory(id)).await;
        tracing::error!(container = id, "stopping a container: {}", Exit::LOST_LOGGER);

        // The boxes keep this rare work out of the future that each container has.
        let mut signal = Box::pin(self.inventory.stop_signal(id)).await.unwrap_or(Signal::KILL);
        loop {
            match Box::pin(self.control.send_signal(id, signal)).await {
                Ok(_) => signal = Signal::KILL,
                Err(error) => tracing::warn!(container = id, %error, "cannot stop a container"),
            }
            tokio::time::sleep(LOST_LOGGER_GRACE).await;
        }
    }

    async fn wait_for_exit(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        let (mut interrupted, mut pauses) = (false, RETRY.build());
        loop {
            let request = WaitRequest { container_id: id.to_owned(), ..WaitRequest::default() };
            let status = match self.client.tasks().wait(request).await {
                Ok(answer) => {
                    let answer = answer.into_inner();
                    let exit = self.inventory.exits.observe(id, answer.exit_status, answer.exited_at);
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
        let record = self.inventory.existing_record(id).await?;
        match record.exit {
            // containerd has removed the task at its start.
            Some(exit) if interrupted => self.finish_container(id, exit.into()).await,
            Some(exit) => Ok(exit.into()),
            None if !interrupted => Err(Error::NotRunning { id: id.to_owned() }),
            // There was a task a moment ago, so its shim was killed, and the container with it.
            None => {
                self.finish_container(
                    id,
                    Exit { code: KILLED, oom: false, lost_logger: false, at: SystemTime::now() },
                )
                .await
            }
        }
    }

    /// Saves how the container has ended, and removes its task with shim, logger and cgroup. If another call has
    /// saved an exit before, that stays.
    async fn finish_container(&self, id: &str, exit: Exit) -> Result<Exit, Error> {
        let record = self.inventory.existing_record(id).await?;
        let first = record.exit.is_none();
        if first && ![0, KILLED, TERMINATED].contains(&exit.code) {
            self.images.suspect(&record.snapshot);
        }
        let exit = match &record.exit {
            Some(exit) => exit.clone().into(),
            None => {
                reserve::make_room(&self.config.data_root).await;
                self.inventory.save_exit(id, record, exit).await?
            }
        };
        failpoint::reached("container: remove task");
        if !self.control.delete_task(id).await? && first {
            self.shims.kill_lost(id).await;
        }
        if let Err(error) = self.mounts.release_task(id).await {
            // The removal of the container tries again.
            tracing::warn!(container = id, error = proto::with_causes(&error), "cannot free a task's mounts");
        }
        Ok(exit)
    }

    pub(super) async fn stop_container(
        &self,
        id: &str,
        signal: Option<Signal>,
        grace: Duration,
    ) -> Result<(), Error> {
        let signal = match signal {
            Some(signal) => signal,
            None => self.inventory.stop_signal(id).await?,
        };
        // A frozen container could not use its grace period.
        drop(self.barriers.permit(id).await?);
        // A process that takes no signal any more counts as running until its shim has seen its exit.
        self.control.send_signal(id, signal).await?;
        if let Ok(ended) = tokio::time::timeout(grace, self.ended(id)).await {
            return ended;
        }
        self.control.send_signal(id, Signal::KILL).await?;
        self.ended(id).await
    }

    async fn ended(&self, id: &str) -> Result<(), Error> {
        match self.wait_for_exit(id, &|_| {}).await {
            Err(Error::NotRunning { .. }) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    pub(super) async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.stdio.release(id);
        self.shims.set_interrupted(id, false);
        if !self.control.delete_task(id).await?
            && self.inventory.record(id).await?.is_some_and(|record| record.exit.is_none())
        {
            self.shims.kill_lost(id).await;
        }
        // Tasks that a full disk has kept from starting must not use up the reserve.
        if self.logs.directory(id).exists() {
            reserve::make_room(&self.config.data_root).await;
        }
        self.pins.unpin_shim(id).await?;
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
        self.control.cgroups.remove(id).await?;
        self.specs.selinux.release(id);
        failpoint::reached("container: remove files");
        self.mounts.host.remove(id).await?;
        self.mounts.release_task(id).await?;
        self.mounts.volumes.remove_owned(id).await;
        let directory = self.config.container_dir(id);
        volumes::remove_of_first_release(&directory)?;
        files::remove(&directory)?;
        // This fails if there is output, which stays.
        let _ = tokio::fs::remove_dir(&directory).await;
        Ok(())
    }
}
