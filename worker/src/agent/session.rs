//! One session with one manager, from registration to the first failure.
//!
//! A session consists of several calls that start and end together: the session stream, heartbeats, assignments, task
//! statuses, the network directory, the attachments of containers, and the requests of the manager. If one
//! fails, all end, and the next session sends everything again. Tasks are not affected.

mod assignments;
mod conditions;
mod containers;
mod departure;
mod directory;
mod drain_requests;
mod held_images;
mod peer_blobs;
mod registered_plugins;
mod registered_routes;
mod requests;
mod stats;
mod status_reporter;
mod token_execs;
mod underlay;
mod usage;

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::conditions::Conditions;
use engine::disk::Disk;
use engine::network::{DirectoryError, Networks, Underlay};
use engine::services::Services;
use futures_util::{FutureExt as _, TryFutureExt};
use netdriver::wireguard;
use proto::model::{
    ContainerAttachment, DEFAULT_VXLAN_PORT, IPV6_EGRESS_LABEL, LOCAL_ADDR_LABEL, MTU_LABEL, Node,
    NodeConditions, SHUTDOWN_LABEL, TlsInfo,
};
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::{AssignmentsRequest, SessionMessage, SessionRequest};
use proto::{Dial, Heartbeats, with_causes};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use super::LocalManager;
use crate::connection_draining::DrainingTasks;
use crate::database::{Change, Database};
use crate::description::{NodeInfo, with_routes};
use crate::leases::Leases;
use crate::log_publisher::LogPublisher;
use crate::manager_call::{self, next_message};
use crate::peers::Peers;
use crate::task::Instruction;
use crate::task_statuses::TaskStatuses;
use crate::tunnel_address::{self, TunnelAddressMonitor, TunnelEnd};
use crate::tunnels::Tunnels;
use assignments::AssignmentStream;
use containers::SessionManager;
pub(super) use departure::Departure;
use registered_plugins::RegisteredPlugins;
use registered_routes::{RegisteredRoutes, RouteReports};

