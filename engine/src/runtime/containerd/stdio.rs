//! Connects the standard streams of a container to its logger and to attached clients.
//!
//! The logger has the output and the shim keeps the input open, so both go on while swarmd does not run.
//!
//! Invariant: a client that attaches before the start is connected before the first instruction of the container.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use containerd_client::services::v1::{CloseIoRequest, CreateTaskRequest, ResizePtyRequest, WaitRequest};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::sync::oneshot;

use super::record::Record;
use super::{Containerd, end, percent_encode};
use crate::logs::LogQuery;
use crate::logs::live::{self, Chunk, Output};
use crate::runtime::client::{failed, lost, or_absent};
use crate::runtime::fifo::{self, Fifo};
use crate::runtime::{Error, Runtime, files};

const STDIN: &str = "stdin";

/// The clients that wait for the start of a container, by its id.
pub(super) type Waiting = Mutex<HashMap<String, Vec<oneshot::Sender<Output>>>>;

/// The first process of a container, or one that was executed in it.
#[derive(Debug, Clone, Copy)]
pub struct ProcessId<'a> {
    pub container: &'a str,
    /// Empty for the first process.
    pub exec: &'a str,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TerminalSize {
    pub height: u16,
    pub width: u16,
}

/// Keeps the named pipes of a logger open until the shim has opened them.
pub(super) type HeldPipes = Vec<(Fifo, pipe::Receiver)>;

impl Containerd {
    /// Returns the output of a container from now on. For one that does not run, it is that of the next run. The receiver
    /// fails after [`release`](Self::release).
    pub async fn attach(&self, id: &str, is_running: bool) -> oneshot::Receiver<Output> {
        let (sender, receiver) = oneshot::channel();
        let (waiter, at_start) = oneshot::channel();
        if !is_running {
            let mut waiting = self.waiting.lock();
            let waiters = waiting.entry(id.to_owned()).or_default();
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(waiter);
        }
        // A start may be under way, and past the point at which it connects the waiting clients.
        let output = match live::connect(&self.io_dir(id)).await {
            Ok(output) => output,
            Err(_) if !is_running => return at_start,
            Err(_) => self.logged_output(id, LogQuery { tail: Some(0), follow: true, ..LogQuery::default() }),
        };
        let _ = sender.send(output);
        receiver
    }

    pub fn logged_output(&self, id: &str, query: LogQuery) -> Output {
        self.logs(id, query).map_ok(|line| Chunk { source: line.source, data: line.data }).boxed()
    }

    /// Lets the clients go that wait for the start of a container.
    pub fn release(&self, id: &str) {
        self.waiting.lock().remove(id);
    }

    /// Fails if the process has no standard input, or if that was closed.
    pub async fn open_stdin(&self, process: ProcessId<'_>) -> io::Result<pipe::Sender> {
        fifo::open_sender(&self.pipe_path(process, STDIN)).await
    }

    /// The process reads the end of its input once all senders are dropped as well.
    pub async fn close_stdin(&self, process: ProcessId<'_>) -> Result<(), Error> {
        let _ = std::fs::remove_file(self.pipe_path(process, STDIN));
        let request = CloseIoRequest {
            container_id: process.container.to_owned(),
            exec_id: process.exec.to_owned(),
            stdin: true,
        };
        or_absent(self.client.tasks().close_io(request).await)
            .map_err(failed("close the standard input"))
            .map(drop)
    }

    pub async fn resize(&self, process: ProcessId<'_>, size: TerminalSize) -> Result<(), Error> {
        let request = ResizePtyRequest {
            container_id: process.container.to_owned(),
            exec_id: process.exec.to_owned(),
            width: size.width.into(),
            height: size.height.into(),
        };
        let resized = or_absent(self.client.tasks().resize_pty(request).await)
            .map_err(failed("resize the terminal"))?;
        resized.map(drop).ok_or_else(|| Error::NotRunning { id: process.container.to_owned() })
    }

