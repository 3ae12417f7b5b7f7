//! Executes a further process in a container that runs.

use std::sync::Arc;
use std::time::Duration;

use containerd_api::tasks::{DeleteProcessRequest, ExecProcessRequest, StartRequest};
use futures_util::{StreamExt, stream};
use prost_types::Any;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tonic::{Code, Request, Status};

use super::barriers::Barriers;
use super::inventory::Inventory;
use super::pause_locks::PauseLocks;
use super::record::{Record, SavedSpec};
use super::stdio::Stdio;
use super::task_error::not_started;
use crate::Error;
use crate::blocking::blocking;
use crate::containerd::{Client, failed, lost, or_absent};
use crate::logs::LogSource;
use crate::logs::live::{Chunk, Output};
use crate::runtime::fifo::Fifo;
use crate::runtime::{ExecConfig, ProcessId, rootfs, spec};

const PROCESS_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/Process";
/// The address of an output that nobody reads. With an empty address, the shim opens `/dev/null` read-only, and writes fail.
const DISCARD: &str = "file:///dev/null";
/// The capacity of a pipe.
const READ_BYTES: usize = 64 << 10;
/// The time for which the children of a process that has ended may keep its output open, as in Docker.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A process that was started. It must be [removed](Containerd::remove_exec) after its end.
pub struct StartedExec {
    pub pid: u32,
    /// The process blocks unless this is read.
    pub output: Output,
    /// The input can be opened as long as this exists.
    _stdin: Option<Fifo>,
}

pub struct Execs {
    pub(super) client: Client,
    pub(super) inventory: Arc<Inventory>,
    pub(super) stdio: Arc<Stdio>,
    pub(super) pause_locks: Arc<PauseLocks>,
    pub(super) barriers: Arc<Barriers>,
}

impl Execs {
    /// # Errors
    /// A program that cannot be executed is [`Error::Start`].
    pub async fn start_exec(
        &self,
        process: ProcessId<'_>,
        config: &ExecConfig,
    ) -> Result<StartedExec, Error> {
        let _permit = self.barriers.permit(process.container).await?;
        let spec = self.exec_spec(process.container, config).await?;
        // The shim takes both outputs or none. Without any, the process does not depend on swarmd.
        let has_output = config.tty || config.stdin || config.stdout || config.stderr;
        self.stdio.create_io_dir(process.container)?;
        let create =
            |stream, is_needed: bool| is_needed.then(|| self.stdio.create_pipe(process, stream)).transpose();
        let stdin = create("stdin", config.stdin)?;
        let (stdout, stderr) = (create("stdout", has_output)?, create("stderr", has_output && !config.tty)?);
        let mut outputs = Vec::new();
        for (source, fifo) in [(LogSource::Stdout, &stdout), (LogSource::Stderr, &stderr)] {
            if let Some(fifo) = fifo {
                outputs.push(chunks(source, fifo.open_receiver()?));
            }
        }
        let (container_id, exec_id) = (process.container.to_owned(), process.exec.to_owned());
        let address = |fifo: &Option<Fifo>| match has_output {
            true => Fifo::address(fifo.as_ref()),
            false => DISCARD.to_owned(),
        };
        let request = ExecProcessRequest {
            container_id: container_id.clone(),
            exec_id: exec_id.clone(),
            stdin: Fifo::address(stdin.as_ref()),
            stdout: address(&stdout),
            stderr: address(&stderr),
            terminal: config.tty,
            spec: Some(spec),
        };
        let mut tasks = self.client.tasks();
        tasks.exec(request).await.map_err(|status| not_begun(process.container, status))?;

        let request = StartRequest { container_id, exec_id };
        match self.pause_locks.starting(process.container, tasks.start(request)).await {
            Ok(answer) => Ok(StartedExec {
                pid: answer.into_inner().pid,
                output: stream::select_all(outputs).boxed(),
                _stdin: stdin,
            }),
            Err(status) => {
                // Whatever stays is removed with the container's task.
                let _ = self.remove_exec(process).await;
                Err(not_begun(process.container, status))
            }
        }
    }

    /// Frees a process that has ended, and ends its output. If its children keep that open, they get two seconds.
    pub async fn remove_exec(&self, process: ProcessId<'_>) -> Result<(), Error> {
        let request = DeleteProcessRequest {
            container_id: process.container.to_owned(),
            exec_id: process.exec.to_owned(),
        };
        // Newer shims wait for ten seconds, or until the deadline of the request.
        let mut limited = Request::new(request.clone());
        limited.set_timeout(DRAIN_TIMEOUT);
        let mut tasks = self.client.tasks();
        let mut deleted = or_absent(tasks.delete_process(limited).await);
        if deleted.is_err() {
            // On a busy node, the deadline may pass before the request reaches the shim.
            deleted = or_absent(tasks.delete_process(request).await);
        }
        deleted.map_err(failed("remove a process")).map(drop)
    }

    pub(super) async fn exec_spec(&self, id: &str, config: &ExecConfig) -> Result<Any, Error> {
        let container = self.inventory.existing(id).await?;
        let user = match config.user.as_str() {
            "" => None,
            name => Some(self.resolve_user(id, name, &Record::of(&container).groups).await?),
        };
        let unreadable = || Error::config("container", "its OCI specification cannot be read");
        let first = SavedSpec::of(&container).process().ok_or_else(unreadable)?.clone();
        Ok(spec::encode(PROCESS_TYPE, &spec::exec_process(first, config, user.as_ref())?))
    }

    /// Fails if the running container lacks the user or group in `name`.
    pub async fn check_user(&self, id: &str, name: &str) -> Result<(), Error> {
        self.resolve_user(id, name, &[]).await.map(drop)
    }

    async fn resolve_user(&self, id: &str, name: &str, groups: &[String]) -> Result<spec::User, Error> {
        // The container may have users that its image lacks.
        let root = format!("/proc/{}/root", self.inventory.running_pid(id).await?);
        let accounts = blocking(move || rootfs::read_accounts(root.as_ref())).await?;
        spec::resolve_user(name, groups, &accounts)
    }
}

pub(super) fn not_begun(id: &str, status: Status) -> Error {
    match status.code() {
        Code::NotFound if !lost(&status) => Error::NotRunning { id: id.to_owned() },
        _ => not_started(status),
    }
}

fn chunks(source: LogSource, mut pipe: pipe::Receiver) -> Output {
    let chunks = async_stream::try_stream! {
        let mut buffer = Vec::with_capacity(READ_BYTES);
        while pipe.read_buf(&mut buffer).await? > 0 {
            yield Chunk { source, data: buffer.clone() };
            buffer.clear();
        }
    };
    chunks.boxed()
}
