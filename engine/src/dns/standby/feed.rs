//! Starts the standby with the first sandbox, and sends it each change of sockets and names.
//!
//! All three sources are persistent maps, so the work is proportional to the change.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use imbl::ordmap::DiffItem;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::channel::Channel;
use super::message::{Message, Protobuf};
use super::{NAME, Paths};
use crate::dns::local_names::Containers;
use crate::dns::server::Shared;
use crate::dns::sockets::{Entries, SocketTable};
use crate::dns::zones::Published;
use crate::endpoints::NetworkEndpoints;

/// It also names a binary that an upgrade has replaced.
const OWN_BINARY: &str = "/proc/self/exe";
/// Changes within this time are sent together.
const BATCH_DELAY: Duration = Duration::from_millis(50);
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// A standby that reads nothing for this long is replaced.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The sockets and names that the standby has received.
#[derive(Default)]
struct Sent {
    sandboxes: Entries,
    zones: Published,
    containers: Containers,
}

/// Keeps a standby up to date. After `hand_over`, it sends the last changes and lets the standby serve.
pub async fn run(
    shared: &Shared,
    sockets: &SocketTable,
    paths: &Paths,
    cgroup: Option<&Path>,
    hand_over: CancellationToken,
) {
    let mut sandboxes = sockets.subscribe();
    loop {
        tokio::select! {
            biased;
            _ = async { sandboxes.wait_for(|all| all.values().any(|it| it.config.is_some())).await.map(drop) } => {}
            () = hand_over.cancelled() => return,
        }

        let fed = async {
            let (mut child, channel) = start(paths, cgroup)?;
            tokio::select! {
                fed = feed(shared, sockets, &channel, &hand_over) => fed.inspect_err(|_| _ = child.start_kill()),
                status = child.wait() => Err(io::Error::other(format!("it has exited: {}", status?))),
            }
        };
        let Err(error) = fed.await else { return };
        tracing::warn!(%error, "the standby name server has failed, so tasks would lose DNS if swarmd stopped");
        if hand_over.run_until_cancelled(sleep(RESTART_PAUSE)).await.is_none() {
            return;
        }
    }
}

fn start(paths: &Paths, cgroup: Option<&Path>) -> io::Result<(Child, Channel)> {
    DirBuilder::new().recursive(true).mode(0o700).create(&paths.directory)?;
    let (ours, theirs) = UnixStream::pair()?;
    let child = Command::new(OWN_BINARY)
        .arg0(NAME)
        .args([&paths.directory, &paths.netns_dir, &paths.daemon_socket])
        .env_clear()
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;

    if let Some((cgroup, pid)) = cgroup.zip(child.id()) {
        fs::write(cgroup.join("cgroup.procs"), pid.to_string())?;
    }
    Ok((child, Channel::from_std(ours)?))
}

async fn feed(
    shared: &Shared,
    sockets: &SocketTable,
    channel: &Channel,
    hand_over: &CancellationToken,
) -> io::Result<()> {
    let mut sandboxes = sockets.subscribe();
    let mut zones = shared.zones.subscribe();
    let mut containers = shared.local_names.subscribe();
    let mut sent = Sent::default();
    loop {
        let is_last = hand_over.is_cancelled();
        let latest = Sent {
            sandboxes: sandboxes.borrow_and_update().clone(),
            zones: zones.borrow_and_update().clone(),
            containers: containers.borrow_and_update().clone(),
        };
        timeout(SEND_TIMEOUT, send_changes(channel, &sent, &latest)).await??;
        sent = latest;
        if is_last {
            return Ok(());
        }

        tokio::select! {
            // A stream of changes must not make this daemon look dead.
            biased;
            knocked = channel.knocked() => {
                knocked?;
                timeout(SEND_TIMEOUT, channel.send(&Message::Alive.encode(), &[])).await??;
            }
            _ = sandboxes.changed() => {}
            _ = zones.changed() => {}
            _ = containers.changed() => {}
            () = hand_over.cancelled() => {}
        }
        hand_over.run_until_cancelled(sleep(BATCH_DELAY)).await;
    }
}

/// Names come first, so that a sandbox never lacks them.
async fn send_changes(channel: &Channel, sent: &Sent, latest: &Sent) -> io::Result<()> {
    let mut messages = Vec::new();
    let nothing = NetworkEndpoints::default();
    for (network, endpoints) in &latest.zones {
        let before = sent.zones.get(network);
        if !before.is_some_and(|before| std::sync::Arc::ptr_eq(before, endpoints)) {
            let difference = endpoints.difference_since(before.map_or(&nothing, |before| before));
            messages.push(Message::Zone(network.to_string(), Some(Box::new(Protobuf(difference)))));
        }
    }
    let removed = sent.zones.keys().filter(|network| !latest.zones.contains_key(*network));
    messages.extend(removed.map(|network| Message::Zone(network.to_string(), None)));

    let containers = sent.containers.diff(&latest.containers).map(changed);
    messages.extend(containers.map(|(id, members)| Message::Container(id.clone(), members.cloned())));
    for message in messages {
        channel.send(&message.encode(), &[]).await?;
    }

    for (key, entry) in Vec::from_iter(sent.sandboxes.diff(&latest.sandboxes).map(changed)) {
        let config = entry.and_then(|entry| entry.config.as_deref()).cloned();
        let descriptors = Vec::from_iter(entry.iter().flat_map(|entry| entry.sockets.descriptors()));
        channel.send(&Message::Sandbox(key.to_string(), config).encode(), &descriptors).await?;
    }
    Ok(())
}

/// The key of a changed entry, with its new value.
fn changed<'a, K, V>(item: DiffItem<'a, 'a, K, V>) -> (&'a K, Option<&'a V>) {
    match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => (key, Some(value)),
        DiffItem::Remove(key, _) => (key, None),
    }
}
