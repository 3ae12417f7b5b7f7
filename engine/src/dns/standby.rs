//! The process that answers DNS queries while no daemon runs. See `docs/internals/self-healing.md`.
//!
//! It goes through two states:
//!
//! 1. *Following*: its daemon's `feed` sends it the sandboxes' sockets and all names. It reads no query.
//! 2. *Serving*: that connection has ended. It answers queries, and lends the sockets to each new daemon, whose
//!    `takeover` releases them one by one. It exits when none is left.
//!
//! The feed comes from the same binary. The takeover may come from any later release, so its messages never change:
//! each is the key of a sandbox, and an empty one ends the list.

mod channel;
pub(super) mod feed;
mod message;
pub mod takeover;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use netdriver::{Namespaces, ResolverSockets, SandboxKey};
use parking_lot::Mutex;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::server::{self, ServerConfig, Shared, Shutdown, TaskServer};
use super::zones::Zones;
use channel::Channel;
use message::Message;

const NAME: &str = "swarm-dns";
/// While it serves, the standby checks this often whether it is still needed.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

/// The paths that the daemon and its standby share.
#[derive(Debug, Clone)]
pub struct Paths {
    /// The directory in which each standby listens for the next daemon.
    pub directory: PathBuf,
    pub netns_dir: PathBuf,
    /// The socket on which any release of the daemon listens.
    pub daemon_socket: PathBuf,
}

/// Runs the standby if the process was started under its name. Its standard input is the connection to the daemon.
pub fn run_if_invoked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == NAME)?;
    let mut path = || arguments.next().map(PathBuf::from);
    let paths = Paths { directory: path()?, netns_dir: path()?, daemon_socket: path()? };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ran = runtime.and_then(|runtime| runtime.block_on(run(&paths)));
    Some(if ran.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn run(paths: &Paths) -> io::Result<()> {
    let parent = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
    let daemon = Channel::from_std(io::stdin().as_fd().try_clone_to_owned()?.into())?;

    // The next daemon may start before this process has noticed the end of its own.
    let socket = paths.directory.join(std::process::id().to_string());
    let _ = std::fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket)?;

    let namespaces = Arc::new(Namespaces::new(Arc::new(netdriver::Config::new(&paths.netns_dir))));
    let shared = Arc::new(Shared::new(namespaces.clone(), Zones::default(), Path::new(super::RESOLV_CONF)));
    let sandboxes = follow(&daemon, &shared).await;

    let standby = Standby::start(sandboxes, &shared);
    standby.serve(&listener, &namespaces, || is_foreign_daemon(&paths.daemon_socket, parent)).await;
    std::fs::remove_file(&socket)
}

/// Returns the sandboxes that the daemon has when its connection ends.
async fn follow(daemon: &Channel, shared: &Shared) -> BTreeMap<SandboxKey, (ServerConfig, Vec<OwnedFd>)> {
    let mut sandboxes = BTreeMap::new();
    while let Ok((bytes, descriptors)) = daemon.receive().await {
        match Message::decode(&bytes) {
            Some(Message::Sandbox(key, Some(config))) => {
                _ = sandboxes.insert(key.into(), (config, descriptors));
            }
            Some(Message::Sandbox(key, None)) => _ = sandboxes.remove(&SandboxKey::from(key)),
            Some(Message::Zone(network, Some(difference))) => {
                shared.zones.change(&network.into(), difference.0);
            }
            Some(Message::Zone(network, None)) => shared.zones.remove(&network.into()),
            Some(Message::Container(id, Some(members))) => shared.local_names.publish(&id, members),
            Some(Message::Container(id, None)) => shared.local_names.remove(&id),
            None => {}
        }
    }
    sandboxes
}

/// Returns whether another daemon than `parent` runs. It would wait for the sandboxes' ports in vain.
async fn is_foreign_daemon(socket: &Path, parent: Option<i32>) -> bool {
    let listener = UnixStream::connect(socket).await.and_then(|stream| stream.peer_cred());
    listener.is_ok_and(|credentials| credentials.pid() != parent)
}

struct Standby {
    sandboxes: Mutex<BTreeMap<SandboxKey, (Arc<ResolverSockets>, Shutdown)>>,
    servers: TaskTracker,
}

impl Standby {
    fn start(sandboxes: BTreeMap<SandboxKey, (ServerConfig, Vec<OwnedFd>)>, shared: &Arc<Shared>) -> Self {
        let servers = TaskTracker::new();
        let started = sandboxes.into_iter().filter_map(|(key, (config, descriptors))| {
            let sockets = Arc::new(ResolverSockets::try_from(descriptors).ok()?);
            let shutdown = Shutdown::new(&CancellationToken::new());
            let server = Arc::new(TaskServer::new(shared.clone(), &key, Arc::new(config)));
            servers.spawn(server::serve(server, sockets.clone(), shutdown.clone()));
            Some((key, (sockets, shutdown)))
        });
        Self { sandboxes: Mutex::new(started.collect()), servers }
    }

    async fn serve<F>(&self, listener: &UnixListener, namespaces: &Namespaces, is_replaced: impl Fn() -> F)
    where
        F: Future<Output = bool>,
    {
        while !self.sandboxes.lock().is_empty() {
            // A daemon that knows standbys connects before it listens, so it is accepted below.
            let is_replaced = is_replaced().await;
            match timeout(CHECK_PERIOD, listener.accept()).await {
                // If this daemon fails, another one will come.
                Ok(Ok((successor, _))) => drop(self.lend(&Channel(successor)).await),
                _ => self.release(|key| is_replaced || !namespaces.sandbox_path(key).exists()),
            }
        }
        self.servers.close();
        self.servers.wait().await;
    }

    /// Sends all sockets to a daemon, and stops serving those that it releases.
    async fn lend(&self, successor: &Channel) -> io::Result<()> {
        let sandboxes = self.sandboxes.lock().clone();
        for (key, (sockets, _)) in sandboxes {
            successor.send(key.as_str().as_bytes(), &sockets.descriptors()).await?;
        }
        successor.send(&[], &[]).await?;

        while !self.sandboxes.lock().is_empty() {
            let (released, _) = successor.receive().await?;
            let key = SandboxKey::from(String::from_utf8_lossy(&released).into_owned());
            if let Some((_, shutdown)) = self.sandboxes.lock().remove(&key) {
                shutdown.graceful.cancel();
            }
        }
        Ok(())
    }

    fn release(&self, condition: impl Fn(&SandboxKey) -> bool) {
        let mut sandboxes = self.sandboxes.lock();
        sandboxes
            .extract_if(.., |key, _| condition(key))
            .for_each(|(_, (_, shutdown))| shutdown.graceful.cancel());
    }
}
