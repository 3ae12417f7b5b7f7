//! Controls the processes of a container: signals, pauses and limits. Also reports their exits and their usage.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use containerd_api::tasks::{
    DeleteTaskRequest, KillRequest, ListPidsRequest, PauseTaskRequest, ResumeTaskRequest, UpdateTaskRequest,
    WaitRequest,
};
use tonic::{Response, Status};

use super::barriers::Barriers;
use super::inventory::Inventory;
use super::pause_locks::PauseLocks;
use crate::containerd::{Client, failed, is_shim_gone, lost, or_absent};
use crate::runtime::cgroup::Cgroups;
use crate::runtime::counters::{self, Counters, Details};
use crate::runtime::{ProcessId, Resources, Signal, Usage, spec, usage};
use crate::{Error, records};

/// The pauses between attempts while containerd does not run.
pub(super) const RETRY: ExponentialBuilder =
    backoff::between(Duration::from_millis(100), Duration::from_secs(2));
/// The repetitions of a signal while containerd cleans up after the container's shim.
const SIGNAL_RETRIES: usize = 5;
/// The exit code of a container that was killed.
pub(super) const KILLED: u32 = 137;
const RESOURCES_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/LinuxResources";
/// The time that the shim gets to report an exit which the OCI runtime has already seen.
const EXIT_DELAY: Duration = Duration::from_secs(1);

pub struct Control {
    pub(super) runc_root: PathBuf,
    pub(super) client: Client,
    pub(super) inventory: Arc<Inventory>,
    pub(super) cgroups: Cgroups,
    pub(super) pause_locks: Arc<PauseLocks>,
    pub(super) barriers: Arc<Barriers>,
}

impl Control {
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
        let mut sent = self.client.tasks().kill(request.clone()).await;
        // The shim ends after its process, which may just have exited. containerd then finds no task.
        for pause in RETRY.build().take(SIGNAL_RETRIES) {
            if !sent.as_ref().is_err_and(|status| is_shim_gone(status.message())) {
                break;
            }
            tokio::time::sleep(pause).await;
            sent = self.client.tasks().kill(request.clone()).await;
        }
        match or_absent(sent).map_err(|status| self.explain_failed_signal(id, status))? {
            Some(_) => Ok(()),
            None if self.inventory.record(id).await?.is_some() => {
                Err(Error::NotRunning { id: id.to_owned() })
            }
            None => Err(Error::NoSuchContainer { id: id.to_owned() }),
        }
    }

    /// If runc cannot read its state, its error names no file.
    fn explain_failed_signal(&self, id: &str, mut status: Status) -> Error {
        let namespaces = std::fs::read_dir(&self.runc_root).into_iter().flatten().flatten();
        let mut states = namespaces.map(|namespace| namespace.path().join(id).join("state.json"));

        if let Some(state) = states.find(|state| records::is_damaged(state)) {
            let message =
                format!("{} is damaged: reboot the machine ({})", state.display(), status.message());
            status = Status::new(status.code(), message);
        }
        failed("signal the container")(status)
    }

    /// Sends a signal. Returns false if the container did not run.
    pub(super) async fn send_signal(&self, id: &str, signal: Signal) -> Result<bool, Error> {
        match self.signal(ProcessId { container: id, exec: "" }, signal).await {
            Ok(()) => Ok(true),
            Err(Error::NotRunning { .. }) => Ok(false),
            Err(error) => Err(error),
        }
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

    /// Waits for the exit code of a process, also over a restart of containerd. It frees nothing.
    pub async fn exit_code(&self, process: ProcessId<'_>) -> u32 {
        let mut pauses = RETRY.build();
        loop {
            let request =
                WaitRequest { container_id: process.container.to_owned(), exec_id: process.exec.to_owned() };
            match self.client.tasks().wait(request).await {
                Ok(answer) => return answer.into_inner().exit_status,
                Err(status) if lost(&status) => backoff::sleep(&mut pauses).await,
                // The task was removed, which kills all its processes.
                Err(_) => return KILLED,
            }
        }
    }

    /// The ids of a container's processes, in the node's process namespace.
    pub async fn pids(&self, id: &str) -> Result<Vec<u32>, Error> {
        let request = ListPidsRequest { container_id: id.to_owned() };
        let listed =
            or_absent(self.client.tasks().list_pids(request).await).map_err(failed("list the processes"))?;
        let listed = listed.ok_or_else(|| Error::NotRunning { id: id.to_owned() })?;
        Ok(listed.into_inner().processes.into_iter().map(|process| process.pid).collect())
    }

    /// `None` if the container does not run.
    pub async fn usage(&self, id: &str) -> Result<Option<Usage>, Error> {
        match self.inventory.running_pid(id).await {
            Ok(pid) => Ok(Some(usage::read(&self.cgroups, id, pid))),
            Err(Error::NotRunning { .. }) if self.inventory.container(id).await?.is_some() => Ok(None),
            Err(Error::NotRunning { id }) => Err(Error::NoSuchContainer { id }),
            Err(error) => Err(error),
        }
    }

    pub fn counters(&self, id: &str, pid: u32) -> Counters {
        counters::read(&self.cgroups, id, pid)
    }

    pub(crate) fn details(&self, id: &str) -> Details {
        counters::read_details(&self.cgroups, id)
    }

    /// Freezes all processes of the container.
    pub async fn pause(&self, id: &str) -> Result<(), Error> {
        let _permit = self.barriers.permit(id).await?;
        let request = PauseTaskRequest { container_id: id.to_owned() };
        let answer = self.pause_locks.pausing(id, self.client.tasks().pause(request)).await;
        self.outcome(id, "pause the container", answer).await
    }

    pub async fn resume(&self, id: &str) -> Result<(), Error> {
        let _permit = self.barriers.permit(id).await?;
        let request = ResumeTaskRequest { container_id: id.to_owned() };
        let answer = self.client.tasks().resume(request).await;
        self.outcome(id, "resume the container", answer).await
    }

    /// Checks the limits, and applies them if the container runs. The next run has those of [`reset`](Self::reset).
    pub async fn set_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let resources =
            Some(spec::encode(RESOURCES_TYPE, &spec::changed_resources(resources, &self.cgroups.node())?));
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
