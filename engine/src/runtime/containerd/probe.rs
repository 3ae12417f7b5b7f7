//! Runs a health check or a hook: a further process in a container, with the container's user and environment.
//!
//! The process has a fixed name in containerd. So two never run at the same time, and a process that an earlier swarmd
//! has left is found and killed. The output comes through a named pipe. Only its first part is kept, and the rest is
//! read and discarded: so a check with much output neither fills the disk nor blocks.

use std::convert::Infallible;
use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use containerd_api::tasks::{ExecProcessRequest, GetRequest, KillRequest, StartRequest, WaitRequest};
use prost_types::Any;
use proto::with_causes;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::exec::{Execs, not_begun};
use super::inventory::Inventory;
use crate::Error;
use crate::containerd::{Client, failed, lost, or_absent};
use crate::health::{HealthCheck, Probed};
use crate::runtime::fifo::Fifo;
use crate::runtime::{Config, ExecConfig, ProcessId, Signal, Status, files, kill};

/// The name of a health check's process in containerd.
const HEALTH: &str = "health";
/// The number of health checks that a node starts at the same time. More may run, since most of them only wait.
pub(super) const STARTS: usize = 4;
/// On a busy node a start takes seconds. The timeout of the check itself begins after the start.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a killed process and its output may take to end.
const END_TIMEOUT: Duration = Duration::from_secs(15);
/// The largest part of the output that is kept, as in Docker.
const OUTPUT_BYTES: usize = 4096;

pub(crate) struct Probes {
    pub(super) client: Client,
    pub(super) config: Arc<Config>,
    pub(super) inventory: Arc<Inventory>,
    pub(super) execs: Arc<Execs>,
    /// Limits how many health checks are started at the same time.
    pub(super) starts: Semaphore,
}

/// The end of a process, with its output as it was written.
enum Outcome {
    Ended(Probed),
    Killed { output: String },
}

impl Probes {
    pub(super) async fn run_probe(&self, id: &str, check: &HealthCheck) -> Result<Probed, Error> {
        let process = ProcessId { container: id, exec: HEALTH };
        let may_have_been_frozen = self.execs.barriers.observe(id);
        let probed = self.check_once(process, check).await?;
        if probed.exit_code == Some(0) || !may_have_been_frozen() {
            return Ok(probed);
        }
        // The second result counts in any case, or frequent copies would hide a check that hangs.
        self.check_once(process, check).await
    }

    /// Scripts read the output in Docker's form.
    async fn check_once(&self, process: ProcessId<'_>, check: &HealthCheck) -> Result<Probed, Error> {
        let config = ExecConfig { command: check.command.clone(), ..ExecConfig::default() };

        Ok(match self.execute(process, &config, check.timeout, &CancellationToken::new()).await? {
            Outcome::Ended(probed) => probed,
            Outcome::Killed { output } => {
                let separator = if output.is_empty() { "" } else { ": " };
                let output =
                    format!("Health check exceeded timeout ({:?}){separator}{output}", check.timeout);
                Probed { exit_code: None, output }
            }
        })
    }

    /// Runs a hook, whose output becomes part of a message. It is killed after `limit`, or when `cancel` fires.
    pub(crate) async fn run(
        &self,
        process: ProcessId<'_>,
        config: &ExecConfig,
        limit: Duration,
        cancel: &CancellationToken,
    ) -> Result<Probed, Error> {
        Ok(match self.execute(process, config, limit, cancel).await? {
            Outcome::Ended(Probed { exit_code, output }) => {
                Probed { exit_code, output: output.trim().to_owned() }
            }
            Outcome::Killed { output } => Probed {
                exit_code: None,
                output: format!("it takes longer than {limit:?}: {}", output.trim()),
            },
        })
    }

    async fn execute(
        &self,
        process: ProcessId<'_>,
        config: &ExecConfig,
        limit: Duration,
        cancel: &CancellationToken,
    ) -> Result<Outcome, Error> {
        const ACTION: &str = "start a process in the container";
        let id = process.container;
        let spec = self.execs.exec_spec(id, config).await?;
        let mut output = Output::open(files::directory(&self.config.container_dir(id)).join(process.exec))?;

        let permit = self.execs.barriers.permit(id).await?;
        let turn = self.starts.acquire().await;
        let started = tokio::time::timeout(START_TIMEOUT, self.start_probe(process, spec, &output)).await;
        drop((turn, permit));

        let late =
            Error::Containerd { action: ACTION, reason: format!("it takes longer than {START_TIMEOUT:?}") };
        match started.unwrap_or(Err(late)) {
            Ok(leader) => self.finish_probe(process, leader, limit, cancel, &mut output).await,
            Err(Error::Start { reason }) => match self.inventory.status(id).await? {
                Some((Status::Running { .. }, _)) => {
                    Ok(Outcome::Ended(Probed { exit_code: None, output: reason }))
                }
                _ => Err(Error::NotRunning { id: id.to_owned() }),
            },
            Err(error) => Err(error),
        }
    }

