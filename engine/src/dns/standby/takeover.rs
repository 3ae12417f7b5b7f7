//! Takes the sandboxes' sockets back from the standbys of earlier daemons.
//!
//! There are several if a daemon has exited before it served all sandboxes. A standby keeps answering for a sandbox until
//! this daemon does, or knows that the sandbox is gone.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use netdriver::{ResolverSockets, SandboxKey};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::channel::Channel;
use crate::dns::sockets::{SocketTable, SocketsBySandbox};

/// A standby that hangs must not keep the daemon from starting.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The connections to the standbys that still serve.
#[derive(Default)]
pub struct Takeover {
    pub(in crate::dns) sockets: SocketsBySandbox,
    standbys: Vec<(Channel, Vec<SandboxKey>)>,
}

impl Takeover {
    /// Call this before the daemon listens on its socket. Failures are only logged.
    pub async fn begin(directory: &Path) -> Self {
        let mut takeover = Self::default();
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            match timeout(TIMEOUT, takeover.borrow_from(&entry.path()))
                .await
                .unwrap_or_else(|late| Err(late.into()))
            {
                Ok(()) => {}
                // The standby was killed.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    _ = std::fs::remove_file(entry.path());
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot get the DNS sockets from the standby name server");
                }
            }
        }
        takeover
    }

    /// Adds sockets that no standby serves.
    pub fn with(mut self, sockets: SocketsBySandbox) -> Self {
        self.sockets.extend(sockets);
        self
    }

    async fn borrow_from(&mut self, socket: &Path) -> io::Result<()> {
        let channel = Channel(UnixStream::connect(socket).await?);
        let mut keys = Vec::new();
        loop {
            let (key, descriptors) = channel.receive().await?;
            if key.is_empty() {
                self.standbys.push((channel, keys));
                return Ok(());
            }

            let key = SandboxKey::from(String::from_utf8(key).map_err(io::Error::other)?);
            self.sockets.insert(key.clone(), Arc::new(ResolverSockets::try_from(descriptors)?));
            keys.push(key);
        }
    }

    /// Returns when the standbys have nothing left to serve. The table must have got the sockets.
    pub(in crate::dns) async fn finish(self, table: &SocketTable) {
        let releases = self.standbys.into_iter().map(|(channel, keys)| release(channel, keys, table));
        // An error means that the standby has exited.
        let _: Vec<io::Result<()>> = join_all(releases).await;
    }
}

async fn release(channel: Channel, mut keys: Vec<SandboxKey>, table: &SocketTable) -> io::Result<()> {
    let mut entries = table.subscribe();
    loop {
        let latest = entries.borrow_and_update().clone();
        let is_settled = |key: &mut SandboxKey| latest.get(&*key).is_none_or(|entry| entry.config.is_some());
        for key in Vec::from_iter(keys.extract_if(.., is_settled)) {
            channel.send(key.as_str().as_bytes(), &[]).await?;
        }

        drop(latest);
        if keys.is_empty() || entries.changed().await.is_err() {
            return Ok(());
        }
    }
}
