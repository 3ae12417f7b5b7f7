//! Joins an operator's call with that of a node, at this manager or through the one that has the node's stream.
//!
//! The answer to each of the two calls reads the request of the other. There is no queue and no task between them, so a slow
//! reader holds up the writer, and a call that ends breaks the other one.

mod command;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _};
use proto::capabilities::Capability;
use proto::frames;
use proto::model::{Node, NodeId, NodeState, TokenId, id};
use proto::peer::{BlobOrder, Hello};
use proto::printable::abridged;
use proto::requests::node_request::Kind;
use proto::requests::node_requests_client::NodeRequestsClient;
use proto::requests::{Blob, BlobTunnel, Chunk, InternalTunnel, Purpose};
use proto::tunnel::MAX_CHUNK_BYTES;
use raft_store::Store;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

pub use self::command::Events;

use super::exec_gate::ExecGate;
use super::{Pending, Registry, Unanswered, token_header};
use crate::error::Error;
use crate::infra::audit::tunnel::Recording;
use crate::infra::chunks::{self, Chunks};
use crate::infra::managers::{Connections, Managers};

/// Marks a call that a manager makes for an operator: it is not passed on again.
pub const RELAYED: &str = "swarm-tunnel-relayed";
/// The largest encoded chunk.
pub const MAX_MESSAGE_BYTES: usize = MAX_CHUNK_BYTES + 16;

const MAX_OF_NODE: usize = 128;
const MAX_TARGET_BYTES: usize = 64;
const MAX_REPORT_BYTES: usize = 4 << 20;
/// A node that takes longer may have moved to another manager, and left a dead stream at this one.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(3);
const RELAY_TIMEOUT: Duration = Duration::from_secs(4);
/// This is enough for a node to find another manager.
const OPEN_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub struct Tunnels {
    own: NodeId,
    store: Store,
    registry: Arc<Registry>,
    connections: Connections,
    pending: Pending<oneshot::Sender<NodeEnd>>,
    stop: CancellationToken,
}

/// The part of a node to which a tunnel leads.
#[derive(Clone, Copy)]
enum Destination<'a> {
    EngineApi,
    Blob(&'a Blob),
    Internal(Purpose),
}

/// The call of a node, or the call to the manager that has it.
struct NodeEnd {
    from_node: Streaming<Chunk>,
    to_node: oneshot::Sender<Chunks>,
    /// It is dropped when the node's direction ends.
    held: Option<Box<dyn Send>>,
}

impl Tunnels {
    /// `own` is the node on which this manager runs. All tunnels break with `stop`.
    pub fn new(
        own: NodeId,
        store: Store,
        registry: Arc<Registry>,
        connections: Connections,
        stop: CancellationToken,
    ) -> Self {
        Self { own, store, registry, connections, pending: Pending::default(), stop }
    }

    /// Returns the chunks from the node, once it has accepted. A relayed tunnel has no `recording`: the first manager has it.
    pub async fn open(
        &self,
        first: &Chunk,
        from_operator: Streaming<Chunk>,
        recording: Option<Recording>,
        gate: Option<ExecGate>,
        token: Option<TokenId>,
    ) -> Result<Chunks, Status> {
        let destination = match &first.blob {
            Some(blob) => Destination::Blob(blob),
            None if first.purpose.is_none() => Destination::EngineApi,
            None if recording.is_none() => Destination::Internal(first.purpose()),
            None => return Err(Status::permission_denied("only managers open internal tunnels to a node")),
        };
        if let Some(gate) = &gate
            && !matches!(destination, Destination::EngineApi)
        {
            return Err(gate.refuse("the images and volumes of a node need the role admin".into()));
        }

        let id = NodeId::from(first.target.as_str());
        let node = self.node(&id)?;
        let unable = |reason| Status::unimplemented(format!("cannot reach node {}: {reason}", node.name()));
        node.require(Capability::Tunnels).map_err(unable)?;
        let end = self.connect(&node, destination, recording.is_none()).await?;
        let mut to_node = self.forward(from_operator, "the client".into(), None);
        let mut from_node = self.forward(end.from_node, format!("node {}", node.name()), end.held);
        if let Some(gate) = gate {
            (to_node, from_node) = gate.guard(self.store.clone(), id, to_node, from_node);
        }
        if let Some(recording) = recording {
            (to_node, from_node) = recording.observe(node.name(), to_node, from_node);
        }
        if let (Some(token), Destination::EngineApi) = (token, destination) {
            to_node = token_header::insert(to_node, &token);
        }
        // If the node has gone already, its chunks say so.
        let _ = end.to_node.send(to_node);
        Ok(from_node)
    }

