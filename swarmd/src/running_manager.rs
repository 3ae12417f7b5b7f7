//! Starts and stops the manager on this node: its replica of the store, its services and its port.
//!
//! The port is open before the node asks to become a member, since the leader then connects to it. When the manager
//! stops, it first transfers the leadership, with everything still running, as the others need its vote for that. Then
//! it ends its sessions, so that nodes move to other managers at once.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::events::Events;
use engine::image::Images;
use futures_util::FutureExt as _;
use identity::peer_port::PeerPort;
use identity::server::serve_nodes;
use identity::{CertificateDir, Credentials, Dialer, Signers, listener};
use manager::Manager;
use proto::model::NodeId;
use proto::wire::raft_membership_client::RaftMembershipClient;
use proto::wire::{JoinRequest, LeaveRequest};
use proto::{Clock, with_causes};
use raft_store::{Leadership, Store, membership};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::catch_up::wait_until_caught_up;
use crate::dashboard_server::DashboardServer;
use crate::error::{Error, Removal};
use crate::manager_availability::ManagerAvailability;
use crate::own_images::EngineImages;
use crate::sealing::{self, Sealing};
use crate::{removed_nodes, swarm_events};

/// The time that open requests have to finish when the port closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A member is added once it has caught up, for which it may have to receive a snapshot.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Stopping and leaving wait so long for the other managers, and then go on without them.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The node on which the manager runs.
#[derive(Clone)]
pub struct LocalNode<'a> {
    pub data_root: &'a Path,
    pub socket: &'a Path,
    pub certificates: &'a CertificateDir,
    pub node_id: NodeId,
    pub advertise: SocketAddr,
    pub credentials: Credentials,
    pub dialer: Dialer,
    pub peer_port: PeerPort,
    pub events: Events,
    pub images: Images,
}

pub struct RunningManager {
    store: Store,
    manager: Manager,
    /// Closes the port and ends `server`.
    stop: CancellationToken,
    server: JoinSet<()>,
    /// Tasks beside the manager that act on changes of the store.
    followers: JoinSet<()>,
    leadership: watch::Receiver<Leadership>,
    manager_availability: watch::Sender<ManagerAvailability>,
}

pub async fn bind(addr: SocketAddr) -> Result<TcpListener, Error> {
    TcpListener::bind(addr).await.map_err(|source| Error::Listen { addr, source })
}

/// Opens the replica on this node, or creates an empty one.
pub async fn open_store(node: &LocalNode<'_>) -> Result<Store, Error> {
    Ok(Store::open(store_options(node)).await?)
}

pub fn store_options(node: &LocalNode<'_>) -> raft_store::Options {
    let (dir, dial) = (node.data_root.join("raft"), Arc::new(node.dialer.clone()));
    let addr = node.advertise.to_string();
    let mut options = raft_store::Options::new(dir, node.node_id.clone(), addr, dial);
    options.seal = sealing::seal(node.certificates.unlock_key().0);
    options
}

impl RunningManager {
    /// Serves `store` on `listener` and, through `manager_availability`, on the node's own socket.
    pub fn start(
        node: &LocalNode<'_>,
        store: Store,
        listener: TcpListener,
        manager_availability: watch::Sender<ManagerAvailability>,
    ) -> Self {
        let manager = Manager::start(manager::Config {
            store: store.clone(),
            cluster: node.credentials.current().identity().subject().cluster.clone(),
            node: node.node_id.clone(),
            dial: Arc::new(node.dialer.clone()),
            ping: Box::new(manager::Icmp::open()),
            signers: Arc::new(Signers::new(node.credentials.clone(), Clock::system())),
            clock: Clock::system(),
            own_images: Some(Box::new(EngineImages(node.images.clone()))),
            own_daemon: Some(swarm_client::socket::connect_lazily(node.socket.into())),
        });
        let stop = CancellationToken::new();
        let (open, credentials) = (listener::NodeConnections::default(), node.credentials.clone());
        let peers = node.peer_port.clone();
        let server =
            serve_nodes(listener, credentials, open.clone(), peers, manager.routes_tcp(), stop.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            if let Err(error) = server.await {
                tracing::error!(error = %with_causes(&error), "the managers' port has failed");
            }
        });
        let mut followers = JoinSet::new();
        let seals = Sealing { store: store.clone(), certificates: node.certificates.clone() };
        followers.spawn(seals.run(stop.clone()));
        followers.spawn(removed_nodes::run(store.clone(), open, stop.clone()));
        followers.spawn(swarm_events::run(store.clone(), node.events.clone(), stop.clone()));
        let dashboard = DashboardServer {
            link: manager.dashboard(),
            api: manager.routes_tcp(),
            credentials: node.credentials.clone(),
            store: store.clone(),
            node: node.node_id.clone(),
        };
        followers.spawn(dashboard.run(stop.clone()));
        manager_availability
            .send_replace(ManagerAvailability::Running(manager.routes_local(), manager.audit()));
        let leadership = store.leadership();
        Self { store, manager, stop, server: tasks, followers, leadership, manager_availability }
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    pub fn problems(&self) -> manager::Problems {
        self.manager.problems()
    }