/// The time limit from the connection to the first message of the session.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
/// A node whose disk stalls must still register. The write stays in its queue.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two heartbeats until the manager sets it.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// Bounds of the timeout of a heartbeat. Between them it is the time between two heartbeats, so that the node leaves a
/// silent manager before the other managers consider the node down, but not one that is only busy.
const HEARTBEAT_TIMEOUT: (Duration, Duration) = (Duration::from_millis(2500), Duration::from_secs(10));
/// The complete set of a node's tasks, or the directory of a network, may be larger than tonic's default of 4 MiB.
const MESSAGE_BYTES: usize = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Call(#[from] manager_call::Error),
    #[error(transparent)]
    TunnelAddress(#[from] tunnel_address::Error),
    #[error("the session message of the manager has no {0}")]
    Missing(&'static str),
    #[error("the session message of the manager is invalid")]
    Message(#[from] proto::convert::Error),
    #[error(transparent)]
    Assignments(#[from] assignments::Error),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Endpoints(#[from] endpoint_batch::Malformed),
    #[error("this node has a new certificate and registers again")]
    CertificateRenewed,
    #[error("this node has a new route and registers again, so that new networks do not get its subnet")]
    NewRoute,
    #[error("this node registers again to report its conditions")]
    NewConditions,
    #[error("this node registers again to report its volume plugins")]
    NewPlugins,
    #[error("this machine shuts down and registers again, so that its tasks are replaced")]
    Shutdown,
    #[error("this node is stopping")]
    Stopped,
}

impl Error {
    /// Says in one line why there is no session with `manager` (`host:port`).
    pub fn describe(&self, manager: &str) -> String {
        match self {
            Self::Call(manager_call::Error::Unreachable { reason, .. }) => reason.clone(),
            error => format!("manager {manager}: {}", with_causes(error)),
        }
    }

    /// This node has ended the session itself, to register again.
    pub fn is_intended(&self) -> bool {
        let is_new_mtu = matches!(self, Self::TunnelAddress(tunnel_address::Error::MtuChanged { .. }));
        is_new_mtu
            || matches!(
                self,
                Self::CertificateRenewed
                    | Self::Shutdown
                    | Self::NewRoute
                    | Self::NewConditions
                    | Self::NewPlugins
            )
    }

    /// The name of the call that has failed, if it was one.
    pub fn call(&self) -> Option<&'static str> {
        if let Self::Call(error) = self { Some(error.call()) } else { None }
    }

    /// The manager says that this node is not part of the swarm. It may be wrong, if it lags behind the others.
    pub fn is_dismissal(&self) -> bool {
        self.refusal() == Some(Code::PermissionDenied)
    }

    /// The manager says that the node runs on another machine. It has asked that one before.
    pub fn is_copy(&self) -> bool {
        self.refusal() == Some(Code::AlreadyExists)
    }

    /// The manager says that the node's description is invalid.
    pub fn is_rejection(&self) -> bool {
        self.refusal() == Some(Code::InvalidArgument)
    }

    /// The code with which the manager has refused to register this node.
    fn refusal(&self) -> Option<Code> {
        match self {
            Self::Call(manager_call::Error::Failed { call: "Session", code, .. }) => Some(*code),
            _ => None,
        }
    }
}

/// The parts of the worker that a session connects with the manager.
pub(crate) struct SessionContext {
    pub dial: Arc<dyn Dial>,
    pub local_manager: watch::Receiver<Option<LocalManager>>,
    pub node: Arc<NodeInfo>,
    pub tunnel_address: TunnelAddressMonitor,
    pub statuses: TaskStatuses,
    pub instructions: mpsc::Sender<Instruction>,
    pub containers: engine::Containers,
    pub networks: Networks,
    pub services: Services,
    pub conditions: Conditions,
    pub token_execs: engine::exec::TokenExecs,
    pub disk: Option<Disk>,
    pub draining: DrainingTasks,
    pub logs: LogPublisher,
    pub leases: Leases,
    pub peers: Peers,
    pub tunnels: Tunnels,
    pub tls: watch::Receiver<TlsInfo>,
    pub database: Database,
    pub route_reports: RouteReports,
    /// Cancelled when the machine begins to shut down.
    pub shutdown: CancellationToken,
}

pub(super) struct Session<'a> {
    context: &'a SessionContext,
    manager: String,
    /// The address to which this node connects: `manager`, unless that runs on this node.
    dialed: String,
    /// Changes when this node gets another certificate than the one that it registered with.
    tls: watch::Receiver<TlsInfo>,
    routes: RegisteredRoutes,
    plugins: RegisteredPlugins,
    conditions: watch::Receiver<NodeConditions>,
    /// It does not change during a session.
    tunnel_end: TunnelEnd,
    id: String,
    stream: Streaming<SessionMessage>,
    heartbeats: Heartbeats,
    dispatcher: DispatcherClient<Channel>,
    channel: Channel,
    /// The containers that the managers have attached to networks on this node.
    containers: watch::Sender<Vec<Arc<ContainerAttachment>>>,
    held_images: watch::Sender<held_images::Held>,
}

impl<'a> Session<'a> {
    /// Registers this node with the manager that advertises `manager`, by connecting to `dialed` (both `host:port`).
    pub async fn register(
        context: &'a SessionContext,
        manager: &str,
        dialed: &str,
    ) -> Result<(Self, SessionMessage), Error> {
        let registration =
            tokio::time::timeout(REGISTRATION_TIMEOUT, Self::connect(context, manager, dialed)).await;
        let timeout = manager_call::Error::Timeout { call: "Session", timeout: REGISTRATION_TIMEOUT };
        registration.map_err(|_| timeout)?
    }

    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    pub fn departure(&self) -> Departure {
        Departure { dispatcher: self.dispatcher.clone(), session_id: self.id.clone() }
    }

    async fn connect(
        context: &'a SessionContext,
        manager: &str,
        dialed: &str,
    ) -> Result<(Self, SessionMessage), Error> {
        let channel = context.dial.channel_without_pings(dialed);
        let dispatcher = DispatcherClient::new(channel.clone());
        let mut dispatcher = dispatcher.max_decoding_message_size(MESSAGE_BYTES);
        let routes = RegisteredRoutes::read(context.networks.routes()).await;
        let mut description = with_routes(context.node.description.clone(), &routes.all());
        let plugins = Box::pin(RegisteredPlugins::read(context.disk.as_ref())).await;
        plugins.add_to(&mut description);
        let mtu = context.tunnel_address.mtu(manager).await;
        description.engine.labels.extend(mtu.map(|mtu| (MTU_LABEL.to_owned(), mtu.to_string())));
        let source = context.tunnel_address.source(manager).await.ok();
        description
            .engine
            .labels
            .extend(source.map(|source| (LOCAL_ADDR_LABEL.to_owned(), source.to_string())));
        if routes.has_ipv6_egress() {
            description.engine.labels.insert(IPV6_EGRESS_LABEL.into(), true.to_string());
        }
        let mut conditions = context.conditions.subscribe();
        description.set_conditions(*conditions.borrow_and_update());
        let mut tls = context.tls.clone();
        description.tls = Some(tls.borrow_and_update().clone());
        if context.shutdown.is_cancelled() {
            description.engine.labels.insert(SHUTDOWN_LABEL.into(), true.to_string());
        }
        let description = Some((&description).into());
        let request = SessionRequest { description, session_id: String::new() };
        let stream = dispatcher.session(request).await;
        let mut stream =
            stream.map_err(|status| manager_call::Error::failed("Session", status))?.into_inner();
        let first = next_message("Session", &mut stream).await?;
        if first.session_id.is_empty() {
            return Err(Error::Missing("session_id"));
        }
        let tunnel_end = TunnelEnd { local: context.tunnel_address.determine(manager).await?, mtu };
        context.start_directory(tunnel_end.local, &first).await;
        context.peers.relay_through(context.dial.clone(), dialed);
        let (manager, dialed, id) = (manager.to_owned(), dialed.to_owned(), first.session_id.clone());
        let containers = watch::Sender::new(node(&first).map(|node| node.containers).unwrap_or_default());
        let session = Self {
            context,
            manager,
            dialed,
            tls,
            conditions,
            routes,
            plugins,
            tunnel_end,
            id,
            stream,
            heartbeats: Heartbeats::new(channel.clone(), &first),
            dispatcher,
            channel,
            containers,
            held_images: watch::Sender::new(first.held_images.clone()),
        };
        Ok((session, first))
    }

    /// Runs the session until something fails. `on_message` gets every further session message, and
    /// `reconnect_window` follows the answers to heartbeats.
    pub async fn serve(
        self,
        on_message: impl FnMut(SessionMessage),
        reconnect_window: &mut Duration,
    ) -> Result<Infallible, Error> {
        let Self {
            context,
            manager,
            dialed,
            tls,
            conditions,
            routes,
            plugins,
            tunnel_end,
            id,
            mut stream,
            heartbeats,
            dispatcher,
            channel,
            containers,
            held_images,
        } = self;
        // Logs, tunnels and images have a connection of their own, so that their data cannot delay a heartbeat. It opens at its
        // first use.
        let transfers = context.dial.channel(&dialed);
        let client = usage::Client::new(channel.clone(), transfers.clone(), context.peers.clone(), &id);
        let _connected = context.services.connect(Arc::new(client));
        let networks = &context.networks;
        let messages = follow_session(&mut stream, &containers, &held_images, on_message);
        let images = held_images::keep(&context.containers, channel.clone(), held_images.subscribe()).map(Ok);
        let stats =
            Box::pin(stats::report(&context.containers, networks, &context.conditions, channel.clone()))
                .map(Ok);
        let heartbeats = send_heartbeats(heartbeats, reconnect_window, &context.conditions);
        let conditions = Box::pin(conditions::report(conditions, channel.clone(), &id))
            .map(|()| Err::<Infallible, _>(Error::NewConditions));
        let assignments = follow_assignments(context, dispatcher.clone(), &id);
        let statuses = status_reporter::report(&context.statuses, dispatcher, &id);
        let directory = directory::follow(networks, channel.clone(), &id, MESSAGE_BYTES);
        let confirmations = directory::confirm_updates(networks, channel.clone(), &id);
        let keys = directory::report_keys(networks, channel.clone(), &id);
        let ports = directory::report_ports(networks.taken_ports(), channel.clone(), &id);
        let peers = Box::pin(underlay::serve(networks, tunnel_end.local, channel.clone(), &id));
        let drains = async { Ok(drain_requests::serve(&context.draining, channel.clone(), &id).await) };
        let manager_of_claims = Arc::new(SessionManager::new(channel.clone(), &id));
        let claims = async { Ok(networks.claims().serve(manager_of_claims, containers.subscribe()).await) };
        let requests = Box::pin(requests::serve(context, transfers, channel.clone(), &id)).err_into();
        let address_change = context.tunnel_address.until_changed(&manager, tunnel_end).err_into();
        let outdated = Box::pin(until_outdated(context, tls, routes, plugins));
        let network = async {
            tokio::try_join!(directory, confirmations, keys, ports, peers, drains, claims, address_change)
        };
        let others = async { tokio::try_join!(requests, images, stats, conditions, outdated) };
        tokio::try_join!(messages, heartbeats, assignments, statuses, network, others)
            .map(|(never, ..)| never)
    }
}

impl SessionContext {
    /// Returns when the machine begins to shut down, unless the session that began with `first` has reported that.
    pub fn until_unreported_shutdown(&self, first: &SessionMessage) -> impl Future<Output = Error> + use<'_> {
        let is_reported = node(first).is_ok_and(|node| node.is_shutting_down());
        async move {
            if is_reported {
                std::future::pending::<()>().await;
            }
            self.shutdown.cancelled().await;
            Error::Shutdown
        }
    }

    pub async fn save(&self, changes: Vec<Change>) {
        if let Err(error) = self.database.write(changes).await {
            tracing::error!(error = with_causes(&error), "cannot write the local database");
        }
    }

    /// Prepares the networks for a new directory stream, with the address and port of this node's tunnels.
    async fn start_directory(&self, local: IpAddr, first: &SessionMessage) {
        let port = first.node.as_ref().map_or(0, |node| node.vxlan_udp_port);
        let port = u16::try_from(port).ok().filter(|port| *port > 0).unwrap_or(DEFAULT_VXLAN_PORT);
        let node = node(first).ok();
        let address = node.as_ref().and_then(|node| Some(node.wireguard.as_ref()?.address));
        self.networks
            .set_wireguard(address.map(|address| wireguard::Device { address, local, vxlan_port: port }))
            .await;
        let (local, vtep) = (address.map_or(local, IpAddr::V4), node.and_then(|node| node.vtep()));
        let advertised = vtep.filter(|vtep| *vtep != local && vtep.is_ipv4() == local.is_ipv4());
        let underlay = Underlay { local, advertised, port };
        let saving = self.save(vec![Change::Underlay(underlay.to_string())]);
        let _ = tokio::time::timeout(SAVE_TIMEOUT, saving).await;
        self.networks.start_directory(underlay);
    }
}

/// This node as a session message describes it.
pub(super) fn node(message: &SessionMessage) -> Result<Node, Error> {
    let node = message.node.clone().ok_or(Error::Missing("node"))?;
    Ok(node.try_into()?)
}

/// Returns an error once the node's registration no longer describes it.
async fn until_outdated(
    context: &SessionContext,
    tls: watch::Receiver<TlsInfo>,
    routes: RegisteredRoutes,
    plugins: RegisteredPlugins,
) -> Result<Infallible, Error> {
    tokio::select! {
        ended = until_renewed(tls) => ended,
        ended = routes.until_new(&context.route_reports) => ended,
        ended = plugins.until_changed() => ended,
    }
}

async fn until_renewed(mut tls: watch::Receiver<TlsInfo>) -> Result<Infallible, Error> {
    if tls.changed().await.is_err() {
        // The node stops, and with it this session.
        std::future::pending::<()>().await;
    }
    Err(Error::CertificateRenewed)
}

async fn follow_session(
    stream: &mut Streaming<SessionMessage>,
    containers: &watch::Sender<Vec<Arc<ContainerAttachment>>>,
    held_images: &watch::Sender<held_images::Held>,
    mut on_message: impl FnMut(SessionMessage),
) -> Result<Infallible, Error> {
    loop {
        let message = next_message("Session", stream).await?;
        if let Ok(node) = node(&message)
            && node.containers != *containers.borrow()
        {
            containers.send_replace(node.containers);
        }
        if message.held_images != *held_images.borrow() {
            held_images.send_replace(message.held_images.clone());
        }
        on_message(message);
    }
}

/// Sends heartbeats with the period that the manager sets.
async fn send_heartbeats(
    mut heartbeats: Heartbeats,
    reconnect_window: &mut Duration,
    conditions: &Conditions,
) -> Result<Infallible, Error> {
    const CALL: &str = "Heartbeat";
    let mut period = HEARTBEAT_PERIOD;
    loop {
        let timeout = period.clamp(HEARTBEAT_TIMEOUT.0, HEARTBEAT_TIMEOUT.1);
        let answer = tokio::time::timeout(timeout, heartbeats.send()).await;
        let answer = answer.map_err(|_| manager_call::Error::Timeout { call: CALL, timeout })?;
        let answer = answer.map_err(|status| manager_call::Error::failed(CALL, status))?;
        *reconnect_window =
            answer.reconnect_window.and_then(|window| window.try_into().ok()).unwrap_or_default();
        conditions.compare_clock(answer.leader_time.and_then(|time| time.try_into().ok()));
        let requested = answer.period.and_then(|period| Duration::try_from(period).ok());
        period = requested.filter(|period| !period.is_zero()).unwrap_or(period);
        tokio::time::sleep(period).await;
    }
}

async fn follow_assignments(
    context: &SessionContext,
    mut dispatcher: DispatcherClient<Channel>,
    session_id: &str,
) -> Result<Infallible, Error> {
    const CALL: &str = "Assignments";
    let request = AssignmentsRequest { session_id: session_id.to_owned() };
    let stream = dispatcher.assignments(request).await;
    let mut stream = stream.map_err(|status| manager_call::Error::failed(CALL, status))?.into_inner();
    let mut assignments = AssignmentStream::default();
    loop {
        let instruction = assignments.next(next_message(CALL, &mut stream).await?)?;
        context.instructions.send(instruction).await.map_err(|_| Error::Stopped)?;
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn only_a_refused_registration_shows_that_the_node_is_unknown_or_runs_elsewhere() {
        let failed = |call, code| Error::from(manager_call::Error::failed(call, Status::new(code, "why")));
        assert!(failed("Session", Code::AlreadyExists).is_copy());
        assert!(failed("Session", Code::PermissionDenied).is_dismissal());
        for (call, code) in [("Session", Code::Unavailable), ("Heartbeat", Code::AlreadyExists)] {
            assert!(!failed(call, code).is_copy() && !failed(call, code).is_dismissal(), "{call}: {code}");
        }
    }

    #[test]
    fn users_read_the_address_of_the_manager_once() {
        let describe = |status| Error::from(manager_call::Error::failed("Session", status)).describe("a:1");
        let silent = identity::dial::Error::Timeout { addr: "a:1".into() };
        assert_eq!(describe(Status::from_error(Box::new(silent))), "manager a:1 did not answer within 5s");
        assert_eq!(describe(Status::unavailable("there is no leader")), "manager a:1: there is no leader");
    }
}