    /// Returns the bytes of a blob that the node has.
    pub async fn read(&self, id: &NodeId, blob: &Blob) -> Result<Chunks, Status> {
        let node = self.node(id)?;
        let NodeEnd { from_node, to_node, held } =
            self.connect(&node, Destination::Blob(blob), false).await?;
        // Nothing is sent to the node, but its call would end with that direction.
        Ok(self.forward(from_node, format!("node {}", node.name()), Some(Box::new((to_node, held)))))
    }

    /// Sends an encoded survey, and returns the node's encoded report.
    pub async fn survey(&self, node: &Node, request: Vec<u8>) -> Result<Vec<u8>, Status> {
        self.exchange(node, Purpose::Survey, request).await
    }

    /// Sends an encoded command to the node's upgrade socket, and returns the encoded reply.
    pub async fn upgrade_command(&self, id: &NodeId, command: Vec<u8>) -> Result<Vec<u8>, Status> {
        let node = self.node(id)?;
        self.exchange(&node, Purpose::Upgrade, command).await
    }

    /// Has a holder send a blob over a peer stream. Returns once the holder has found the blob.
    pub async fn order_blob(&self, holder: &Node, order: &BlobOrder) -> Result<(), Status> {
        match &self.exchange(holder, Purpose::BlobOrder, frames::encode(order)).await?[..] {
            [] => Ok(()),
            refusal => Err(Status::not_found(abridged(&String::from_utf8_lossy(refusal)))),
        }
    }

    /// Joins a node's call with a tunnel to its `peer`, which reads `hello` first. Returns the chunks from the peer.
    pub async fn relay(
        &self,
        peer: &NodeId,
        hello: &Hello,
        from_caller: Streaming<Chunk>,
    ) -> Result<Chunks, Status> {
        let peer = self.node(peer)?;
        let end = self.connect(&peer, Destination::Internal(Purpose::Relay), false).await?;

        let from_caller = self.forward(from_caller, "the other node".into(), None);
        // If the peer has gone already, its chunks say so.
        let _ = end.to_node.send(chunks::split(&frames::encode(hello)).chain(from_caller).boxed());
        Ok(self.forward(end.from_node, format!("node {}", peer.name()), end.held))
    }

    async fn exchange(&self, node: &Node, purpose: Purpose, request: Vec<u8>) -> Result<Vec<u8>, Status> {
        let NodeEnd { from_node, to_node, held } =
            self.connect(node, Destination::Internal(purpose), false).await?;
        let end = stream::iter([Ok(Chunk { end: true, ..Chunk::default() })]);
        // The node's call would end with this direction, so it stays open until the report is complete.
        let answered = CancellationToken::new();
        let _guard = answered.clone().drop_guard();
        let open = stream::pending().take_until(answered.cancelled_owned());
        // If the node has gone already, its chunks say so.
        let _ = to_node.send(chunks::split(&request).chain(end).chain(open).boxed());

        let mut report = Vec::new();
        let mut chunks = self.forward(from_node, format!("node {}", node.name()), held);
        while let Some(chunk) = chunks.next().await {
            report.extend_from_slice(&chunk?.data);
            if report.len() > MAX_REPORT_BYTES {
                return Err(Status::resource_exhausted("its report is too large"));
            }
        }
        Ok(report)
    }

