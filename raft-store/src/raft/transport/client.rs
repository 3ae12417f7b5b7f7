//! Sends the messages of Raft to the other members.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crc32fast::Hasher;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};
use parking_lot::Mutex;
use proto::raft as wire;
use proto::raft::raft_client::RaftClient;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::{ConnectionClass, Peers, RequestId, SETUP_TIMEOUT};
use crate::host::{PeerChannel, blocking};
use crate::ids::{RaftId, Term};
use crate::raft::replica::SnapshotOf;
use crate::raft_types::codec::{get_log_id, get_vote, put_entry, put_log_id, put_snapshot_meta, put_vote};
use crate::raft_types::{Address, Group, Vote};
use crate::shared_clock::SharedClock;
use crate::state::codec::Malformed;
use crate::storage::log::Log;
use crate::storage::snapshot::{FORMAT, Reader, SnapshotFile};

/// The time after which a follower that does not answer counts as unreachable.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes the clients with which Raft reaches the other members.
pub(crate) struct Network {
    pub(crate) me: RaftId,
    pub(crate) peers: Arc<Peers>,
    pub(crate) log: Log,
    pub(crate) clock: SharedClock,
}

impl Network {
    fn peer(&self, target: RaftId, address: &Address, class: ConnectionClass) -> Peer {
        let (peers, log, clock) = (self.peers.clone(), self.log.clone(), self.clock.clone());
        Peer { me: self.me, target, addr: address.addr.clone(), class, peers, log, clock }
    }
}

impl RaftNetworkFactory<Group> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: RaftId, address: &Address) -> Peer {
        self.peer(target, address, ConnectionClass::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: RaftId, address: &Address) -> Peer {
        self.peer(target, address, ConnectionClass::Control)
    }

    async fn new_snapshot_client(&mut self, target: RaftId, address: &Address) -> Peer {
        self.peer(target, address, ConnectionClass::Snapshot)
    }
}

/// The client for one member.
pub(crate) struct Peer {
    me: RaftId,
    target: RaftId,
    /// The address of the member when the client was made.
    addr: String,
    class: ConnectionClass,
    peers: Arc<Peers>,
    log: Log,
    clock: SharedClock,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("entry {0} has been purged: the member needs a snapshot")]
struct PurgedEntry(u64);

fn refusal(purged: &OnceLock<PurgedEntry>) -> Option<Rpc<StreamAppendResult<Group>>> {
    purged.get().map(|purged| Err(unreachable(purged.clone())))
}

type Rpc<T> = Result<T, RPCError<Group>>;

fn unreachable(error: impl std::error::Error + 'static) -> RPCError<Group> {
    RPCError::Unreachable(Unreachable::new(&error))
}

impl Peer {
    fn client(&self, class: ConnectionClass) -> RaftClient<PeerChannel> {
        let addr = self.current_addr();
        self.peers.expect_answer(&addr, class);
        self.peers.client(&addr, class)
    }

    fn current_addr(&self) -> String {
        self.peers.addr(self.target, &self.addr)
    }

    fn timed_out(&self, action: RPCTypes, after: Duration) -> RPCError<Group> {
        RPCError::Timeout(Timeout { action, id: self.me, target: self.target, timeout: after })
    }

    async fn ask_for_vote(&self, request: VoteRequest<Group>, pre_vote: bool) -> Rpc<VoteResponse<Group>> {
        let message = wire::VoteRequest {
            to: self.target,
            vote: Some(put_vote(&request.vote)),
            last: request.last_log_id.as_ref().map(put_log_id),
            pre_vote,
            leadership_transfer: request.leadership_transfer,
        };
        let response = self.client(ConnectionClass::Control).vote(message).await;
        let response = response.map_err(unreachable)?.into_inner();
        self.peers.answered(&self.current_addr(), ConnectionClass::Control);
        let vote = get_vote(response.vote).map_err(unreachable)?;
        Ok(VoteResponse::new(vote, response.last.map(get_log_id), response.granted))
    }

    async fn open_stream<S>(&self, input: S) -> Rpc<Answers>
    where
        S: Stream<Item = AppendEntriesRequest<Group>> + Send + 'static,
    {
        let unanswered = Arc::new(Mutex::new(VecDeque::new()));
        let (sent, peers) = (unanswered.clone(), self.peers.clone());
        let (to, clock, mut begun) = (self.target, self.clock.clone(), false);
        let requests = input.map(move |request| {
            // The answer to a request without entries would only repeat the one before.
            let quiet = std::mem::replace(&mut begun, true) && request.entries.is_empty();
            if !quiet {
                let serial = peers.acknowledgements.next_serial();
                sent.lock().push_back(RequestId { term: Term(request.vote.leader_id.term), serial });
            }
            put_append(to, &request, quiet, clock.now_ms())
        });
        let mut client = self.client(self.class);
        let opened = timeout(SETUP_TIMEOUT, client.append(requests)).await;
        let opened = opened.map_err(|_| self.timed_out(RPCTypes::AppendEntries, SETUP_TIMEOUT))?;
        Ok(Answers { stream: opened.map_err(unreachable)?.into_inner(), unanswered })
    }

