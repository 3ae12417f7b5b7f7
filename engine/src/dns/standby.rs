//! The process that answers DNS queries while the daemon does not. See `docs/internals/self-healing.md`.
//!
//! It goes through two states:
//!
//! 1. *Following*: its daemon's `feed` sends it the sandboxes' sockets and all names. When queries arrive, it knocks
//!    at the daemon. It reads them only while a knock is unanswered for too long.
//! 2. *Serving*: that connection has ended. It answers queries, and lends the sockets to each new daemon, whose
//!    `takeover` releases them one by one. It exits when none is left.
//!
//! The feed comes from the same binary. The takeover may come from any later release, so its messages never change:
//! each is the key of a sandbox, and an empty one ends the list.

mod channel;
pub(super) mod feed;
mod message;
mod sandboxes;
pub mod takeover;

use std::convert::Infallible;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use netdriver::Namespaces;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::server::Shared;
use super::zones::Zones;
use channel::Channel;
use message::Message;
use sandboxes::Sandboxes;

const NAME: &str = "swarm-dns";
/// While it serves, the standby checks this often whether it is still needed.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// A daemon that has not answered a knock for this long hangs.
const PATIENCE: Duration = Duration::from_millis(500);
/// Together with the patience, it is less than the second after which impatient resolvers give up.
const KNOCK_PAUSE: Duration = Duration::from_millis(250);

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
    let sandboxes = Sandboxes::new(shared.clone())?;
    let alive = Notify::new();
    tokio::select! {
        () = follow(&daemon, &shared, &sandboxes, &alive) => {}
        // After an error, the last messages may still have to be read.
        () = stand_in(&daemon, &sandboxes, &alive).then(|_| std::future::pending()) => {}
    }

    sandboxes.start_servers();
    while !sandboxes.is_empty() {
        // A daemon that knows standbys connects before it listens, so it is accepted below.
        let is_replaced = is_foreign_daemon(&paths.daemon_socket, parent).await;
        match timeout(CHECK_PERIOD, listener.accept()).await {
            // If this daemon fails, another one will come.
            Ok(Ok((successor, _))) => drop(lend(&sandboxes, &Channel(successor)).await),
            _ => sandboxes.retain(|key| !is_replaced && namespaces.sandbox_path(key).exists()),
        }
    }
    sandboxes.finish().await;
    std::fs::remove_file(&socket)
}

/// Applies the daemon's messages until its connection ends.
async fn follow(daemon: &Channel, shared: &Shared, sandboxes: &Sandboxes, alive: &Notify) {
    while let Ok((bytes, descriptors)) = daemon.receive().await {
        match Message::decode(&bytes) {
            Some(Message::Sandbox(key, Some(config))) => sandboxes.insert(key.into(), config, descriptors),
            Some(Message::Sandbox(key, None)) => sandboxes.remove(&key.into()),
            Some(Message::Zone(network, Some(difference))) => {
                shared.zones.change(&network.into(), difference.0);
            }
            Some(Message::Zone(network, None)) => shared.zones.remove(&network.into()),
            Some(Message::Container(id, Some(members))) => shared.local_names.publish(&id, members),
            Some(Message::Container(id, None)) => shared.local_names.remove(&id),
            Some(Message::Alive) => alive.notify_one(),
            None => {}
        }
    }
}

/// Answers queries for as long as the daemon hangs. Without queries, neither process wakes.
async fn stand_in(daemon: &Channel, sandboxes: &Sandboxes, alive: &Notify) -> io::Result<Infallible> {
    loop {
        sandboxes.until_queried().await?;
        daemon.knock().await?;
        if timeout(PATIENCE, alive.notified()).await.is_err() {
            sandboxes.start_servers();
            alive.notified().await;
            sandboxes.stop_servers();
        }
        sleep(KNOCK_PAUSE).await;
    }
}

/// Returns whether another daemon than `parent` runs. It would wait for the sandboxes' ports in vain.
async fn is_foreign_daemon(socket: &Path, parent: Option<i32>) -> bool {
    let listener = UnixStream::connect(socket).await.and_then(|stream| stream.peer_cred());
    listener.is_ok_and(|credentials| credentials.pid() != parent)
}

/// Sends all sockets to a daemon, and stops serving those that it releases.
async fn lend(sandboxes: &Sandboxes, successor: &Channel) -> io::Result<()> {
    for (key, sockets) in sandboxes.sockets() {
        let descriptors = Vec::from_iter(sockets.iter().map(AsFd::as_fd));
        successor.send(key.as_str().as_bytes(), &descriptors).await?;
    }
    successor.send(&[], &[]).await?;

    while !sandboxes.is_empty() {
        let (released, _) = successor.receive().await?;
        sandboxes.remove(&String::from_utf8_lossy(&released).into_owned().into());
    }
    Ok(())
}