    async fn start_probe(&self, process: ProcessId<'_>, spec: Any, output: &Output) -> Result<u32, Error> {
        let id = process.container;
        let path = Fifo::address(Some(&output.fifo));
        let request = || ExecProcessRequest {
            container_id: id.to_owned(),
            exec_id: process.exec.to_owned(),
            stdout: path.clone(),
            stderr: path.clone(),
            spec: Some(spec.clone()),
            ..ExecProcessRequest::default()
        };
        let mut tasks = self.client.tasks();
        let mut made = tasks.exec(request()).await;
        if made.as_ref().is_err_and(|status| status.code() == Code::AlreadyExists) {
            self.clear_probe(process).await?;
            made = tasks.exec(request()).await;
        }
        made.map_err(|status| not_begun(id, status))?;
        let request = StartRequest { container_id: id.to_owned(), exec_id: process.exec.to_owned() };
        match self.execs.pause_locks.starting(id, tasks.start(request)).await {
            Ok(answer) => Ok(answer.into_inner().pid),
            Err(status) => {
                // The next run removes what is left. Only if containerd was killed, a process may run that it does not
                // know. In other cases, processes that others execute in the container must not be touched.
                let _ = if lost(&status) {
                    self.clear_probe(process).await
                } else {
                    self.delete_probe(process).await
                };
                Err(not_begun(id, status))
            }
        }
    }

    async fn finish_probe(
        &self,
        process: ProcessId<'_>,
        leader: u32,
        limit: Duration,
        cancel: &CancellationToken,
        output: &mut Output,
    ) -> Result<Outcome, Error> {
        let ended = tokio::select! {
            code = self.wait_probe(process) => Some(code?),
            () = tokio::time::sleep(limit) => None,
            () = cancel.cancelled() => None,
            never = output.read() => match never {},
        };
        let cleared = async {
            match ended {
                Some(_) => self.delete_probe(process).await,
                None => self.end_probe(process, leader).await,
            }
        };
        let cleared = tokio::select! {
            cleared = tokio::time::timeout(END_TIMEOUT, cleared) => cleared,
            never = output.read() => match never {},
        };
        // The next run removes what is left.
        if let Ok(Err(error)) = cleared {
            tracing::debug!(
                container = process.container,
                error = with_causes(&error),
                "cannot remove an earlier health check"
            );
        }
        let output = output.finish();
        Ok(match ended {
            Some(code) => Outcome::Ended(Probed { exit_code: Some(code), output }),
            None => Outcome::Killed { output },
        })
    }

    async fn wait_probe(&self, process: ProcessId<'_>) -> Result<u32, Error> {
        let id = process.container;
        let request = WaitRequest { container_id: id.to_owned(), exec_id: process.exec.to_owned() };
        let answer = self.client.tasks().wait(request).await.map_err(|status| not_begun(id, status))?;
        Ok(answer.into_inner().exit_status)
    }

    /// Returns once the output is complete.
    async fn delete_probe(&self, process: ProcessId<'_>) -> Result<(), Error> {
        self.execs.remove_exec(process).await
    }

    async fn end_probe(&self, process: ProcessId<'_>, leader: u32) -> Result<(), Error> {
        let id = process.container;
        let container = id.to_owned();
        // An error means that `kill_session` has panicked.
        let _ = tokio::task::spawn_blocking(move || kill::kill_session(leader, &container)).await;
        let request = KillRequest {
            container_id: id.to_owned(),
            exec_id: process.exec.to_owned(),
            signal: Signal::KILL.number().into(),
            ..KillRequest::default()
        };
        or_absent(self.client.tasks().kill(request).await).map_err(failed("end a health check"))?;
        self.wait_probe(process).await?;
        self.delete_probe(process).await
    }

    /// Kills a health check that an earlier call or an earlier swarmd has left. If containerd was killed during its
    /// start, it may run without being known to containerd.
    async fn clear_probe(&self, process: ProcessId<'_>) -> Result<(), Error> {
        let id = process.container;
        let request = GetRequest { container_id: id.to_owned(), exec_id: process.exec.to_owned() };
        let found =
            or_absent(self.client.tasks().get(request).await).map_err(failed("find a health check"))?;
        match found.and_then(|found| found.into_inner().process) {
            Some(found) if found.pid > 0 => self.end_probe(process, found.pid).await,
            _ => {
                if let Some((Status::Running { pid }, _)) = self.inventory.status(id).await? {
                    let container = id.to_owned();
                    let exec = process.exec.to_owned();
                    let kill = move || kill::kill_unknown(pid, &exec, &container);
                    let _ = tokio::task::spawn_blocking(kill).await;
                }
                self.delete_probe(process).await
            }
        }
    }
}

/// The reading end of the pipe for a check's output.
struct Output {
    fifo: Fifo,
    pipe: pipe::Receiver,
    kept: Vec<u8>,
}

impl Output {
    fn open(path: PathBuf) -> Result<Self, Error> {
        let fifo = Fifo::create(path)?;
        Ok(Self { pipe: fifo.hold_open()?, fifo, kept: Vec::new() })
    }

    async fn read(&mut self) -> Infallible {
        let mut chunk = [0; 4096];
        loop {
            match self.pipe.read(&mut chunk).await {
                Ok(length) => self.keep(&chunk[..length]),
                Err(error) => {
                    tracing::warn!(%error, "cannot read the output of a health check");
                    return pending().await;
                }
            }
        }
    }

    /// Reads the rest of the pipe, and returns the kept output.
    fn finish(&mut self) -> String {
        let mut chunk = [0; 4096];
        while let Ok(length @ 1..) = self.pipe.try_read(&mut chunk) {
            self.keep(&chunk[..length]);
        }
        String::from_utf8_lossy(&self.kept).into_owned()
    }

    fn keep(&mut self, bytes: &[u8]) {
        let room = OUTPUT_BYTES - self.kept.len();
        self.kept.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }
}
