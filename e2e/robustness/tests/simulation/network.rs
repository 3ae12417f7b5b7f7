//! Connects the nodes with the manager, through pipes in memory. The manager relays the streams between nodes.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::routing::post;
use futures_util::stream;
use identity::{Connection, Peer};
use parking_lot::Mutex;
use proto::{ByteStream, Connector, Dial};
use robustness::{MANAGER, Node};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server};
use tower::util::MapRequestLayer;

const PIPE_BYTES: usize = 256 << 10;

/// The port of the manager, which is open while one runs.
#[derive(Clone, Default)]
pub struct Port {
    listener: Arc<Mutex<Option<(Routes, CancellationToken)>>>,
    pub tasks: TaskTracker,
}

/// A node's way to the manager.
#[derive(Clone)]
pub struct Cable {
    node: Node,
    port: Port,
    /// It is cancelled while the cable is pulled.
    pulled: Arc<Mutex<CancellationToken>>,
}

/// Dials as a node with a certificate would.
pub struct Dialer {
    pub cable: Cable,
    pub identity: Peer,
}

pub fn address(node: Node) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, node.0)
}

pub fn manager_address() -> String {
    format!("{}:2377", address(MANAGER))
}

impl Port {
    pub fn open(&self, routes: Routes) {
        // The nodes would report the load of this machine each second, which is costly and differs from run to run.
        let refuse = post(async || Status::unimplemented("").into_http::<Body>());
        let routes = routes.into_axum_router().route("/swarm.stats.v1.Stats/Report", refuse);
        *self.listener.lock() = Some((routes.into(), CancellationToken::new()));
    }

    /// Breaks all connections.
    pub fn close(&self) {
        if let Some((_, closed)) = self.listener.lock().take() {
            closed.cancel();
        }
    }

    /// Serves gRPC to `client` until `broken`.
    pub fn serve(
        &self,
        mut client: impl ByteStream + 'static,
        routes: Routes,
        connection: Connection,
        broken: [CancellationToken; 2],
    ) {
        let identify = move |mut request: http::Request<Body>| {
            request.extensions_mut().insert(connection.clone());
            request
        };
        let (mut near, far) = duplex(PIPE_BYTES);
        let server = Server::builder().layer(MapRequestLayer::new(identify)).add_routes(routes);

        self.tasks.spawn(server.serve_with_incoming(stream::iter([Ok::<_, Infallible>(far)])));
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = broken[0].cancelled() => {}
                () = broken[1].cancelled() => {}
                _ = copy_bidirectional(&mut client, &mut near) => {}
            }
        });
    }
}

impl Cable {
    pub fn new(node: Node, port: &Port) -> Self {
        Self { node, port: port.clone(), pulled: Arc::default() }
    }

    pub fn pull(&self) {
        self.pulled.lock().cancel();
    }

    pub fn plug_in(&self) {
        let mut pulled = self.pulled.lock();
        if pulled.is_cancelled() {
            *pulled = CancellationToken::new();
        }
    }

    fn connect(&self, identity: Peer) -> io::Result<DuplexStream> {
        let pulled = self.pulled.lock().clone();
        let listener = self.port.listener.lock().clone().filter(|_| !pulled.is_cancelled());
        let (routes, closed) = listener.ok_or(ErrorKind::ConnectionRefused)?;

        let (near, far) = duplex(PIPE_BYTES);
        let remote = SocketAddr::from((address(self.node), 40000));
        self.port.serve(far, routes, Connection::new(identity, Some(remote)), [pulled, closed]);
        Ok(near)
    }
}

impl Dial for Dialer {
    fn channel(&self, _: &str) -> Channel {
        let cable = self.cable.clone();
        let identity = self.identity.clone();
        let connector = Connector::new(move || std::future::ready(cable.connect(identity.clone())));
        connector.connect_lazily(&Endpoint::from_static("http://manager.invalid"))
    }
}