    /// Returns the chunks from the operator.
    pub async fn accept(&self, node: &NodeId, mut from_node: Streaming<Chunk>) -> Result<Chunks, Status> {
        let unknown = || Status::not_found("no client waits for this tunnel");
        let operator =
            self.pending.take(node, &first_chunk(&mut from_node).await?.target).ok_or_else(unknown)?;
        let (to_node, chunks) = later();
        operator.send(NodeEnd { from_node, to_node, held: None }).map_err(|_| unknown())?;
        Ok(chunks)
    }

    fn node(&self, id: &NodeId) -> Result<Arc<Node>, Error> {
        self.store.view().node(id).cloned().ok_or_else(|| Error::not_found("node", id))
    }

    async fn connect(&self, node: &Node, to: Destination<'_>, is_relayed: bool) -> Result<NodeEnd, Status> {
        let id = &node.id;
        let reaching =
            async { if is_relayed { self.ask_here(id, to).await } else { self.reach(id, to).await } };
        let end = self.stop.run_until_cancelled(reaching).await.ok_or_else(stopping)?;
        end.map_err(|why| explain(&self.store, node, why, is_relayed))
    }

    /// Waits for a node that may be between two managers, but not for one that is known to be away.
    async fn reach(&self, node: &NodeId, to: Destination<'_>) -> Result<NodeEnd, Unanswered> {
        let may_come = || {
            let state = self.store.view().node(node).map(|node| node.status.state);
            matches!(state, Some(NodeState::Ready | NodeState::Unknown))
        };
        let trying = async {
            loop {
                let end = match self.ask_here(node, to).await {
                    Err(Unanswered::NotConnected | Unanswered::TimedOut) => self.ask_others(node, to).await,
                    end => end,
                };
                if matches!(end, Ok(_) | Err(Unanswered::Busy)) || !may_come() {
                    return end;
                }
                drop(end);
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(OPEN_TIMEOUT, trying).await.unwrap_or(Err(Unanswered::TimedOut))
    }

    async fn ask_here(&self, node: &NodeId, to: Destination<'_>) -> Result<NodeEnd, Unanswered> {
        let (id, (operator, accepted)) = (id::encode(rand::random()), oneshot::channel());
        let ticket = self.pending.insert(node, &id, operator);
        if self.pending.count(node) > MAX_OF_NODE {
            return Err(Unanswered::Busy);
        }
        let request = match to {
            Destination::EngineApi => Kind::Tunnel(id),
            Destination::Blob(blob) => Kind::Blob(BlobTunnel { id, blob: Some(blob.clone()) }),
            Destination::Internal(purpose) => Kind::Internal(InternalTunnel { id, purpose: purpose.into() }),
        };
        let ended = self.registry.send(node, request)?;
        match timeout(ACCEPT_TIMEOUT, ended.run_until_cancelled(accepted)).await {
            Ok(Some(Ok(end))) => Ok(NodeEnd { held: Some(Box::new(ticket)), ..end }),
            Ok(_) => Err(Unanswered::NotConnected),
            Err(_) => Err(Unanswered::TimedOut),
        }
    }

    /// No manager knows which of the others has the stream of a node, so all are asked at once.
    async fn ask_others(&self, node: &NodeId, to: Destination<'_>) -> Result<NodeEnd, Unanswered> {
        let others = Managers::of(&self.store).other_addrs(&self.own);
        let mut first = Chunk { target: node.to_string(), ..Chunk::default() };
        match to {
            Destination::EngineApi => {}
            Destination::Blob(blob) => first.blob = Some(blob.clone()),
            Destination::Internal(purpose) => first.set_purpose(purpose),
        }
        let channel = |addr: &str| match to {
            // No keepalive of a command may queue behind the data of a peer stream.
            Destination::Internal(Purpose::Relay) => self.connections.dedicated(addr),
            _ => self.connections.channel(addr),
        };
        let calls = others.iter().map(|addr| relay(channel(addr), first.clone()).boxed());
        let mut calls = FuturesUnordered::from_iter(calls);
        while let Some(answer) = calls.next().await {
            match answer {
                // The other calls are left to end by themselves: a server closes a connection on which many are cancelled early.
                Ok(end) => return Ok(NodeEnd { held: Some(Box::new(calls)), ..end }),
                Err(status) if status.code() == Code::ResourceExhausted => return Err(Unanswered::Busy),
                Err(status) => tracing::debug!(%node, %status, "another manager has no tunnel to a node"),
            }
        }
        Err(Unanswered::NotConnected)
    }

    /// Passes one direction on, until its last chunk.
    fn forward(&self, mut chunks: Streaming<Chunk>, source: String, held: Option<Box<dyn Send>>) -> Chunks {
        let stop = self.stop.clone();
        let forwarded = async_stream::stream! {
            let _held = held;
            let last = loop {
                match stop.run_until_cancelled(chunks.message()).await {
                    Some(Ok(Some(chunk))) if chunk.end => break Ok(chunk),
                    Some(Ok(Some(chunk))) => yield Ok(chunk),
                    Some(_) => break Err(Status::unavailable(format!("the connection to {source} has broken"))),
                    None => break Err(stopping()),
                }
            };
            yield last;
        };
        forwarded.boxed()
    }
}

pub(super) async fn first_chunk(chunks: &mut Streaming<Chunk>) -> Result<Chunk, Status> {
    let late = |_| Status::deadline_exceeded("the first chunk has not arrived");
    match timeout(OPEN_TIMEOUT, chunks.message()).await.map_err(late)?? {
        Some(first) if !first.end && first.data.is_empty() && first.target.len() <= MAX_TARGET_BYTES => {
            Ok(first)
        }
        _ => Err(Status::invalid_argument("the first chunk must have an id as its target, and nothing else")),
    }
}

/// The operator's chunks go only to the manager whose node accepts.
async fn relay(manager: Channel, first: Chunk) -> Result<NodeEnd, Status> {
    let (to_node, chunks) = later();
    let first = stream::iter([first]);
    let chunks: BoxStream<'static, Chunk> = first.chain(chunks.filter_map(|chunk| ready(chunk.ok()))).boxed();
    let mut request = Request::new(chunks);
    request.metadata_mut().insert(RELAYED, MetadataValue::from_static("1"));
    let mut client = NodeRequestsClient::new(manager).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let answer = timeout(RELAY_TIMEOUT, client.open(request).boxed()).await;
    let from_node = answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner();
    Ok(NodeEnd { from_node, to_node, held: None })
}

/// A stream whose source is given later. It is empty if the sender is dropped.
fn later() -> (oneshot::Sender<Chunks>, Chunks) {
    let (sender, source) = oneshot::channel::<Chunks>();
    (sender, source.map(|source| source.unwrap_or_else(|_| stream::empty().boxed())).flatten_stream().boxed())
}

fn explain(store: &Store, node: &Node, why: Unanswered, is_relayed: bool) -> Status {
    let name = node.name();
    if why == Unanswered::Busy {
        return Status::resource_exhausted(format!(
            "node {name} has {MAX_OF_NODE} tunnels open: end one of them"
        ));
    }
    if is_relayed {
        return Status::unavailable(format!("node {name} does not answer here"));
    }
    if let Some(problem) = Managers::of(store).quorum_problem() {
        return Status::unavailable(format!("cannot reach node {name}: {problem}"));
    }

    let tables = store.view();
    let has_old_manager = || tables.nodes().managers().any(|node| !node.can(Capability::Tunnels));
    let reason = match tables.node(&node.id).map(|node| node.status.state) {
        None => "it was removed",
        Some(NodeState::Down) => "it is down; start it",
        Some(NodeState::Disconnected) => "it is disconnected; check its daemon",
        Some(NodeState::Unknown) => "its state is unknown; try again",
        Some(NodeState::Ready) if has_old_manager() => {
            "it is ready, but may be connected to a manager that cannot pass requests on; upgrade the managers"
        }
        Some(NodeState::Ready) => "it is ready, but does not answer; try again",
    };
    Status::unavailable(format!("cannot reach node {name}: {reason}"))
}

fn stopping() -> Status {
    Status::unavailable("the manager is stopping")
}
