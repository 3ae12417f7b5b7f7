//! Takes the name servers' sockets that a daemon of release 0.4 has left with systemd, so that an upgrade loses no query.
//!
//! Failures are only logged: a sandbox whose sockets do not arrive gets new ones.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use engine::dns::SocketsBySandbox;
use netdriver::ResolverSockets;
use tokio::task::block_in_place;

use crate::systemd::fd_store;

/// The previous daemon's sockets. systemd still has them too, in case this daemon fails to start.
pub struct StoredSockets(BTreeMap<String, Vec<OwnedFd>>);

impl StoredSockets {
    /// Call this only once, before any child process starts.
    pub fn receive() -> Self {
        let received = fd_store::receive()
            .inspect_err(|error| tracing::warn!(%error, "cannot get the DNS sockets from systemd"));
        Self(received.unwrap_or_default())
    }

    /// Removes the sockets from the store, where they would keep the namespaces of removed sandboxes alive.
    pub fn claim(self) -> SocketsBySandbox {
        if let Err(error) = block_in_place(|| fd_store::remove(self.0.keys().map(String::as_str))) {
            tracing::warn!(%error, "cannot remove the DNS sockets from systemd's store");
        }

        let mut sockets = SocketsBySandbox::new();
        for (sandbox, descriptors) in self.0 {
            match ResolverSockets::try_from(descriptors) {
                Ok(pair) => _ = sockets.insert(sandbox.into(), Arc::new(pair)),
                Err(error) => tracing::warn!(sandbox, %error, "cannot reuse the DNS sockets of a container"),
            }
        }
        sockets
    }
}
