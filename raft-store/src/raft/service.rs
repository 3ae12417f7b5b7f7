//! Receives the messages of the other members, as `swarm.raft.v1`.
//!
//! A layer around the service decides which nodes may call it, and `admission` which callers a member obeys. `transport`
//! sends the messages.

mod admission;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::entry::RaftEntry as _;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, StreamAppendError, TransferLeaderRequest, VoteRequest,
};
use openraft::storage::Snapshot;
use proto::model::NodeId;
use proto::raft::{self as wire, raft_server};
use tokio::sync::mpsc;
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::membership_change::{self, MembershipChange};
use super::replica::SnapshotOf;
use super::replicated::Replicated;
use super::transport::incoming_snapshot::{self, PartialSnapshot};
use super::{membership, read_index};
use crate::ids::{RaftId, Term};
use crate::raft_types::codec::{
    get_entry, get_log_id, get_snapshot_meta, get_vote, put_log_id, put_member, put_vote,
};
use crate::raft_types::{Address, Entry, Group, Vote, term};
use crate::state::codec::Malformed;
use crate::state::codec::violation::put_outcome;
use crate::state::machine::Outcome;
use crate::storage::snapshot::{FORMAT, SnapshotFile};

/// Finds the node that sent a request by the extensions of the request.
pub(crate) type Caller = Arc<dyn Fn(&Extensions) -> Option<NodeId> + Send + Sync>;

/// Serves the other members. A store in memory refuses all requests.
#[derive(Clone)]
pub struct Service {
    pub(crate) member: Option<Arc<Replicated>>,
    pub(crate) caller: Caller,
}

type Reply<T> = Result<Response<T>, Status>;

impl Service {
    fn member(&self) -> Result<&Arc<Replicated>, Status> {
        self.member.as_ref().ok_or_else(|| Status::unimplemented("this store is not replicated"))
    }

    /// Returns the member if the message is for it, and comes from the member that it claims to come from.
    fn addressed(
        &self,
        to: RaftId,
        vote: Option<&proto::store::Vote>,
        extensions: &Extensions,
    ) -> Result<&Arc<Replicated>, Status> {
        let member = self.member()?;
        check_addressee(to, member)?;
        check_sender(member, vote, (self.caller)(extensions))?;
        Ok(member)
    }
}

/// Checks that the sender is the candidate or leader in the vote. No member forwards the messages of another one.
fn check_sender(
    member: &Replicated,
    vote: Option<&proto::store::Vote>,
    caller: Option<NodeId>,
) -> Result<(), Status> {
    let claimed = vote.ok_or(Malformed::Missing("vote"))?.candidate;
    admission::admit(member, caller, claimed).map_err(|refusal| {
        tracing::debug!(%refusal, "refused a message of Raft");
        refusal.into()
    })
}

fn check_addressee(to: RaftId, member: &Replicated) -> Result<(), Status> {
    if to == member.raft_id {
        return Ok(());
    }
    let node = &member.address.node_id;
    Err(Status::not_found(format!(
        "manager {to:x} does not listen at this address any more, another one on node {node} does"
    )))
}

impl From<Malformed> for Status {
    fn from(malformed: Malformed) -> Self {
        Self::invalid_argument(malformed.to_string())
    }
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn not_leader() -> wire::NotLeader {
    wire::NotLeader {}
}

#[compile_once::async_trait]
impl raft_server::Raft for Service {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<wire::AppendResponse, Status>> + Send>>;

    async fn identify(&self, _: Request<wire::IdentifyRequest>) -> Reply<wire::IdentifyResponse> {
        let member = self.member()?;
        let node_id = member.address.node_id.clone();
        Ok(Response::new(wire::IdentifyResponse { raft_id: member.raft_id, node_id }))
    }

