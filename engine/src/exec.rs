//! Reaches into containers of any owner: their input and output, further processes, their files and their ports. See `docs/guides/containers.md`.

mod archive;
mod attach;
mod changes;
mod extract;
mod files;
mod port;
mod process;
mod records;
mod state;
mod streams;
mod token_execs;
mod top;

use std::io;
use std::sync::Arc;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::task::JoinSet;

pub use attach::AttachOptions;
pub use changes::Change;
pub use extract::ExtractOptions;
pub use files::{Download, PathStat};
pub use state::{Exec, ExecState};
pub use streams::Streams;
pub use token_execs::TokenExecs;
pub use top::ProcessTable;

use super::events::{ContainerEvents, Events};
use crate::runtime::Usage;
use crate::runtime::containerd::Containerd;
use records::ExecRecords;

/// A container, as its owner knows it at the time of a request.
#[derive(Debug, Clone, Default)]
pub struct Target {
    pub id: String,
    pub name: String,
    pub tty: bool,
    pub open_stdin: bool,
    pub stdin_once: bool,
    /// The main process, while it runs.
    pub pid: u32,
    pub is_running: bool,
    pub is_paused: bool,
    pub events: ContainerEvents,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Runtime(#[from] crate::Error),
    #[error("container {name} is paused: unpause it first")]
    Paused { name: String },
    #[error("No such exec instance: {id}")]
    NoSuchExec { id: String },
    #[error("exec {id} has already run or is running: create a new one")]
    ExecStarted { id: String },
    #[error("exec {id} is not running")]
    ExecNotRunning { id: String },
    #[error("cannot list the processes with ps: {reason}")]
    Ps { reason: String },
    #[error("nothing listens on port {port}")]
    NoListener { port: u16 },
    #[error("cannot connect to port {port}")]
    Port { port: u16, source: io::Error },
    #[error("Could not find the file {path} in container {id} ({name})")]
    NoSuchFile { path: String, id: String, name: String },
    #[error("cannot {action} {path} in container {name}")]
    File { action: &'static str, path: String, name: String, source: io::Error },
}

/// A handle. Dropping the last one ends all attaches; the processes keep running.
#[derive(Clone)]
pub struct Processes {
    runtime: Arc<Containerd>,
    events: Events,
    execs: Arc<Mutex<ExecRecords>>,
    tasks: Arc<Mutex<JoinSet<()>>>,
    pub(crate) of_tokens: TokenExecs,
}

impl Processes {
    pub fn new(runtime: Arc<Containerd>, events: Events) -> Self {
        let of_tokens = TokenExecs::new(runtime.exec_root().join("token-execs"));
        Self { runtime, events, execs: Arc::default(), tasks: Arc::default(), of_tokens }
    }

    /// Ends the attaches that wait for the start of a container, and forgets its execs. Output that is under way arrives.
    pub fn release(&self, id: &str) {
        self.runtime.stdio.release(id);
        self.execs.lock().remove_of(id);
    }

    /// `None` if the container does not run.
    pub async fn usage(&self, id: &str) -> Result<Option<Usage>, Error> {
        Ok(self.runtime.control.usage(id).await?)
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(work.boxed());
    }
}

impl Target {
    fn check_running(&self) -> Result<(), Error> {
        if self.is_running { Ok(()) } else { Err(crate::Error::NotRunning { id: self.id.clone() }.into()) }
    }

    fn check_not_paused(&self) -> Result<(), Error> {
        if self.is_paused { Err(Error::Paused { name: self.name.clone() }) } else { Ok(()) }
    }
}
