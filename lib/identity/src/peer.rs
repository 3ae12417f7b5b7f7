//! The identity of the peer of a connection.
//!
//! The identity is that of the handshake for as long as the connection lasts: it neither expires nor changes its role.
//! To react to a removed or demoted node at once, look at the store, or close the connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::model::{ClusterId, NodeId, Role};
use tonic::Extensions;

use crate::certificate::Subject;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A process on this machine that may open the Unix socket.
    Local,
    /// A node with a certificate of this cluster.
    Node { id: NodeId, role: Role, cluster: ClusterId },
    /// A client without a certificate.
    Anonymous,
}

impl Peer {
    /// Returns the sender of a request with these extensions. It is `Anonymous` if the connection is not from
    /// `listener`.
    pub fn of(extensions: &Extensions) -> &Self {
        Connection::of(extensions).map_or(&Self::Anonymous, |connection| &connection.peer)
    }
}

impl From<Subject> for Peer {
    fn from(subject: Subject) -> Self {
        Self::Node { id: subject.node, role: subject.role, cluster: subject.cluster }
    }
}

/// The information about the connection that each request carries in its extensions.
#[derive(Clone, Debug)]
pub struct Connection {
    pub peer: Peer,
    /// The address of the peer; `None` on the Unix socket.
    pub remote: Option<SocketAddr>,
    /// The process that has connected to the Unix socket.
    pub pid: Option<i32>,
    /// The user of that process.
    pub uid: Option<u32>,
    has_token: Arc<AtomicBool>,
}

impl Connection {
    pub fn new(peer: Peer, remote: Option<SocketAddr>) -> Self {
        Self { peer, remote, pid: None, uid: None, has_token: Arc::default() }
    }

    /// Lifts the time limit for clients without a certificate, since this one has shown a valid access token.
    pub fn keep_open(&self) {
        self.has_token.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_kept_open(&self) -> bool {
        self.has_token.load(Ordering::Relaxed)
    }

    pub fn of(extensions: &Extensions) -> Option<&Self> {
        extensions.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_of_another_listener_is_anonymous() {
        assert_eq!(*Peer::of(&Extensions::new()), Peer::Anonymous);
    }
}