    /// Waits for the exit code of a process, also over a restart of containerd. It frees nothing.
    pub async fn exit_code(&self, process: ProcessId<'_>) -> u32 {
        loop {
            let request =
                WaitRequest { container_id: process.container.to_owned(), exec_id: process.exec.to_owned() };
            match self.client.tasks().wait(request).await {
                Ok(answer) => return answer.into_inner().exit_status,
                Err(status) if lost(&status) => tokio::time::sleep(end::RETRY).await,
                // The task was removed, which kills all its processes.
                Err(_) => return end::KILLED,
            }
        }
    }

    pub(super) fn io_dir(&self, id: &str) -> PathBuf {
        files::directory(&self.config.container_dir(id)).join("io")
    }

    /// Fails if the container was removed, so that nothing of it is created again.
    pub(super) fn create_io_dir(&self, id: &str) -> Result<PathBuf, Error> {
        let directory = self.io_dir(id);
        match std::fs::create_dir(&directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(Error::io("create", directory)(error))
            }
            _ => Ok(directory),
        }
    }

    fn pipe_path(&self, process: ProcessId<'_>, stream: &str) -> PathBuf {
        self.io_dir(process.container).join(format!("{stream}{}", process.exec))
    }

    pub(super) fn create_pipe(&self, process: ProcessId<'_>, stream: &str) -> Result<Fifo, Error> {
        Fifo::create(self.pipe_path(process, stream))
    }

    /// Sets the addresses of the standard streams in `task`.
    pub(super) async fn prepare_stdio(
        &self,
        task: &mut CreateTaskRequest,
        record: &Record,
    ) -> Result<HeldPipes, Error> {
        let process = ProcessId { container: &task.container_id, exec: "" };
        let limits = record.log_limits.unwrap_or(self.config.log_limits);
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let mut settings = vec![
            ("dir", text(&self.config.log_dir(process.container))),
            ("max-size", limits.max_bytes.to_string()),
            ("max-file", limits.max_files.to_string()),
        ];
        if record.attachable {
            settings.push(("attach", text(&self.create_io_dir(process.container)?)));
            settings.push(("terminal", record.tty.to_string()));
        }
        if record.open_stdin {
            let path = self.pipe_path(process, STDIN);
            fifo::create(&path)?;
            task.stdin = text(&path);
        }
        let mut held = Vec::new();
        if record.open_stdin && !record.tty {
            for (stream, address) in [("stdout", &mut task.stdout), ("stderr", &mut task.stderr)] {
                let fifo = self.create_pipe(process, stream)?;
                *address = text(fifo.path());
                settings.push((stream, address.clone()));
                let ends = fifo.hold_open()?;
                held.push((fifo, ends));
            }
            start_logger(&self.config.logger, settings)
                .await
                .map_err(Error::io("start", &self.config.logger))?;
        } else {
            let query =
                settings.iter().map(|(key, value)| format!("{key}={}", percent_encode(value.as_ref())));
            task.stdout = format!(
                "binary://{}?{}",
                percent_encode(&self.config.logger),
                Vec::from_iter(query).join("&")
            );
            task.stderr = if record.tty { String::new() } else { task.stdout.clone() };
        }
        Ok(held)
    }

    /// Call this when the logger runs and the container does not yet.
    pub(super) async fn connect_waiting(&self, id: &str) {
        let waiters = self.waiting.lock().remove(id);
        for waiter in waiters.into_iter().flatten().filter(|waiter| !waiter.is_closed()) {
            let output = live::connect(&self.io_dir(id)).await;
            let failed = |error| futures_util::stream::iter([Err(error)]).boxed();
            // The client may have left meanwhile.
            let _ = waiter.send(output.unwrap_or_else(failed));
        }
    }
}

/// Returns when the logger has opened its pipes. Tokio reaps it when it ends.
async fn start_logger(program: &Path, settings: Vec<(&str, String)>) -> io::Result<()> {
    let mut command = Command::new(program);
    for (key, value) in settings {
        command.args([key, &value]);
    }
    // An interrupt from the terminal of swarmd does not reach the logger.
    command.env_clear().current_dir("/").process_group(0);
    let mut logger = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if logger.stdout.as_mut().expect("it is piped").read_u8().await.is_ok() {
        return Ok(());
    }
    let output = logger.wait_with_output().await?;
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}