    /// Returns whether this manager has a vote, as far as its replica knows. A manager that was removed may not learn
    /// that.
    pub fn is_voter(&self) -> bool {
        let own = self.store.raft_id();
        self.store.membership().members().iter().any(|member| member.raft_id == own && member.voter)
    }

    pub fn has_leader(&self) -> bool {
        self.leadership.borrow().leader.is_some()
    }

    /// Returns when the results of `has_leader`, `is_voter` or `failure` may have changed.
    pub async fn changed(&mut self) {
        tokio::select! {
            _ = self.leadership.changed() => {}
            _ = self.store.failed() => {}
        }
    }

    /// The reason why the replica has stopped by itself, if it has.
    pub fn failure(&self) -> Option<String> {
        self.store.failed().now_or_never()
    }

    pub async fn wait_until_caught_up(&self) {
        wait_until_caught_up(&self.store).await;
    }

    /// Leaves the group, so that the others need not wait for this vote.
    pub async fn leave_group(&self) -> Result<(), String> {
        let group = self.store.membership();
        let leaving = tokio::time::timeout(LEAVE_TIMEOUT, group.remove(self.store.raft_id())).await;
        match leaving {
            // No other manager waits for the vote of the last one.
            Ok(Ok(()) | Err(membership::Error::LastManager)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no answer within {LEAVE_TIMEOUT:?}")),
        }
    }

    /// Transfers the leadership, ends the sessions and closes the port. Clients on this node see `then` afterwards.
    pub async fn stop(mut self, then: ManagerAvailability) {
        self.store.membership().step_down().await;
        self.manager_availability.send_replace(then);
        self.manager.stop().await;
        self.stop.cancel();
        if tokio::time::timeout(CLOSE_TIMEOUT, self.server.join_next()).await.is_err() {
            self.server.shutdown().await;
        }
        while self.followers.join_next().await.is_some() {}
        self.store.shutdown().await;
    }
}

/// Asks the managers, one after the other, to add the one at the address `own`. Returns the version that its node had
/// then.
pub async fn ask_to_join(dialer: &Dialer, own: SocketAddr, managers: &[String]) -> Result<u64, Error> {
    let own = own.to_string();
    let mut outcome =
        Err(Error::Join { reason: "no other manager is known".into(), refused: false, removal: None });
    for addr in managers.iter().filter(|addr| **addr != own) {
        let error = match request_join(dialer, &own, addr).await {
            Ok(node_version) => return Ok(node_version),
            Err(error) => error,
        };
        // A refusal says more than the failure to reach the next manager.
        if error.is_refusal() || !outcome.as_ref().is_err_and(Error::is_refusal) {
            outcome = Err(error);
        }
    }
    outcome
}

async fn request_join(dialer: &Dialer, own: &str, addr: &str) -> Result<u64, Error> {
    let failed = |reason, refused| Error::Join { reason, refused, removal: None };
    let mut client = RaftMembershipClient::new(proto::capabilities::reporting(dialer.channel(addr)));
    let request = JoinRequest { addr: own.into(), version: env!("CARGO_PKG_VERSION").into() };
    match tokio::time::timeout(JOIN_TIMEOUT, client.join(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner().node_version),
        Ok(Err(status)) => {
            let refused = matches!(
                status.code(),
                Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied | Code::NotFound
            );
            let removal = (status.code() == Code::PermissionDenied).then(|| {
                let is_removed = status.metadata().contains_key(manager::api::access::REMOVED);
                if is_removed { Removal::FromSwarm } else { Removal::FromManagers }
            });
            Err(Error::Join { reason: identity::dial::explain(&status), refused, removal })
        }
        Err(_) => Err(failed(format!("manager {addr} did not add this node within {JOIN_TIMEOUT:?}"), false)),
    }
}

/// Asks the managers to remove this node, which could not become a manager, so that they do not wait for its vote.
pub async fn cancel_join(dialer: &Dialer, managers: &[String]) {
    for addr in managers {
        let mut client = RaftMembershipClient::new(dialer.channel(addr));
        let answer = tokio::time::timeout(LEAVE_TIMEOUT, client.leave(LeaveRequest::default())).await;
        // The manager closes the connections of a removed node, perhaps before it has answered.
        tracing::debug!(%addr, ?answer, "this node has asked for its removal");
    }
}
