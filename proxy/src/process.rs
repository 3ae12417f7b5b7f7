//! The proxy's process: gives up its privileges, and follows the daemon's commands.
//!
//! Its standard input is the listening control socket, and its argument is the directory of the access log.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{chroot, setgid, setgroups, setuid};
use proto::model::HTTPS_PORT;
use proto::route::proxy_command::Kind;
use proto::route::{ProxyCommand, ProxySettings, ProxyStatus, RoutedService};
use tokio::net::UnixListener;

use crate::control::Control;
use crate::server::{AccessLog, CPUS, ErrorLog, Server, Threads, load_dns_settings, load_system_cas};

pub const NAME: &str = "swarm-proxy";

/// The user and the group `nobody`.
const NOBODY: u32 = 65534;

/// The time that requests get after the last route is gone.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the proxy if the process was started under its name.
pub fn run_if_invoked() -> Option<ExitCode> {
    std::env::args_os().next().filter(|name| name == NAME)?;
    Some(
        run()
            .inspect_err(|error| eprintln!("{NAME}: {error}"))
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS),
    )
}

fn run() -> io::Result<()> {
    let socket = std::os::unix::net::UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let threads = *CPUS;
    std::env::set_current_dir(std::env::args_os().nth(1).unwrap_or_default())?;
    load_system_cas();
    load_dns_settings();
    confine()?;

    let (access_log, access_writer) = AccessLog::start("/".into());
    let (errors, error_writer) = ErrorLog::start(io::stderr().as_fd().try_clone_to_owned()?.into());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        Process {
            server: Server::new(Threads::start(threads)?, access_log, errors),
            listeners: Vec::new(),
            services: BTreeMap::new(),
            settings: None,
        }
        .run(UnixListener::from_std(socket)?)
        .await
    })?;

    // This drops the logs, which lets their writers finish.
    drop(runtime);
    for writer in [access_writer, error_writer] {
        writer.join().map_err(|_| io::Error::other("the writer of a log has panicked"))?;
    }
    Ok(())
}

fn confine() -> io::Result<()> {
    prctl::set_name(&std::ffi::CString::new(NAME)?)?;
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files)?;
    std::os::unix::fs::chown(".", Some(NOBODY), Some(NOBODY))?;
    chroot(".")?;
    setgroups(&[])?;
    setgid(NOBODY.into())?;
    setuid(NOBODY.into())?;
    prctl::set_no_new_privs()?;
    // Other processes of the same user must not read the keys.
    Ok(prctl::set_dumpable(false)?)
}

struct Process {
    server: Arc<Server>,
    /// Empty until the first routes have come.
    listeners: Vec<TcpListener>,
    /// The services by their ids, for the next daemon. Their keys must not be on disk.
    services: BTreeMap<String, RoutedService>,
    settings: Option<ProxySettings>,
}

impl Process {
    async fn run(mut self, socket: UnixListener) -> io::Result<()> {
        let grace = loop {
            let served = async { self.serve(Control(socket.accept().await?.0)).await };
            match served.await {
                Ok(grace) => break grace,
                Err(error) if self.listeners.is_empty() => return Err(error),
                // The daemon has gone, or this process has no file descriptor left for it.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        };
        // Standard input keeps the socket open, so closing it would leave a daemon waiting.
        rustix::net::shutdown(&socket, rustix::net::Shutdown::Both)?;
        let _ = tokio::time::timeout(grace, self.server.drained()).await;
        Ok(())
    }

    /// Follows one daemon. After a command to exit, it returns the time that connections still get.
    async fn serve(&mut self, mut control: Control) -> io::Result<Duration> {
        let mut offered = control.receive_listeners().await?;
        control.send_listeners(&self.listeners).await?;
        loop {
            let command: ProxyCommand = control.receive().await?;
            let mut status = ProxyStatus { pid: std::process::id(), ..ProxyStatus::default() };
            match command.kind() {
                Kind::Report => self.server.report(&mut status),
                Kind::Export => {
                    status.services = self.services.values().cloned().collect();
                    status.settings.clone_from(&self.settings);
                }
                Kind::Update | Kind::Replace => {
                    self.remember(&command);
                    self.server.update(command);
                    status.busy_task_ids = self.server.busy_tasks();
                    offered.drain(..).try_for_each(|listener| self.listen(listener))?;
                }
                kind @ (Kind::Retire | Kind::Stop) => {
                    self.listeners.clear();
                    self.server.stop_accepting().await;
                    let _ = control.send(&status).await;
                    return Ok(if kind == Kind::Stop { STOP_TIMEOUT } else { Duration::MAX });
                }
            }
            control.send(&status).await?;
        }
    }

    fn remember(&mut self, command: &ProxyCommand) {
        if command.settings.is_some() {
            self.settings.clone_from(&command.settings);
        }

        if command.kind() == Kind::Replace {
            self.services.clear();
        }
        for id in &command.removed {
            self.services.remove(id);
        }
        self.services.extend(command.set.iter().map(|service| (service.id.clone(), service.clone())));
    }

    fn listen(&mut self, listener: TcpListener) -> io::Result<()> {
        let has_tls = listener.local_addr()?.port() == HTTPS_PORT;
        self.server.listen(tokio::net::TcpListener::from_std(listener.try_clone()?)?, has_tls);
        self.listeners.push(listener);
        Ok(())
    }
}