    /// Returns the requests up to the first one whose entries have been purged meanwhile. The stream then ends with an
    /// error, after which openraft sends the member a snapshot.
    fn until_purged<S>(
        &self,
        input: S,
    ) -> (impl Stream<Item = AppendEntriesRequest<Group>> + Send + Unpin + use<S>, Arc<OnceLock<PurgedEntry>>)
    where
        S: Stream<Item = AppendEntriesRequest<Group>> + Send + Unpin + 'static,
    {
        let purged = Arc::new(OnceLock::new());
        // Heartbeats carry no entries.
        let log = (self.class == ConnectionClass::Entries).then(|| self.log.clone());
        let state = (input, log, purged.clone());
        let complete = stream::unfold(state, |(mut input, log, purged)| async move {
            let request = input.next().await?;
            let lacks = log.as_ref().is_some_and(|log| log.lacks_after(request.prev_log_id.as_ref()));
            if lacks && request.entries.is_empty() {
                let _ = purged.set(PurgedEntry(request.prev_log_id.map_or(0, |prev| prev.index + 1)));
                return None;
            }
            Some((request, (input, log, purged)))
        });
        (Box::pin(complete), purged)
    }

    /// Returns the next answer, or `None` after the last one.
    async fn next_answer(&self, answers: &mut Answers) -> Option<Rpc<StreamAppendResult<Group>>> {
        loop {
            match timeout(ANSWER_TIMEOUT, answers.stream.message()).await {
                Ok(Ok(Some(response))) => {
                    // An earlier version also answers quiet requests.
                    let request = answers.unanswered.lock().pop_front();
                    let answer = get_answer(response);
                    if let Some(request) = request
                        && matches!(answer, Ok(Ok(_) | Err(StreamAppendError::Conflict(_))))
                    {
                        self.peers.acknowledgements.record(self.target, request);
                    }
                    self.peers.answered(&self.current_addr(), self.class);
                    return Some(answer.map_err(unreachable));
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => return Some(Err(unreachable(status))),
                Err(_) if !answers.unanswered.lock().is_empty() => {
                    return Some(Err(self.timed_out(RPCTypes::AppendEntries, ANSWER_TIMEOUT)));
                }
                Err(_) => {}
            }
        }
    }

    /// Asks the member how many chunks of the snapshot it has.
    async fn snapshot_progress(&self, header: &wire::SnapshotHeader) -> Rpc<u64> {
        let mut client = self.client(ConnectionClass::Snapshot);
        let answer = timeout(SETUP_TIMEOUT, client.snapshot_progress(header.clone())).await;
        let answer = answer.map_err(|_| self.timed_out(RPCTypes::InstallSnapshot, SETUP_TIMEOUT))?;
        self.peers.answered(&self.current_addr(), ConnectionClass::Snapshot);
        match answer {
            Ok(response) => Ok(response.into_inner().chunks),
            // An earlier version does not know the call.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => Ok(0),
            Err(status) => Err(unreachable(status)),
        }
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: SnapshotOf) -> Result<Vote, StreamingError<Group>> {
        let file = snapshot.snapshot.clone();
        let id = blocking(move || file.id()).await.and_then(|id| Ok(id?)).map_err(unreachable)?;
        let mut header = wire::SnapshotHeader {
            to: self.target,
            vote: Some(put_vote(&vote)),
            meta: Some(put_snapshot_meta(&snapshot.meta)),
            format: FORMAT,
            id: id.to_vec().into(),
            first_chunk: 0,
        };
        header.first_chunk = self.snapshot_progress(&header).await?;
        if header.first_chunk > 0 {
            tracing::info!(to = %self.current_addr(), chunk = header.first_chunk, "resuming an interrupted snapshot transfer");
        }
        let failure = Arc::new(OnceLock::new());
        let parts = parts(snapshot.snapshot, header, failure.clone());
        let response = self.client(ConnectionClass::Snapshot).install_snapshot(parts).await;
        // If this side could not read the snapshot, its error explains the failure better than the answer of the other
        // side.
        if let Some(error) = Arc::into_inner(failure).and_then(OnceLock::into_inner) {
            let error: std::io::Error = error;
            return Err(unreachable(error).into());
        }
        let response = response.map_err(unreachable)?.into_inner();
        self.peers.answered(&self.current_addr(), ConnectionClass::Snapshot);
        Ok(get_vote(response.vote).map_err(unreachable)?)
    }
}

/// The answers of an append stream, in the order of the requests.
struct Answers {
    stream: tonic::Streaming<wire::AppendResponse>,
    /// The requests that the member must still answer, the oldest first.
    unanswered: Arc<Mutex<VecDeque<RequestId>>>,
}

fn put_append(
    to: RaftId,
    request: &AppendEntriesRequest<Group>,
    quiet: bool,
    time_ms: u64,
) -> wire::AppendRequest {
    wire::AppendRequest {
        to,
        vote: Some(put_vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(put_log_id),
        entries: request.entries.iter().map(put_entry).collect(),
        committed: request.leader_commit.as_ref().map(put_log_id),
        quiet,
        time_ms,
    }
}

fn get_answer(response: wire::AppendResponse) -> Result<StreamAppendResult<Group>, Malformed> {
    use wire::append_response::Result as Wire;
    Ok(match response.result.ok_or(Malformed::Missing("append result"))? {
        Wire::Accepted(accepted) => Ok(accepted.up_to.map(get_log_id)),
        Wire::Conflict(id) => Err(StreamAppendError::Conflict(get_log_id(id))),
        Wire::HigherVote(vote) => Err(StreamAppendError::HigherVote(get_vote(Some(vote))?)),
    })
}

/// Returns the parts of the snapshot that are sent. All chunks are read for the checksum, but those that the member has
/// already are left out. If a chunk cannot be read, the stream ends early.
fn parts(
    file: Arc<SnapshotFile>,
    header: wire::SnapshotHeader,
    failure: Arc<OnceLock<std::io::Error>>,
) -> impl Stream<Item = wire::SnapshotPart> + Send + 'static {
    use wire::snapshot_part::Part;
    let part = |part| wire::SnapshotPart { part: Some(part) };
    let first_chunk = header.first_chunk;
    let mut checksum = Hasher::new();
    async_stream::stream! {
        yield part(Part::Header(header));
        let mut reader = match file.reader() {
            Ok(reader) => reader,
            Err(error) => return drop(failure.set(error.into())),
        };
        for chunks in 0.. {
            let chunk;
            (reader, chunk) = match next_chunk(reader).await {
                Ok(read) => read,
                Err(error) => return drop(failure.set(error)),
            };
            let Some(chunk) = chunk else {
                let checksum = Some(checksum.finalize());
                yield part(Part::End(wire::SnapshotEnd { chunks, checksum }));
                return;
            };
            checksum.update(&chunk);
            if chunks >= first_chunk {
                yield part(Part::Chunk(chunk.into()));
            }
        }
    }
}

async fn next_chunk(mut reader: Reader) -> std::io::Result<(Reader, Option<Vec<u8>>)> {
    blocking(move || {
        let chunk = reader.next()?;
        Ok((reader, chunk))
    })
    .await?
}

impl RaftNetworkV2<Group> for Peer {
    type SnapshotData = Arc<SnapshotFile>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Group>,
        _: RPCOption,
    ) -> Rpc<AppendEntriesResponse<Group>> {
        let mut answers = self.open_stream(stream::iter([request])).await?;
        match self.next_answer(&mut answers).await {
            Some(answer) => Ok(answer?.into()),
            None => Err(unreachable(Status::unavailable("the stream ended without an answer"))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<StreamAppendResult<Group>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Group>> + OptionalSend + Unpin + 'static,
    {
        let peer = &*self;
        let (mut input, purged) = peer.until_purged(input);
        Box::pin(async move {
            // openraft makes the pause between two attempts in the stream of requests. So the first request is read
            // before the connection is opened.
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::iter(refusal(&purged))) as BoxStream<'s, _>);
            };
            let answers = peer.open_stream(stream::iter([first]).chain(input)).await?;
            let answers = stream::unfold(Some((answers, purged)), move |state| async move {
                let (mut answers, purged) = state?;
                let answer = peer.next_answer(&mut answers).await;
                let answer = answer.or_else(|| refusal(&purged))?;
                let goes_on = matches!(answer, Ok(Ok(_)));
                Some((answer, goes_on.then_some((answers, purged))))
            });
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(&mut self, request: VoteRequest<Group>, _: RPCOption) -> Rpc<VoteResponse<Group>> {
        self.ask_for_vote(request, false).await
    }

    async fn pre_vote(&mut self, request: VoteRequest<Group>, _: RPCOption) -> Rpc<VoteResponse<Group>> {
        self.ask_for_vote(request, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Group>, StreamingError<Group>> {
        tokio::select! {
            biased;
            vote = self.send_snapshot(vote, snapshot) => Ok(SnapshotResponse::new(vote?)),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Group>,
        _: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Group>> {
        let message = wire::TransferLeaderRequest {
            to: self.target,
            from: Some(put_vote(request.from_leader())),
            last: request.last_log_id().map(put_log_id),
            successor: *request.to_node_id(),
        };
        let response = self.client(ConnectionClass::Control).transfer_leader(message).await;
        let refused = response.map_err(unreachable)?.into_inner().refused;
        self.peers.answered(&self.current_addr(), ConnectionClass::Control);
        if refused.is_empty() { Ok(Ok(())) } else { Err(unreachable(Status::aborted(refused))) }
    }
}