    async fn append(&self, request: Request<Streaming<wire::AppendRequest>>) -> Reply<Self::AppendStream> {
        let member = self.member()?.clone();
        let caller = (self.caller)(request.extensions());
        let failure = Arc::new(OnceLock::new());
        // One value for each request in progress, of which Raft accepts only a few at a time.
        let (quiet_sender, mut quiet) = mpsc::unbounded_channel();
        let input = appends(request.into_inner(), member.clone(), caller, quiet_sender, failure.clone());
        let answers = member.raft.stream_append(input);
        let stream = async_stream::stream! {
            let mut answers = std::pin::pin!(answers);
            while let Some(answer) = answers.next().await {
                let is_quiet = quiet.try_recv().unwrap_or_default();
                if !(is_quiet && matches!(answer, Ok(Ok(_)))) {
                    yield answer.map(put_answer).map_err(stopped);
                }
            }
            if let Some(status) = failure.get() {
                yield Err(Status::clone(status));
            }
        };
        Ok(Response::new(Box::pin(stream)))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> Reply<wire::VoteResponse> {
        let (_, extensions, message) = request.into_parts();
        let raft = &self.addressed(message.to, message.vote.as_ref(), &extensions)?.raft;
        let mut request = VoteRequest::new(get_vote(message.vote)?, message.last.map(get_log_id));
        request.leadership_transfer = message.leadership_transfer;
        let response = if message.pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
        let response = response.map_err(stopped)?;
        Ok(Response::new(wire::VoteResponse {
            vote: Some(put_vote(&response.vote)),
            granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(put_log_id),
        }))
    }

    async fn snapshot_progress(
        &self,
        request: Request<wire::SnapshotHeader>,
    ) -> Reply<wire::SnapshotProgressResponse> {
        let (_, extensions, header) = request.into_parts();
        let member = self.addressed(header.to, header.vote.as_ref(), &extensions)?;
        let chunks = member.incoming.progress(&header.id).await?;
        Ok(Response::new(wire::SnapshotProgressResponse { chunks }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPart>>,
    ) -> Reply<wire::SnapshotResponse> {
        use wire::snapshot_part::Part;
        let (_, extensions, mut parts) = request.into_parts();
        let Some(wire::SnapshotPart { part: Some(Part::Header(header)) }) = parts.message().await? else {
            return Err(Malformed::Missing("snapshot header").into());
        };
        let member = self.addressed(header.to, header.vote.as_ref(), &extensions)?;
        if header.format != FORMAT {
            let error = format!(
                "this manager reads snapshot format {FORMAT}, not format {}: upgrade it",
                header.format
            );
            return Err(Status::failed_precondition(error));
        }
        let vote = get_vote(header.vote)?;
        let meta = get_snapshot_meta(header.meta.ok_or(Malformed::Missing("snapshot.meta"))?)?;
        let last = meta.last_log_id.map_or(0, |last| last.index);
        let partial = member.incoming.begin(&member.snapshots, &header.id, last).await?;
        let received = receive(&partial, header.first_chunk, parts).await;
        if !received.as_ref().is_err_and(ReceiveError::can_resume) {
            member.incoming.end(&partial).await;
        }
        let vote = install(member, vote, Snapshot { meta, snapshot: Arc::new(received?) }).await?;
        Ok(Response::new(wire::SnapshotResponse { vote: Some(put_vote(&vote)) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Reply<wire::TransferLeaderResponse> {
        let (_, extensions, message) = request.into_parts();
        let member = self.addressed(message.to, message.from.as_ref(), &extensions)?;
        let last = message.last.map(get_log_id);
        let request = TransferLeaderRequest::new(get_vote(message.from)?, message.successor, last);
        let response = member.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        let refused = response.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(wire::TransferLeaderResponse { refused }))
    }

    async fn propose(&self, request: Request<wire::ProposeRequest>) -> Reply<wire::ProposeResponse> {
        let member = self.member()?;
        let wire::ProposeRequest { proposal, more } = request.into_inner();
        let all = std::iter::once(proposal).chain(more).collect();
        let mut answers = member.propose_all(all).await?.into_iter().map(put_proposed);
        let first = answers.next().expect("the request has at least one proposal");
        Ok(Response::new(wire::ProposeResponse { more: answers.collect(), ..first }))
    }

    async fn change_membership(
        &self,
        request: Request<wire::ChangeMembershipRequest>,
    ) -> Reply<wire::ChangeMembershipResponse> {
        use wire::change_membership_response::Result as Wire;
        let member = self.member()?;
        let change = MembershipChange::try_from(request.into_inner())?;
        let result = match membership_change::leader::make_change(member, change).await {
            Ok(done) => Wire::Done(done),
            Err(membership::Error::NotLeader) => Wire::NotLeader(not_leader()),
            Err(error) => Wire::Refused(error.to_string()),
        };
        Ok(Response::new(wire::ChangeMembershipResponse { result: Some(result) }))
    }

    async fn read_index(&self, _: Request<wire::ReadIndexRequest>) -> Reply<wire::ReadIndexResponse> {
        use wire::read_index_response::Result as Wire;
        let confirmed = read_index::leader_read_index(self.member()?).await;
        let result = confirmed.map_or_else(|| Wire::NotLeader(not_leader()), Wire::Index);
        Ok(Response::new(wire::ReadIndexResponse { result: Some(result) }))
    }

    async fn members(&self, _: Request<wire::MembersRequest>) -> Reply<wire::MembersResponse> {
        let member = self.member()?;
        if member.leadership.borrow().leader != Some(member.raft_id) {
            return Ok(Response::new(wire::MembersResponse { members: Vec::new() }));
        }
        let members = member.members_now().into_iter().map(|m| wire::MemberStatus {
            voter: m.voter,
            leader: m.leader,
            reachable: m.reachability == proto::model::Reachability::Reachable,
            lag: m.lag.unwrap_or_default(),
            member: Some(put_member(m.raft_id, &Address { node_id: m.node_id.into(), addr: m.addr })),
        });
        Ok(Response::new(wire::MembersResponse { members: members.collect() }))
    }
}

/// Installs a snapshot from the leader with this vote, and returns the vote of the member.
///
/// If the acknowledgements of a member were lost, the leader may send it a snapshot although it has the entries. openraft
/// would then forget that later entries were written, and confirm the snapshot before the log is durable. So the
/// snapshot only tells the member how far its log is committed.
pub(crate) async fn install(member: &Replicated, vote: Vote, snapshot: SnapshotOf) -> Result<Vote, Status> {
    let last = snapshot.meta.last_log_id;
    if last.is_some_and(|last| member.log.contains(&last)) {
        let request =
            AppendEntriesRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: last };
        match member.raft.append_entries(request).await.map_err(stopped)? {
            AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_) => return Ok(vote),
            AppendEntriesResponse::HigherVote(higher) => return Ok(higher),
            AppendEntriesResponse::Conflict => {}
        }
    }
    Ok(member.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?.vote)
}

/// Returns the requests of a stream up to the first one that is refused, and sends to `quiet` whether each is quiet.
fn appends(
    mut messages: Streaming<wire::AppendRequest>,
    member: Arc<Replicated>,
    caller: Option<NodeId>,
    quiet: mpsc::UnboundedSender<bool>,
    failure: Arc<OnceLock<Status>>,
) -> impl Stream<Item = AppendEntriesRequest<Group>> + Send + 'static {
    async_stream::stream! {
        // An error means that the leader or the connection is gone, so it cannot be reported.
        while let Ok(Some(message)) = messages.message().await {
            let admitted = check_sender(&member, message.vote.as_ref(), caller.clone());
            let (is_quiet, time_ms) = (message.quiet, message.time_ms);
            match admitted.and_then(|()| get_append(message, &member)) {
                Ok(request) => {
                    member.last_leader_contact.update();
                    // A leader that was deposed while its machine was suspended shows an old time.
                    if Term(request.vote.leader_id.term) >= member.term() {
                        member.clock.follow(time_ms);
                    }
                    // An error means that the caller does not wait for answers any more.
                    let _ = quiet.send(is_quiet);
                    yield request;
                }
                Err(status) => {
                    let _ = failure.set(status);
                    break;
                }
            }
        }
    }
}

fn get_append(
    message: wire::AppendRequest,
    member: &Replicated,
) -> Result<AppendEntriesRequest<Group>, Status> {
    check_addressee(message.to, member)?;
    let entries: Vec<Entry> = message.entries.into_iter().map(get_entry).collect::<Result<_, _>>()?;
    let prev_log_id = message.previous.map(get_log_id);
    let consecutive = entries.windows(2).all(|pair| pair[0].index() + 1 == pair[1].index());
    let after = prev_log_id.map_or(0, |previous| previous.index + 1);
    if !consecutive || entries.first().is_some_and(|first| first.index() != after) {
        return Err(Status::invalid_argument("entries are not consecutive"));
    }
    let (vote, leader_commit) = (get_vote(message.vote)?, message.committed.map(get_log_id));
    // openraft may send the entries of an old leader with the commit index of a later one. The member would then apply
    // entries that were never committed.
    if leader_commit.is_some_and(|commit| term(&commit).0 > vote.leader_id.term) {
        return Err(Status::invalid_argument("the commit index is newer than the leader"));
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

fn put_proposed(outcome: Option<Outcome>) -> wire::ProposeResponse {
    let not_leader = || wire::propose_response::Outcome::NotLeader(not_leader());
    outcome.map_or_else(
        || wire::ProposeResponse { outcome: Some(not_leader()), ..Default::default() },
        put_outcome,
    )
}

fn put_answer(answer: openraft::raft::StreamAppendResult<Group>) -> wire::AppendResponse {
    use wire::append_response::Result as Wire;
    let result = match answer {
        Ok(up_to) => Wire::Accepted(wire::Accepted { up_to: up_to.as_ref().map(put_log_id) }),
        Err(StreamAppendError::Conflict(id)) => Wire::Conflict(put_log_id(&id)),
        Err(StreamAppendError::HigherVote(vote)) => Wire::HigherVote(put_vote(&vote)),
    };
    wire::AppendResponse { result: Some(result) }
}

/// Writes the received chunks to a file.
async fn receive(
    partial: &PartialSnapshot,
    first_chunk: u64,
    mut parts: Streaming<wire::SnapshotPart>,
) -> Result<SnapshotFile, ReceiveError> {
    use wire::snapshot_part::Part;
    for number in first_chunk.. {
        match parts.message().await?.and_then(|part| part.part) {
            Some(Part::Chunk(chunk)) => partial.push(number, chunk).await?,
            Some(Part::End(end)) => return Ok(partial.finish(end.chunks, end.checksum).await?),
            Some(Part::Header(_)) | None => break,
        }
    }
    Err(ReceiveError::Stream(Status::invalid_argument("the snapshot is incomplete")))
}

/// The reason why a call did not complete the snapshot.
enum ReceiveError {
    Stream(Status),
    File(incoming_snapshot::Error),
}

impl ReceiveError {
    /// Returns whether the next call can continue with the received part.
    fn can_resume(&self) -> bool {
        matches!(self, Self::Stream(_) | Self::File(incoming_snapshot::Error::Gap { .. }))
    }
}

impl From<Status> for ReceiveError {
    fn from(status: Status) -> Self {
        Self::Stream(status)
    }
}

impl From<incoming_snapshot::Error> for ReceiveError {
    fn from(error: incoming_snapshot::Error) -> Self {
        Self::File(error)
    }
}

impl From<ReceiveError> for Status {
    fn from(broken: ReceiveError) -> Self {
        match broken {
            ReceiveError::Stream(status) => status,
            ReceiveError::File(error) => error.into(),
        }
    }
}

impl From<incoming_snapshot::Error> for Status {
    fn from(error: incoming_snapshot::Error) -> Self {
        match error {
            incoming_snapshot::Error::Gap { .. } | incoming_snapshot::Error::Over => {
                Self::aborted(error.to_string())
            }
            incoming_snapshot::Error::Incomplete => Self::invalid_argument(error.to_string()),
            incoming_snapshot::Error::File(error) => Self::internal(std::io::Error::from(error).to_string()),
            incoming_snapshot::Error::Thread(error) => Self::internal(error.to_string()),
        }
    }
}
