//! Runs further processes in containers.
//!
//! Invariant: the exit code is recorded before the output ends, since clients ask for it at once.

use std::future::pending;
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use proto::with_causes;
use tokio::sync::oneshot;

use super::records::ExecRecords;
use super::streams::{self, InputReceiver, OutputSender};
use super::{Error, Exec, ExecState, Processes, Streams, Target, TokenExecs};
use crate::events::Events;
use crate::logs::LogSource;
use crate::logs::live::Chunk;
use crate::runtime::containerd::{Containerd, StartedExec};
use crate::runtime::{self, ExecConfig, TerminalSize};

/// The exit codes of a shell for a program that cannot be executed, and for one that is not found.
const NOT_EXECUTABLE: u32 = 126;
const NOT_FOUND: u32 = 127;

impl Processes {
    /// Returns the id of the exec.
    pub async fn create_exec(
        &self,
        target: Target,
        mut config: ExecConfig,
        detach_keys: String,
    ) -> Result<String, Error> {
        config.env.extend(config.token.as_deref().map(super::token_execs::variable));
        target.check_running()?;
        target.check_not_paused()?;
        if !config.user.is_empty() {
            self.runtime.execs.check_user(&target.id, &config.user).await?;
        }

        let exec = Arc::new(Exec::new(target, config, detach_keys));
        self.execs.lock().insert(exec.clone());
        exec.publish(&self.events, "exec_create");
        Ok(exec.id.clone())
    }

    pub fn exec(&self, id: &str) -> Result<Arc<Exec>, Error> {
        self.execs.lock().get(id).ok_or_else(|| Error::NoSuchExec { id: id.to_owned() })
    }

    /// The execs of a container that have not ended.
    pub fn exec_ids(&self, container: &str) -> Vec<String> {
        let execs = self.execs.lock();
        let current = execs.of(container).filter(|exec| !matches!(exec.state(), ExecState::Exited { .. }));
        current.map(|exec| exec.id.clone()).collect()
    }

    /// Returns before the process runs. If it cannot be started, the reason is its output, as in Docker.
    pub async fn start_exec(&self, exec: Arc<Exec>, size: Option<TerminalSize>) -> Result<Streams, Error> {
        let config = ExecConfig { size: size.or(exec.config.size), ..exec.config.clone() };
        match self.begin(exec, config).await {
            // Docker Compose starts each exec twice, and accepts only this answer to the second start.
            Err(error @ Error::ExecStarted { .. }) => {
                let (streams, _, client) = Streams::new(false);
                send_reason(client, &error.to_string()).await;
                Ok(streams)
            }
            begun => begun.map(|(streams, _)| streams),
        }
    }

    /// Returns when the process runs. It has no input, and its output is discarded.
    pub async fn start_detached_exec(
        &self,
        exec: Arc<Exec>,
        size: Option<TerminalSize>,
    ) -> Result<(), Error> {
        let size = size.or(exec.config.size);
        let config = ExecConfig { size, stdin: false, stdout: false, stderr: false, ..exec.config.clone() };
        let (_, failure) = self.begin(exec, config).await?;
        failure.await.map_or(Ok(()), |error| Err(error.into()))
    }

    pub async fn resize_exec(&self, exec: &Exec, size: TerminalSize) -> Result<(), Error> {
        // Clients send the size as soon as their start is answered.
        match exec.wait_for(|state| *state != ExecState::Starting).await {
            ExecState::Running { .. } => Ok(self.runtime.stdio.resize(exec.process(), size).await?),
            _ => Err(Error::ExecNotRunning { id: exec.id.clone() }),
        }
    }

    pub async fn kill_exec(&self, exec: &Exec, signal: runtime::Signal) -> Result<(), Error> {
        match exec.wait_for(|state| *state != ExecState::Starting).await {
            ExecState::Running { .. } => Ok(self.runtime.control.signal(exec.process(), signal).await?),
            _ => Err(Error::ExecNotRunning { id: exec.id.clone() }),
        }
    }

