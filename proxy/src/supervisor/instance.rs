//! One process of the proxy, as the daemon sees it.
//!
//! A successor has its own socket until its predecessor has retired. So a daemon that crashes in between loses neither of them.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use imbl::ordmap::DiffItem;
use proto::route::proxy_command::Kind;
use proto::route::{ProxyCommand, ProxySettings, ProxyStatus, RoutedService};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::timeout;

use super::config::{Config, Routes};
use crate::control::Control;
use crate::process::NAME;

pub const ERROR_LOG: &str = "error.log";

/// It also names a binary that an upgrade has replaced.
const OWN_BINARY: &str = "/proc/self/exe";

const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Instance {
    /// The removed tasks that had open requests at the last update.
    pub busy_tasks: Vec<String>,
    control: Control,
    pidfd: OwnedFd,
    runs_own_binary: bool,
    listeners: usize,
    /// `None` until this daemon has sent the routes.
    routes: Option<Routes>,
}

impl Instance {
    /// Returns the proxy of an earlier daemon, with its sockets.
    pub async fn adopt(config: &Config) -> Option<(Self, Vec<TcpListener>)> {
        let current = Self::connect(&config.socket).await.ok();
        let Ok(successor) = Self::connect(&successor_socket(config)).await else { return current };
        promote_successor(config, current.map(|(instance, _)| instance)).await.ok()?;
        Some(successor)
    }

    /// Returns once the new process serves requests.
    pub async fn start(config: &Config, listeners: &[TcpListener], routes: &Routes) -> io::Result<Self> {
        let path = successor_socket(config);
        let logs = config.access_log_directory();
        DirBuilder::new().recursive(true).mode(0o700).create(&logs)?;
        let _ = fs::remove_file(&path);
        let socket = UnixListener::bind(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        let stream = UnixStream::connect(&path).await?;
        // Tokio reaps a child whose handle is dropped.
        let child = Command::new(OWN_BINARY)
            .arg0(NAME)
            .env_clear()
            .arg(&logs)
            .stdin(OwnedFd::from(socket))
            .stdout(Stdio::null())
            .stderr(File::options().create(true).append(true).open(config.directory.join(ERROR_LOG))?)
            .process_group(0)
            .spawn()?;
        if let Some((cgroup, pid)) = config.cgroup.as_ref().zip(child.id()) {
            fs::write(cgroup.join("cgroup.procs"), pid.to_string())?;
        }
        let (mut instance, _) = timeout(ANSWER_TIMEOUT, Self::greet(Control(stream), listeners)).await??;
        instance.update(routes).await?;
        tracing::info!(pid = child.id(), "started the proxy for routes");
        Ok(instance)
    }

    async fn connect(socket: &Path) -> io::Result<(Self, Vec<TcpListener>)> {
        timeout(ANSWER_TIMEOUT, Self::greet(Control(UnixStream::connect(socket).await?), &[])).await?
    }

    async fn greet(mut control: Control, offered: &[TcpListener]) -> io::Result<(Self, Vec<TcpListener>)> {
        control.send_listeners(offered).await?;
        let received = control.receive_listeners().await?;
        control.send(&ProxyCommand::default()).await?;
        let ProxyStatus { pid, .. } = control.receive().await?;
        let process = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
        let binary = |path: &str| fs::metadata(path).map(|file| (file.dev(), file.ino()));
        let instance = Self {
            busy_tasks: Vec::new(),
            control,
            pidfd: pidfd_open(process, PidfdFlags::empty())?,
            runs_own_binary: binary(&format!("/proc/{pid}/exe")).ok() == Some(binary(OWN_BINARY)?)
                || !offered.is_empty(),
            listeners: offered.len() + received.len(),
            routes: None,
        };
        Ok((instance, received))
    }

    pub fn is_current(&self, listeners: &[TcpListener]) -> bool {
        self.runs_own_binary && self.listeners == listeners.len()
    }

    pub async fn update(&mut self, routes: &Routes) -> io::Result<()> {
        let before = self.routes.replace(routes.clone());
        let mut command = ProxyCommand::default();
        command.set_kind(if before.is_some() { Kind::Update } else { Kind::Replace });

        if before.as_ref().is_none_or(|before| before.settings != routes.settings) {
            command.settings = Some(ProxySettings::clone(&routes.settings));
        }
        for difference in before.unwrap_or_default().services.diff(&routes.services) {
            match difference {
                DiffItem::Add(_, new) | DiffItem::Update { new: (_, new), .. } => {
                    command.set.push(RoutedService::clone(new));
                }
                DiffItem::Remove(id, _) => command.removed.push(id.to_string()),
            }
        }
        self.busy_tasks = self.call(&command).await?.busy_task_ids;
        Ok(())
    }

    pub async fn ask(&mut self, kind: Kind) -> io::Result<ProxyStatus> {
        self.call(&ProxyCommand { kind: kind.into(), ..ProxyCommand::default() }).await
    }

    /// Afterwards the process accepts no connection, even if the call has failed.
    pub async fn end(mut self, how: Kind) {
        let _ = self.ask(how).await;
    }

    pub async fn exited(&mut self) {
        self.control.closed().await;
    }

    /// A proxy that does not answer is killed, because it would keep serving outdated routes.
    async fn call(&mut self, command: &ProxyCommand) -> io::Result<ProxyStatus> {
        let exchange = async {
            self.control.send(command).await?;
            self.control.receive().await
        };
        let answer = timeout(ANSWER_TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into()));
        answer.inspect_err(|_| _ = pidfd_send_signal(&self.pidfd, Signal::KILL))
    }
}

pub async fn promote_successor(config: &Config, predecessor: Option<Instance>) -> io::Result<()> {
    if let Some(predecessor) = predecessor {
        predecessor.end(Kind::Retire).await;
    }
    fs::rename(successor_socket(config), &config.socket)
}

fn successor_socket(config: &Config) -> PathBuf {
    config.socket.with_extension("next")
}
