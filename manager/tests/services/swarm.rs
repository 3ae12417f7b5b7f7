//! One manager that serves on a socket, and clients with any identity.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use identity::{Connection, Peer, Signers};
use manager::{Config, Manager};
use proto::model::{Cluster, NodeId, Role};
use proto::{Clock, Dial};
use raft_store::{Leadership, Store};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};
use tower::util::MapRequestLayer;

use crate::fixtures::{CLUSTER, put, store};

/// `<kind> <node id> <cluster>`.
const PEER: &str = "test-peer";
/// Longer than anything here takes.
pub const TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than any test.
pub const HEARTBEAT_PERIOD: Duration = Duration::from_secs(600);

pub struct Swarm {
    pub store: Store,
    pub addr: SocketAddr,
    manager: Option<Manager>,
    stop: CancellationToken,
    server: Option<JoinHandle<()>>,
}

pub type Client = InterceptedService<Channel, As>;

/// Adds the identity of the caller to each request.
#[derive(Clone)]
pub struct As(MetadataValue<tonic::metadata::Ascii>);

impl tonic::service::Interceptor for As {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(PEER, self.0.clone());
        Ok(request)
    }
}

/// Connections to other managers, without TLS. The caller counts as a manager.
struct Plain;

impl Dial for Plain {
    fn channel(&self, addr: &str) -> Channel {
        Endpoint::from_shared(format!("http://{addr}")).unwrap().connect_lazy()
    }
}

impl Swarm {
    pub async fn start() -> Self {
        Self::start_on(store().await, "manager1").await
    }

    /// Starts the manager of the node `id`. Another manager leads, so no control loops run here.
    pub async fn start_on(store: Store, id: &str) -> Self {
        // That leader never answers, and a manager closes its sessions after one heartbeat period without it.
        let mut cluster = Cluster::clone(store.view().cluster().unwrap());
        cluster.spec.dispatcher.heartbeat_period = HEARTBEAT_PERIOD;
        put(&store, [cluster]).await;
        store.set_leadership(Leadership { leading: None, leader: Some(9) });
        Self::serve(store, id).await
    }

    /// Starts a manager that leads, with the control loops.
    pub async fn lead() -> Self {
        Self::lead_on(store().await).await
    }

    pub async fn lead_on(store: Store) -> Self {
        Self::serve(store, "manager1").await
    }

    async fn serve(store: Store, id: &str) -> Self {
        let manager = Manager::start(Config {
            store: store.clone(),
            cluster: CLUSTER.into(),
            node: id.into(),
            dial: Arc::new(Plain),
            ping: Box::new(manager::NoPing),
            signers: Arc::new(Signers::anonymous(Clock::system())),
            clock: Clock::system(),
            own_images: None,
            own_daemon: None,
        });
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let addr = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        let serving = Server::builder()
            .initial_connection_window_size(proto::http2::CONNECTION_WINDOW_BYTES)
            .layer(MapRequestLayer::new(identify))
            .add_routes(manager.routes_tcp())
            .serve_with_incoming_shutdown(
                TcpIncoming::from(listener).with_nodelay(Some(true)),
                stop.clone().cancelled_owned(),
            );
        let server = tokio::task::spawn(async move { serving.await.unwrap() });
        Self { store, addr, manager: Some(manager), stop, server: Some(server) }
    }

    pub fn worker(&self, id: &NodeId) -> Client {
        self.client(&format!("worker {id} {CLUSTER}"))
    }

    pub fn manager(&self, id: &NodeId) -> Client {
        self.client(&format!("manager {id} {CLUSTER}"))
    }

    pub fn local(&self) -> Client {
        self.client("local - -")
    }

    pub fn client(&self, peer: &str) -> Client {
        let channel = Endpoint::from_shared(format!("http://{}", self.addr)).unwrap().connect_lazy();
        InterceptedService::new(channel, As(peer.parse().unwrap()))
    }

    /// Stops the manager, which must end in time.
    pub async fn stop(mut self) {
        self.stop.cancel();
        let (manager, server) = (self.manager.take().unwrap(), self.server.take().unwrap());
        let ending = async {
            manager.stop().await;
            server.await.unwrap();
        };
        tokio::time::timeout(TIMEOUT, ending).await.expect("the manager stops");
    }
}

/// Adds the peer to the request's extensions, as the listener of `identity` does.
fn identify<B>(mut request: http::Request<B>) -> http::Request<B> {
    let header = request.headers().get(PEER).map(|value| value.to_str().unwrap().to_owned());
    let words = header.as_deref().unwrap_or("manager relay cluster1").split(' ').collect::<Vec<_>>();
    let node = |role| Peer::Node { id: words[1].into(), role, cluster: words[2].into() };
    let peer = match words[0] {
        "local" => Peer::Local,
        "worker" => node(Role::Worker),
        "manager" => node(Role::Manager),
        _ => Peer::Anonymous,
    };
    if let ["token", token] = words[..] {
        request.headers_mut().insert(proto::AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
    }
    let remote = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 77)), 4444);
    request.extensions_mut().insert(Connection::new(peer, Some(remote)));
    request
}

/// Waits for a result, for at most `TIMEOUT`.
pub async fn soon<T>(what: &str, coming: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, coming).await.unwrap_or_else(|_| panic!("{what} did not come"))
}
