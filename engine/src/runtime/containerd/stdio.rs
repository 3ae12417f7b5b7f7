//! Connects the standard streams of a container to its logger and to attached clients.
//!
//! The logger has the output and the shim keeps the input open, so both go on while swarmd does not run.
//!
//! Invariant: a client that attaches before the start is connected before the first instruction of the container.

use std::collections::HashMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use containerd_api::tasks::{CloseIoRequest, CreateTaskRequest, ResizePtyRequest};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use proto::log_driver::{LogConfig, Tag};
use serde::Serialize;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::sync::oneshot;

use super::inventory::Inventory;
use super::record::{Record, SavedSpec};
use crate::Error;
use crate::containerd::{Client, failed, or_absent};
use crate::logs::live::{self, Chunk, Output};
use crate::logs::{self, ATTRIBUTES, LogQuery, Logs, Origin, remote, timestamp};
use crate::owner::TASK_NAME_LABEL;
use crate::runtime::fifo::{self, Fifo};
use crate::runtime::{Config, ContainerConfig, ProcessId, TerminalSize, files};

const STDIN: &str = "stdin";
/// The files with the names of a user's container, and with the settings of a remote log driver.
const NAMES: &str = "names.json";
const REMOTE: &str = "remote.json";
/// The clients that wait for the start of a container, by its id.
pub(super) type Waiting = Mutex<HashMap<String, Vec<oneshot::Sender<Output>>>>;

/// Keeps the named pipes of a logger open until the shim has opened them.
pub(super) type HeldPipes = Vec<(Fifo, pipe::Receiver)>;

pub struct Stdio {
    pub(super) client: Client,
    pub(super) config: Arc<Config>,
    pub(super) inventory: Arc<Inventory>,
    pub(super) logs: Logs,
    pub(super) waiting: Waiting,
}

impl Stdio {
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
        self.logs.read(id, query).map_ok(|line| Chunk { source: line.source, data: line.data }).boxed()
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
        let mut settings = self.logger_settings(process.container, record).await?;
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

    async fn logger_settings(&self, id: &str, record: &Record) -> Result<Vec<(&'static str, String)>, Error> {
        let invalid = |reason: String| Error::config("log driver", reason);
        let LogConfig { files, remote, tag } = logs::config(&record.log_driver, &record.log_options)
            .map_err(|error| invalid(error.to_string()))?;
        if !record.log_options.is_empty() {
            self.save_attributes(id, record).await?;
        }
        let mut settings = vec![("dir", text(&self.config.log_dir(id)))];
        if let Some(files) = files {
            let limits = record.log_limits.unwrap_or(self.config.log_limits);
            settings.push(("max-size", files.max_bytes.unwrap_or(limits.max_bytes).to_string()));
            settings.push(("max-file", files.max_files.unwrap_or(limits.max_files).to_string()));
            settings.extend(files.compress.then(|| ("compress", true.to_string())));
        } else {
            settings.push(("discard", true.to_string()));
        }
        // Without files, the socket is the only way to attach.
        if record.attachable || files.is_none() {
            settings.push(("attach", text(&self.create_io_dir(id)?)));
        }
        settings.push(("terminal", record.tty.to_string()));
        if let Some(remote) = remote {
            remote::check(&remote).map_err(|error| invalid(error.to_string()))?;
            let saved = self.remote_settings(id, record, &tag.unwrap_or_default()).await?;
            settings.push(("remote", text(&self.save_json(id, REMOTE, &saved)?)));
        }
        Ok(settings)
    }

    async fn save_attributes(&self, id: &str, record: &Record) -> Result<(), Error> {
        let container = self.inventory.existing(id).await?;
        let spec = SavedSpec::of(&container);
        let attributes = logs::attributes(&record.log_options, &record.labels, spec.env());
        if attributes.is_empty() {
            return Ok(());
        }
        let directory = self.config.log_dir(id);
        std::fs::create_dir_all(&directory).map_err(Error::io("create", &directory))?;
        write_json(&directory.join(ATTRIBUTES), &attributes)
    }

    /// The variables are those of the saved specification, which has no secrets.
    async fn remote_settings(&self, id: &str, record: &Record, tag: &Tag) -> Result<remote::Settings, Error> {
        let container = self.inventory.existing(id).await?;
        let spec = SavedSpec::of(&container);
        let saved = std::fs::read(self.io_dir(id).join(NAMES)).ok();
        let names = saved.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_else(|| Origin {
            name: record.labels.get(TASK_NAME_LABEL).map_or(id, String::as_str).to_owned(),
            image_id: container.image.split_once('@').unwrap_or_default().1.to_owned(),
            image: container.image.clone(),
            ..Origin::default()
        });
        let created = container.created_at.and_then(|time| time.try_into().ok()).map(timestamp::format);
        let origin = Origin {
            id: id.to_owned(),
            command: spec.args().join(" "),
            created: created.unwrap_or_default(),
            ..names
        };
        Ok(remote::Settings {
            driver: record.log_driver.clone(),
            options: record.log_options.clone(),
            tag: origin.expand(tag, &record.labels),
            attributes: logs::attributes(&record.log_options, &record.labels, spec.env()),
            origin,
        })
    }

    /// Saves the names of a user's container for its log driver, since containerd does not know them. They count from
    /// the next start on.
    pub fn save_names(
        &self,
        config: &ContainerConfig,
        name: &str,
        image: &str,
        image_id: &str,
    ) -> Result<(), Error> {
        if !LogConfig::parse(&config.log_driver, &config.log_options).is_ok_and(|log| log.remote.is_some()) {
            return Ok(());
        }
        let names =
            Origin { name: name.into(), image: image.into(), image_id: image_id.into(), ..Origin::default() };
        self.save_json(&config.id, NAMES, &names).map(drop)
    }

    fn save_json(&self, id: &str, name: &str, value: &impl Serialize) -> Result<PathBuf, Error> {
        let path = self.create_io_dir(id)?.join(name);
        write_json(&path, value)?;
        Ok(path)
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

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let file = std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(&serde_json::to_vec(value)?)).map_err(Error::io("write", path))
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Returns when the logger has opened its pipes. Tokio reaps it when it ends.
async fn start_logger(program: &Path, settings: Vec<(&str, String)>) -> io::Result<()> {
    let mut command = Command::new(program);
    for (key, value) in settings {
        command.args([key, &value]);
    }
    // An interrupt from the terminal of swarmd does not reach the logger.
    command.env_clear().current_dir("/").process_group(0);
    let mut logger = command
        .stdin(std::process::Stdio::null())
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()?;
    if logger.stdout.as_mut().expect("it is piped").read_u8().await.is_ok() {
        return Ok(());
    }
    let output = logger.wait_with_output().await?;
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// Encodes a path for a URL.
fn percent_encode(path: &Path) -> String {
    let text = path.to_string_lossy();
    text.bytes().fold(String::new(), |encoded, byte| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'/' | b'-' | b'_' | b'.' | b'~' => {
            encoded + &char::from(byte).to_string()
        }
        _ => format!("{encoded}%{byte:02X}"),
    })
}
