//! The name server of one task, on UDP and TCP sockets in its network namespace.
//!
//! Queries that can be answered at once are answered one after the other. A query that has to wait, for another server
//! or for the directory, gets a tokio task that this server owns. Their number is limited.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use hickory_proto::op::ResponseCode;
use metrics::Counter;
use netdriver::{ResolverSockets, SandboxKey};
use proto::model::TaskId;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinSet, coop};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::ADDRESS;
use super::datagrams;
use super::encode::Transport;
use super::forward::{SandboxSockets, Servers, SilentServers, Source, TIMEOUT, write_framed};
use super::local_names::{LocalLookup, LocalNames};
use super::lookup::Lookup;
use super::reply::{self, Decision};
use super::search;
use super::upstream::{NodeServers, Upstream};
use super::zones::Zones;
use crate::network_config::{NetworkConfig, SwarmNetwork};
use crate::resolv_conf::Dns;

/// Queries of one task that may wait at the same time.
const MAX_WAITING_PER_TASK: usize = 64;
/// Queries of all tasks of a node that may wait at the same time.
const MAX_WAITING_PER_NODE: usize = 1024;
/// TCP connections of one task.
const MAX_CONNECTIONS: usize = 32;
/// Names have up to 255 bytes; the rest is room for EDNS options.
const MAX_QUERY_BYTES: usize = 4096;
/// Queries that are read from the UDP socket at a time.
const BATCH: usize = 32;
/// A connection is closed if it is idle, or delivers a query, for longer than this. RFC 7766 section 6.2.3 suggests a
/// few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a query waits for a manager to send the directory of the task's networks.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that a graceful shutdown leaves for pending replies. It is short, since all new queries wait meanwhile.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a socket error, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

static QUERIES: LazyLock<Counter<1>> = LazyLock::new(|| {
    Counter::global("swarm_dns_queries_total", "Queries of this node's containers.", ["result"])
});

/// The state that the name servers of all tasks of a node share.
pub struct Shared {
    sandboxes: Arc<dyn SandboxSockets>,
    pub zones: Zones,
    pub local_names: LocalNames,
    pub node_servers: NodeServers,
    pub silent_node_servers: SilentServers,
    /// One permit for each query that waits.
    pub waiting: Arc<Semaphore>,
}

impl Shared {
    /// `resolv_conf` is the node's `/etc/resolv.conf`.
    pub fn new(sandboxes: Arc<dyn SandboxSockets>, zones: Zones, resolv_conf: &Path) -> Self {
        Self {
            sandboxes,
            zones,
            local_names: LocalNames::default(),
            node_servers: NodeServers::new(resolv_conf),
            silent_node_servers: SilentServers::default(),
            waiting: Arc::new(Semaphore::new(MAX_WAITING_PER_NODE)),
        }
    }
}

/// The settings of one sandbox's name server.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerConfig {
    /// In the order of the sandbox's interfaces.
    pub networks: Vec<Arc<SwarmNetwork>>,
    /// The sandbox is that of a user's container, whose networks of this machine are searched first.
    pub is_local: bool,
    pub upstream: Upstream,
    /// The task's settings for search domains and resolver options.
    pub resolver: Dns,
}

impl ServerConfig {
    pub fn of(network: &NetworkConfig) -> Self {
        Self {
            networks: network.attachments.iter().map(|attachment| attachment.network.clone()).collect(),
            is_local: network.local.is_some(),
            upstream: Upstream::of(network),
            resolver: network.resolver.clone(),
        }
    }
}

pub struct TaskServer {
    shared: Arc<Shared>,
    task: TaskId,
    pub sandbox: SandboxKey,
    pub config: Arc<ServerConfig>,
    silent_servers: SilentServers,
    /// One permit for each query of this task that waits.
    waiting: Arc<Semaphore>,
}

enum NextStep {
    Reply(Vec<u8>),
    /// The reply takes time. The permits are held until it is sent.
    Wait([OwnedSemaphorePermit; 2]),
    Ignore,
}

/// The two ways to end a server.
#[derive(Clone)]
pub struct Shutdown {
    /// The server takes no more queries, but answers those that it has.
    pub graceful: CancellationToken,
    pub immediate: CancellationToken,
}

impl Shutdown {
    pub fn new(parent: &CancellationToken) -> Self {
        let immediate = parent.child_token();
        Self { graceful: immediate.child_token(), immediate }
    }

    async fn drain(&self, mut pending: JoinSet<()>) {
        let finished = async { while pending.join_next().await.is_some() {} };
        let _ = self.immediate.run_until_cancelled(timeout(DRAIN_TIMEOUT, finished)).await;
        pending.shutdown().await;
    }
}

