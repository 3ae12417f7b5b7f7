//! The connections to the manager of a session on which tunnels and logs travel, one for each.
//!
//! The calls on a connection share its window of flow control (RFC 9113, section 5.2), and one call whose reader stalls can
//! fill it. On the connection of the session that would stop the heartbeats.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use proto::Dial;
use tokio::sync::watch;
use tonic::transport::Channel;

/// A few connections stay open for a while, which saves the next requests a handshake.
const MAX_IDLE: usize = 4;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Connections {
    dial: Arc<dyn Dial>,
    manager: Arc<str>,
    idle: watch::Sender<Vec<Channel>>,
}

impl Connections {
    /// `manager` is `host:port`.
    pub fn new(dial: Arc<dyn Dial>, manager: &str) -> Self {
        Self { dial, manager: manager.into(), idle: watch::Sender::default() }
    }

    /// Returns a connection that no other call uses.
    pub fn take(&self) -> Channel {
        let mut taken = None;
        self.idle.send_modify(|idle| taken = idle.pop());
        taken.unwrap_or_else(|| self.dial.channel(&self.manager))
    }

    /// Keeps a connection whose call the manager has ended. Otherwise unread data may still fill its window.
    pub fn give_back(&self, connection: Channel) {
        self.idle.send_modify(|idle| {
            if idle.len() < MAX_IDLE {
                idle.push(connection);
            }
        });
    }

    /// Closes the idle connections whenever none has been needed for a while.
    pub async fn close_idle(&self) -> Infallible {
        let mut uses = self.idle.subscribe();
        loop {
            // The sender lives as long as self.
            let _ = uses.wait_for(|idle| !idle.is_empty()).await;
            if tokio::time::timeout(IDLE_TIMEOUT, uses.changed()).await.is_err() {
                self.idle.send_replace(Vec::new());
            }
        }
    }
}
