//! Direct connections between any two nodes, on the swarm's port. See `docs/internals/volume-copies.md#peer-streams`.
//!
//! This module identifies the other node. The worker decides whether that node is welcome.
//!
//! Invariant: the port belongs to the manager while the node has a manager's certificate.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use compile_once::compile_once;
use futures_util::StreamExt as _;
use proto::ByteStream;
use proto::model::{NodeId, Role};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;

use crate::credentials::{Credentials, CurrentCredentials};
use crate::listener::{self, Io, Limits, NodeConnections};
use crate::{Peer, dial, socket, tls};

const BIND_PAUSE: Duration = Duration::from_millis(500);

/// A connection that another node of the cluster has opened.
pub struct Arrival {
    pub node: NodeId,
    pub stream: Box<dyn ByteStream>,
}

/// The handle through which a node's manager and its worker share the port.
#[derive(Clone, Default)]
pub struct PeerPort {
    arrivals: Arc<parking_lot::Mutex<Option<mpsc::Sender<Arrival>>>>,
    /// Locked while the worker has a listener of its own.
    bound: Arc<tokio::sync::Mutex<()>>,
}

impl PeerPort {
    /// Sends the connections of peers to `arrivals`. A worker's port is open until the future is dropped.
    #[compile_once]
    pub async fn listen(
        &self,
        addr: SocketAddr,
        credentials: Credentials,
        arrivals: mpsc::Sender<Arrival>,
    ) -> Infallible {
        *self.arrivals.lock() = Some(arrivals);
        loop {
            until_role(&credentials, Role::Worker).await;
            let _bound = self.bound.lock().await;
            tokio::select! {
                biased;
                () = until_role(&credentials, Role::Manager) => {}
                () = self.accept(addr, credentials.clone()) => {}
            }
        }
    }

    /// Waits until the worker of a promoted node has closed its listener, or the node is a worker again.
    pub async fn vacated(&self, credentials: &Credentials) {
        tokio::select! {
            _unbound = self.bound.lock() => {}
            () = until_role(credentials, Role::Worker) => {}
        }
    }

    /// Takes the connection if it is for a peer stream, and returns any other.
    pub(crate) fn divert(&self, io: Io) -> Option<Io> {
        if !io.is_peer_stream() {
            return Some(io);
        }
        if let Peer::Node { id: node, .. } = io.connection().peer.clone()
            && let Some(arrivals) = &*self.arrivals.lock()
        {
            // If the worker expects nobody or is busy, the connection closes and the peer dials again.
            let _ = arrivals.try_send(Arrival { node, stream: io.into_stream() });
        }
        None
    }

    async fn accept(&self, addr: SocketAddr, credentials: Credentials) {
        let port = bind(addr).await;
        let mut incoming =
            listener::incoming(port, credentials, Limits::default(), NodeConnections::default()).boxed();
        while let Some(Ok(io)) = incoming.next().await {
            // A worker serves nothing else.
            drop(self.divert(io));
        }
    }
}

/// Connects to `node` at `addr`. The caller limits the time.
#[compile_once]
pub async fn dial(
    credentials: &Credentials,
    node: &NodeId,
    addr: SocketAddr,
) -> io::Result<Box<dyn ByteStream>> {
    let stream = TcpStream::connect(addr).await?;
    socket::tune(&stream)?;
    socket::allow_stalls(&stream)?;

    let current = credentials.current();
    let config = tls::peer_client(current.identity(), current.root(), node).map_err(io::Error::other)?;
    let stream = TlsConnector::from(config).connect(addr.ip().into(), stream).await.map_err(dial::legible)?;
    Ok(Box::new(stream) as Box<dyn ByteStream>)
}

async fn until_role(credentials: &Credentials, role: Role) {
    let has_role = |current: &Arc<CurrentCredentials>| current.identity().subject().role == role;
    // The sender is in `credentials`, so the wait cannot fail.
    let _ = credentials.subscribe().wait_for(has_role).await;
}

/// Another program may have the port, or a manager that is still stopping.
async fn bind(addr: SocketAddr) -> TcpListener {
    loop {
        match TcpListener::bind(addr).await {
            Ok(port) => return port,
            Err(error) => tracing::debug!(%addr, %error, "cannot listen for other nodes"),
        }
        tokio::time::sleep(BIND_PAUSE).await;
    }
}