    /// The receiver gets the error of the start, and is closed if there is none.
    async fn begin(
        &self,
        exec: Arc<Exec>,
        config: ExecConfig,
    ) -> Result<(Streams, oneshot::Receiver<crate::Error>), Error> {
        let Target { id, name, .. } = &exec.container;
        let (pid, is_paused) =
            tokio::join!(self.runtime.inventory.running_pid(id), self.runtime.inventory.is_paused(id));
        if pid.and(is_paused)? {
            return Err(Error::Paused { name: name.clone() });
        }
        let claim = |state: &mut ExecState| {
            let is_first = *state == ExecState::Created;
            if is_first {
                *state = ExecState::Starting;
            }
            is_first
        };
        if !exec.state.send_if_modified(claim) {
            return Err(Error::ExecStarted { id: exec.id.clone() });
        }
        self.execs.lock().pin(&exec.id);
        exec.publish(&self.events, "exec_start");
        let ((streams, input, client), (report, failure)) = (Streams::new(config.stdin), oneshot::channel());
        let run = Run {
            runtime: self.runtime.clone(),
            events: self.events.clone(),
            records: self.execs.clone(),
            exec,
            config,
        };
        let of_tokens = self.of_tokens.clone();
        self.spawn(async move {
            match run.runtime.execs.start_exec(run.exec.process(), &run.config).await {
                Ok(started) => {
                    run.record_token(&of_tokens, started.pid).await;
                    run.exec.state.send_replace(ExecState::Running { pid: started.pid });
                    drop(report);
                    run.serve(started, input, client).await;
                }
                Err(error) => {
                    run.fail(&error, client).await;
                    // Only the start of a detached exec waits for it.
                    let _ = report.send(error);
                }
            }
        });
        Ok((streams, failure))
    }
}

/// An exec from its start to its end. It does not depend on its client.
struct Run {
    runtime: Arc<Containerd>,
    events: Events,
    records: Arc<Mutex<ExecRecords>>,
    exec: Arc<Exec>,
    config: ExecConfig,
}

impl Run {
    /// A process that could outlive its token must not run.
    async fn record_token(&self, of_tokens: &TokenExecs, pid: u32) {
        let Some(token) = &self.config.token else { return };
        if let Err(error) = of_tokens.add(token, &self.exec.container.id, pid) {
            tracing::warn!(%error, "cannot record the token of an exec, so it is killed");
            let _ = self.runtime.control.signal(self.exec.process(), runtime::Signal::KILL).await;
        }
    }

    async fn serve(&self, started: StartedExec, input: InputReceiver, client: OutputSender) {
        let process = self.exec.process();
        let mut output =
            streams::select(started.output, self.config.stdout, self.config.stderr).fuse().boxed();
        let output = async {
            streams::send_output(&mut output, &client, self.exec.exited()).await;
            // The process must not block after its client has left.
            while output.next().await.is_some() {}
            self.exec.exited().await;
            drop(client);
        };
        let end = async {
            self.finish(started.pid, self.runtime.control.exit_code(process).await);
            if let Err(error) = self.runtime.execs.remove_exec(process).await {
                tracing::debug!(
                    container = process.container,
                    error = with_causes(&error),
                    "cannot remove an exec"
                );
            }
        };
        // The end of a terminal's input would hang the terminal up.
        let input = streams::send_input(&self.runtime, process, input, !self.config.tty);
        tokio::select! {
            _ = futures_util::future::join(output, end) => {}
            () = input.then(|()| pending()) => {}
        }
    }

    async fn fail(&self, error: &crate::Error, client: OutputSender) {
        let reason = with_causes(error);
        let is_missing = reason.contains("exec: ")
            && ["not found", "no such file"].iter().any(|words| reason.contains(words));
        self.finish(0, if is_missing { NOT_FOUND } else { NOT_EXECUTABLE });
        send_reason(client, &format!("OCI runtime exec failed: {reason}")).await;
    }

    fn finish(&self, pid: u32, code: u32) {
        let details = [("execID", self.exec.id.clone()), ("exitCode", code.to_string())];
        self.exec.container.events.publish(&self.events, "exec_die", &details);
        self.records.lock().unpin(&self.exec.id);
        self.exec.state.send_replace(ExecState::Exited { pid, code });
    }
}

/// Ends the output of an exec that was not started.
async fn send_reason(client: OutputSender, reason: &str) {
    let data = format!("{reason}\r\n").into_bytes();
    // The client may have left.
    let _ = client.send(Ok(Chunk { source: LogSource::Stdout, data })).await;
}