/// Serves until `shutdown`, and then closes all connections.
pub async fn serve(server: Arc<TaskServer>, sockets: Arc<ResolverSockets>, shutdown: Shutdown) {
    // In tasks of their own, so that a datagram does not poll the TCP listener.
    let mut transports = JoinSet::new();
    transports.spawn(serve_udp(server.clone(), sockets.clone(), shutdown.clone()));
    transports.spawn(serve_tcp(server, sockets, shutdown));
    transports.join_all().await;
}

async fn serve_udp(server: Arc<TaskServer>, sockets: Arc<ResolverSockets>, shutdown: Shutdown) {
    let mut waiting = JoinSet::new();
    let mut stopped = pin!(shutdown.graceful.cancelled());
    loop {
        tokio::select! {
            () = &mut stopped => break,
            ready = sockets.udp.readable() => match ready {
                Ok(()) => read_datagrams(&server, &sockets, &mut waiting),
                Err(error) => pause_after(&server, &error).await,
            },
            Some(_) = waiting.join_next(), if !waiting.is_empty() => {}
        }
        // `readable` never yields while queries keep coming.
        coop::consume_budget().await;
    }
    shutdown.drain(waiting).await;
}

async fn serve_tcp(server: Arc<TaskServer>, sockets: Arc<ResolverSockets>, shutdown: Shutdown) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.graceful.cancelled() => break,
            accepted = sockets.tcp.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => _ = connections.spawn(serve_connection(server.clone(), stream)),
                Err(error) => pause_after(&server, &error).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
    shutdown.drain(connections).await;
}

async fn pause_after(server: &TaskServer, error: &io::Error) {
    tracing::warn!(task = %server.task, %error, "the name server of a task cannot use its socket");
    sleep(ERROR_PAUSE).await;
}

/// Handles the queries that have arrived. The buffer is on the stack, so that a task without queries needs none.
fn read_datagrams(server: &Arc<TaskServer>, sockets: &Arc<ResolverSockets>, waiting: &mut JoinSet<()>) {
    let socket = &sockets.udp;
    let mut buffer = [0; MAX_QUERY_BYTES];
    let mut replies = Vec::new();
    for position in 0..BATCH {
        // An error is either that nothing has arrived, or `readable` returns it as well.
        let Ok((length, client)) = socket.try_recv_from(&mut buffer) else { break };
        let query = &buffer[..length];
        match server.next_step(query, Transport::Udp) {
            // A query usually comes alone, and its reply should not wait for the next read.
            NextStep::Reply(reply) if position == 0 => datagrams::send(socket, &reply, client),
            NextStep::Reply(reply) => replies.push((reply, client)),
            NextStep::Wait(permits) => {
                let server = server.clone();
                let sockets = sockets.clone();
                let query = query.to_vec();
                waiting.spawn(async move {
                    if let Some(reply) = server.wait_for_reply(&query, Transport::Udp).await {
                        datagrams::send(&sockets.udp, &reply, client);
                    }
                    drop(permits);
                });
            }
            NextStep::Ignore => {}
        }
    }
    datagrams::send_all(socket, &replies);
}

async fn serve_connection(server: Arc<TaskServer>, mut stream: TcpStream) {
    while let Ok(Ok(query)) = timeout(IDLE_TIMEOUT, read_framed(&mut stream)).await {
        let reply = match server.next_step(&query, Transport::Tcp) {
            NextStep::Reply(reply) => Some(reply),
            NextStep::Wait(permits) => {
                let reply = server.wait_for_reply(&query, Transport::Tcp).await;
                drop(permits);
                reply
            }
            NextStep::Ignore => None,
        };
        let Some(reply) = reply else { return };
        if !matches!(timeout(IDLE_TIMEOUT, write_framed(&mut stream, &reply)).await, Ok(Ok(()))) {
            return;
        }
    }
}

async fn read_framed(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_QUERY_BYTES {
        return Err(io::Error::other("the query is too long"));
    }
    let mut query = vec![0; length];
    stream.read_exact(&mut query).await?;
    Ok(query)
}

impl TaskServer {
    pub fn new(shared: Arc<Shared>, sandbox: &SandboxKey, config: Arc<ServerConfig>) -> Self {
        Self {
            shared,
            task: sandbox.as_str().into(),
            sandbox: sandbox.clone(),
            config,
            silent_servers: SilentServers::default(),
            waiting: Arc::new(Semaphore::new(MAX_WAITING_PER_TASK)),
        }
    }

    fn next_step(&self, query: &[u8], transport: Transport) -> NextStep {
        match self.decide(query, transport) {
            Some(Decision::Reply(reply)) => counted("answered", NextStep::Reply(reply)),
            Some(Decision::Ignore) => NextStep::Ignore,
            Some(Decision::Forward(code)) if self.config.upstream == Upstream::None => {
                counted("answered", reply_with_error(query, code))
            }
            Some(Decision::Forward(_)) | None => match self.acquire_permits() {
                Some(permits) => NextStep::Wait(permits),
                None => counted("failed", reply_with_error(query, ResponseCode::ServFail)),
            },
        }
    }

    /// None as long as the directory of one of the task's networks was not received.
    fn decide(&self, query: &[u8], transport: Transport) -> Option<Decision> {
        if self.config.is_local {
            let lookup = LocalLookup { names: &self.shared.local_names, container: self.sandbox.as_str() };
            let decision = reply::decide(query, &lookup, transport, rand::random());
            if decision != Decision::Forward(ResponseCode::NXDomain) || self.config.networks.is_empty() {
                return Some(decision);
            }
        }
        let networks = self.config.networks.iter().map(Arc::as_ref);
        let lookup = Lookup { task: &self.task, zones: self.shared.zones.get(networks)? };
        Some(reply::decide(query, &lookup, transport, rand::random()))
    }

    fn acquire_permits(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        let of_task = self.waiting.clone().try_acquire_owned().ok()?;
        let of_node = self.shared.waiting.clone().try_acquire_owned().ok()?;
        Some([of_task, of_node])
    }

    pub async fn wait_for_directory(&self) {
        let networks = self.config.networks.iter().map(Arc::as_ref);
        // After a timeout, `decide` still returns none.
        let _ = timeout(DIRECTORY_TIMEOUT, self.shared.zones.until_known(networks)).await;
    }

    async fn wait_for_reply(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        self.wait_for_directory().await;
        match self.decide(query, transport) {
            Some(Decision::Reply(reply)) => counted("answered", Some(reply)),
            Some(Decision::Ignore) => None,
            Some(Decision::Forward(code)) => self.forward(query, transport, code).await,
            None => counted("failed", reply::failure(query, ResponseCode::ServFail)),
        }
    }

    /// A task that may ask no other server gets a reply with `code`.
    async fn forward(&self, query: &[u8], transport: Transport, code: ResponseCode) -> Option<Vec<u8>> {
        let node_servers;
        let servers = match &self.config.upstream {
            Upstream::None => return counted("answered", reply::failure(query, code)),
            Upstream::Node => {
                node_servers = self.shared.node_servers.get();
                let silent = &self.shared.silent_node_servers;
                Servers { addresses: &node_servers, source: Source::Node, silent }
            }
            Upstream::Task(addresses) => {
                let source = Source::Sandbox(&*self.shared.sandboxes, &self.sandbox);
                Servers { addresses, source, silent: &self.silent_servers }
            }
        };
        let reply = if search::is_searched(query) {
            let conf =
                self.config.resolver.resolv_conf(ADDRESS.into(), &self.shared.node_servers.resolv_conf());
            search::search(query, conf.unused_search(), &servers, transport).await
        } else {
            servers.ask(query, transport, Instant::now() + TIMEOUT).await
        };
        match reply {
            Some(reply) => counted("forwarded", Some(reply)),
            None => counted("failed", reply::failure(query, ResponseCode::ServFail)),
        }
    }
}

fn counted<T>(result: &str, reply: T) -> T {
    QUERIES.add([result], 1.0);
    reply
}

fn reply_with_error(query: &[u8], code: ResponseCode) -> NextStep {
    reply::failure(query, code).map_or(NextStep::Ignore, NextStep::Reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a reply that takes `delay` is still sent.
    async fn is_sent(shutdown: &Shutdown, delay: Duration) -> bool {
        let (sender, reply) = tokio::sync::oneshot::channel();
        let replying = async move {
            sleep(delay).await;
            sender.send(()).unwrap();
        };

        shutdown.drain(JoinSet::from_iter([replying])).await;
        reply.await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_graceful_shutdown_waits_briefly_for_pending_replies() {
        let shutdown = Shutdown::new(&CancellationToken::new());

        shutdown.graceful.cancel();
        assert!(is_sent(&shutdown, DRAIN_TIMEOUT / 2).await);
        assert!(!is_sent(&shutdown, DRAIN_TIMEOUT * 2).await);

        shutdown.immediate.cancel();
        assert!(!is_sent(&shutdown, DRAIN_TIMEOUT / 2).await);
    }
}
