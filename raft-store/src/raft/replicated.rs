//! This manager as a member of the Raft group: starts Raft and its tasks, proposes changes, and shuts down.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::WriteResult;
use openraft::{Config, RaftState, SnapshotPolicy};
use prost::bytes::Bytes;
use proto::with_causes;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

use super::compaction::Compaction;
use super::leadership::{self, LastContact, Leadership, Observer};
use super::membership::joint_consensus::CompleteJointConsensus;
use super::membership::{self, Member};
use super::proposal_batch::{Attempt, PendingProposal, ProposalBatcher};
use super::rekey::Rekey;
use super::replica::{Raft, Replica};
use super::step_down_on_disk_error::StepDownOnDiskError;
use super::transport::{ConnectionClass, IncomingSnapshots, Network, Peers};
use super::{damage, force_new_cluster, forward};
use crate::error::Error;
use crate::host::{random, task};
use crate::ids::{RaftId, Term};
use crate::options::{Options, Timing};
use crate::raft_types::{Address, Group, Metrics};
use crate::read::ReadRounds;
use crate::shared_clock::SharedClock;
use crate::state::change_set::Proposal;
use crate::state::command::Command;
use crate::state::machine::Outcome;
use crate::storage::disk;
use crate::storage::key::DataKey;
use crate::storage::log::{self, Log};
use crate::storage::snapshot::Snapshots;
use crate::update::{self, Failure, MAX_ENTRY_BYTES};
use crate::watch::Feed;

/// The time limit for the answer to a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit for a proposal while there is no leader. An election takes less; a manager that is cut off sees no
/// leader at all.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a proposal is sent again. It is a few round trips in a data centre.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Replicated {
    pub(crate) raft: Raft,
    pub(crate) raft_id: RaftId,
    pub(crate) dir: PathBuf,
    pub(crate) address: Address,
    pub(crate) peers: Arc<Peers>,
    /// Batches of proposals: those for a leader on another manager, and those for Raft on this one.
    forwarding: ProposalBatcher,
    writing: ProposalBatcher,
    pub(crate) snapshots: Snapshots,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) leadership_changed: Arc<Notify>,
    pub(crate) last_leader_contact: Arc<LastContact>,
    pub(crate) members: watch::Receiver<Vec<Member>>,
    /// The reason why Raft has stopped by itself.
    pub(crate) failed: watch::Receiver<Option<String>>,
    pub(crate) last_member_contact: LastContact,
    pub(crate) incoming: Arc<IncomingSnapshots>,
    pub(crate) reads: ReadRounds,
    /// Allows one change of the membership at a time.
    pub(crate) changes: Arc<Semaphore>,
    pub(crate) timing: Timing,
    pub(crate) clock: SharedClock,
    pub(crate) key: DataKey,
    pub(crate) rekeying: Arc<Notify>,
    tasks: TaskTracker,
    stop: CancellationToken,
    pub(crate) log: Log,
}

/// The files of a member, and the replica that was restored from them.
struct Storage {
    key: DataKey,
    snapshots: Snapshots,
    log: Log,
    replica: Replica,
}

impl Storage {
    /// Opens the files of the member, or makes a new member if they are damaged and other members have the state.
    fn open(options: &Options, feed: Arc<Feed>) -> Result<Self, Error> {
        match Self::read(options, feed.clone()) {
            Err(error) if error.is_damage() => {
                damage::quarantine(options, &error)?;
                Self::read(options, feed)
            }
            opened => opened,
        }
    }

    fn read(options: &Options, feed: Arc<Feed>) -> Result<Self, Error> {
        let dir = &options.dir;
        force_new_cluster::remove_unfinished(dir)?;
        disk::create_dir(dir)?;
        let key = DataKey::load(&dir.join("data-key"), options.seal.clone())?;
        let snapshots = Snapshots::new(dir, key.clone())?;
        let limits = log::Limits {
            segment_bytes: options.segment_bytes,
            cached_bytes: options.cached_bytes,
            reserve_bytes: options.reserve_bytes,
        };
        let log = Log::open(dir, key.clone(), random(), limits)?;
        let replica = Replica::new(feed, snapshots.clone(), &log)?;
        Ok(Self { key, snapshots, log, replica })
    }
}

async fn start_raft(
    options: &Options,
    storage: &Storage,
    peers: &Arc<Peers>,
    clock: &SharedClock,
) -> Result<Raft, Error> {
    let (log, replica) = (storage.log.clone(), storage.replica.clone());
    let raft_id = log.raft_id();
    let network = Network { me: raft_id, peers: peers.clone(), log: log.clone(), clock: clock.clone() };
    let raft = Raft::new(raft_id, Arc::new(config(options)?), network, log, replica).await;
    let raft = raft.map_err(|error| Error::Raft(error.to_string()))?;
    storage.replica.finish_replay();
    // The metrics show no members until Raft runs. If it has stopped already, the observer reports the reason.
    let voters =
        |state: &RaftState<Group>| state.membership_state.effective().voter_ids().collect::<Vec<_>>();
    let voters = raft.with_raft_state(voters).await.unwrap_or_default();
    if voters.contains(&raft_id)
        && let Err(error) = damage::remove_quarantined(&options.dir)
    {
        tracing::warn!(error = with_causes(&error), "cannot remove the damaged files of an earlier member");
    }
    if voters == [raft_id] {
        // No other member can lead, so there is no election timeout to wait for. An error means that Raft has stopped.
        let _ = raft.trigger().elect(false).await;
    }
    Ok(raft)
}

impl Replicated {
    pub(crate) async fn open(options: &Options, feed: Arc<Feed>) -> Result<Self, Error> {
        let storage = Storage::open(options, feed)?;
        let raft_id = storage.log.raft_id();
        let peers = Arc::new(Peers::new(options.dial.clone()));
        let clock = SharedClock::new(options.clock.clone());
        let raft = start_raft(options, &storage, &peers, &clock).await?;
        let last_leader_contact = Arc::new(LastContact::default());
        let observer =
            Observer::new(&raft, raft_id, peers.clone(), last_leader_contact.clone(), &options.timing);
        let (leadership, members, failed) = observer.receivers();
        let member = Self {
            raft,
            raft_id,
            dir: options.dir.clone(),
            address: Address { node_id: options.node_id.to_string(), addr: options.addr.clone() },
            peers,
            forwarding: ProposalBatcher::default(),
            writing: ProposalBatcher::default(),
            snapshots: storage.snapshots,
            leadership,
            leadership_changed: observer.changed(),
            last_leader_contact,
            members,
            failed,
            last_member_contact: LastContact::default(),
            incoming: Arc::default(),
            reads: ReadRounds::default(),
            changes: Arc::new(Semaphore::new(1)),
            timing: options.timing.clone(),
            clock,
            key: storage.key,
            rekeying: Arc::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            log: storage.log,
        };
        member.start_tasks(observer, storage.replica);
        Ok(member)
    }

    /// Starts the tasks that run beside Raft until the store is shut down.
    fn start_tasks(&self, observer: Observer, replica: Replica) {
        let (raft_id, contact_timeout) = (self.raft_id, self.timing.contact_timeout());
        let (raft, log, incoming) = (|| self.raft.clone(), || self.log.clone(), || self.incoming.clone());
        let stop = || self.stop.clone();
        self.tasks.spawn(observer.run(stop()));
        let step_down = StepDownOnDiskError { raft: raft(), raft_id, log: log(), contact_timeout };
        self.tasks.spawn(task(step_down.run(stop())));
        let joint_consensus = CompleteJointConsensus { raft: raft(), raft_id, changes: self.changes.clone() };
        self.tasks.spawn(task(joint_consensus.run(stop())));
        let compaction = Compaction::new(&self.raft, replica.clone(), incoming());
        self.tasks.spawn(task(compaction.run(stop())));
        let (key, begun) = (self.key.clone(), self.rekeying.clone());
        let rekey = Rekey { raft: raft(), key, log: log(), replica, incoming: incoming(), begun };
        self.tasks.spawn(rekey.run(stop()));
    }

    /// Makes a group of this manager alone, unless it belongs to a group already.
    pub(crate) async fn initialize(&self) -> Result<(), Error> {
        let alone = std::collections::BTreeMap::from([(self.raft_id, self.address.clone())]);
        let initialized = self.raft.is_initialized().await.map_err(|error| Error::Raft(error.to_string()))?;
        if !initialized {
            self.raft.initialize(alone).await.map_err(|error| Error::Raft(error.to_string()))?;
        }
        let mut leadership = self.leadership.clone();
        let leads = leadership.wait_for(|leadership| leadership.leading.is_some());
        match tokio::time::timeout(PROPOSAL_TIMEOUT, leads).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Error::Raft(format!(
                "this manager was not elected as the leader within {} s: see its log",
                PROPOSAL_TIMEOUT.as_secs()
            ))),
        }
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn term(&self) -> Term {
        Term(self.raft.metrics().borrow_watched().current_term)
    }

    pub(crate) fn members_now(&self) -> Vec<Member> {
        let (metrics, contact_timeout) = (self.metrics(), self.timing.contact_timeout());
        let leader =
            leadership::leadership(&metrics, self.raft_id, &self.last_leader_contact, contact_timeout).leader;
        membership::members(&metrics, self.raft_id, leader, contact_timeout)
    }

    pub(crate) fn address_of(&self, raft_id: RaftId) -> Option<Address> {
        self.raft.metrics().borrow_watched().membership_config.get_node(&raft_id).cloned()
    }

    /// Sends the proposal to the leader until there is an answer. It may be sent several times, since the state machine
    /// applies it once.
    pub(crate) async fn propose(&self, proposal: Proposal) -> Result<Outcome, Failure> {
        let term = proposal.term;
        let command = update::entry(proposal)?;
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        let mut sent = false;
        let mut hint = None;
        let mut given_up = deadline;
        while Instant::now() < deadline.min(given_up) {
            let mut changed = pin!(self.leadership_changed.notified());
            changed.as_mut().enable();
            if self.leadership.has_changed().is_err() {
                return Err(Failure::Stopped);
            }
            let leader = *self.leadership.borrow();
            given_up = match leader.leader {
                Some(_) => deadline,
                None => given_up.min(Instant::now() + NO_LEADER_TIMEOUT),
            };
            if term.is_some() && leader.leading != term {
                return if sent { Err(Failure::Unknown(PROPOSAL_TIMEOUT)) } else { Ok(Outcome::Deposed) };
            }
            match self.attempt(&command, leader.leader, hint.take(), deadline).await {
                Attempt::Answered(Outcome::Forgotten { .. }) if sent => {
                    return Err(Failure::Unknown(PROPOSAL_TIMEOUT));
                }
                Attempt::Answered(outcome) => return Ok(outcome),
                Attempt::Stopped => return Err(Failure::Stopped),
                Attempt::NoSpace if !sent => return Err(Failure::NoSpace(self.dir.clone())),
                Attempt::NoSpace | Attempt::Unknown => sent = true,
                Attempt::Refused(leader) => hint = leader,
            }
            tokio::select! {
                biased;
                () = changed => {}
                () = sleep(RETRY_INTERVAL) => {}
            }
        }

        if self.log.is_disk_stalled() {
            return Err(Failure::DiskStalled);
        }
        let waited = if Instant::now() < deadline { NO_LEADER_TIMEOUT } else { PROPOSAL_TIMEOUT };
        Err(if sent { Failure::Unknown(waited) } else { Failure::NoQuorum(waited) })
    }

    async fn attempt(
        &self,
        command: &Command,
        leader: Option<RaftId>,
        hint: Option<(RaftId, Address)>,
        deadline: Instant,
    ) -> Attempt {
        let known = leader.and_then(|leader| Some((leader, self.address_of(leader)?)));
        let Some((leader, address)) = hint.or(known) else { return Attempt::Refused(None) };
        let attempt = async {
            if leader == self.raft_id {
                return self.writing.submit(command.clone(), |batch| self.write(batch)).await;
            }
            let client = self.peers.client(&address.addr, ConnectionClass::Control);
            self.forwarding.submit(command.clone(), |batch| forward::send(client.clone(), batch)).await
        };
        // Without the box, the type of every caller would contain the type of this future.
        let attempt = attempt.boxed();
        tokio::select! {
            biased;
            attempt = timeout_at(deadline, attempt) => attempt.unwrap_or(Attempt::Unknown),
            // A leader that hangs or is cut off would not answer.
            () = self.no_longer_leads(leader) => Attempt::Unknown,
        }
    }

    /// Writes a batch to Raft, and answers each proposal as soon as it is applied.
    async fn write(&self, mut batch: Vec<PendingProposal>) {
        // One of several managers hands over the leadership instead.
        if self.log.is_disk_full() && self.is_only_voter() {
            batch = self.admit_removals(batch);
            if batch.is_empty() {
                return;
            }
        }

        let (commands, answers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|waiting| (waiting.command, waiting.answer)).unzip();
        let Ok(mut written) = self.raft.client_write_many(commands).await else { return };
        for answer in answers {
            let Some(written) = written.next().await else { return };
            let _ = answer.send(attempt(written));
        }
    }

    /// Returns the removals that fit into the reserve, and refuses all other proposals.
    fn admit_removals(&self, batch: Vec<PendingProposal>) -> Vec<PendingProposal> {
        let mut spare_bytes = self.log.spare_bytes();
        let mut admitted = Vec::new();

        for pending in batch {
            let bytes = pending.command.bytes.len() as u64;
            if bytes <= spare_bytes && pending.command.proposal().is_ok_and(|it| it.serves_removal()) {
                spare_bytes -= bytes;
                admitted.push(pending);
            } else {
                let _ = pending.answer.send(Attempt::NoSpace);
            }
        }
        admitted
    }

    fn is_only_voter(&self) -> bool {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().eq([self.raft_id])
    }

    /// Waits until another member leads, or until there is no leader any more.
    pub(crate) async fn no_longer_leads(&self, leader: RaftId) {
        let mut led = false;
        loop {
            let mut changed = pin!(self.leadership_changed.notified());
            changed.as_mut().enable();
            let over = self.leadership.has_changed().is_err();
            let now = self.leadership.borrow().leader;
            // The caller may know of a newer leader than this manager does.
            led |= now == Some(leader);
            if over || now.is_some_and(|now| now != leader) || (led && now.is_none()) {
                return;
            }
            changed.await;
        }
    }

    /// Proposes changes for another manager. An outcome is `None` if this manager does not lead; then nothing was
    /// changed.
    pub(crate) async fn propose_all(&self, proposals: Vec<Bytes>) -> Result<Vec<Option<Outcome>>, Status> {
        if proposals.iter().any(|proposal| proposal.len() > MAX_ENTRY_BYTES) {
            return Err(Status::invalid_argument("the change is larger than 4 MiB"));
        }
        let commands = proposals.into_iter().map(Command::check).collect::<Result<Vec<_>, _>>()?;
        let attempts = self.writing.submit_all(commands, |batch| self.write(batch)).await;
        let outcome = |attempt| match attempt {
            Attempt::Answered(outcome) => Ok(Some(outcome)),
            Attempt::Refused(_) => Ok(None),
            Attempt::NoSpace => Err(Status::resource_exhausted("the disk of the leader is full")),
            Attempt::Unknown => Err(Status::aborted("the leader has changed")),
            Attempt::Stopped => Err(Status::unavailable("this manager is shutting down")),
        };
        attempts.into_iter().map(outcome).collect()
    }

    /// Ends Raft and its tasks.
    pub(crate) async fn shutdown(&self) {
        if self.raft.shutdown().await.is_err() {
            tracing::error!("the Raft task has panicked: please report this");
        }
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        // Some tasks of Raft still wait for a connection, and hold the log.
        self.log.close().await;
    }
}

fn attempt(written: Result<WriteResult<Group>, Fatal<Group>>) -> Attempt {
    match written {
        Ok(Ok(written)) => Attempt::Answered(written.response),
        Ok(Err(ClientWriteError::ForwardToLeader(to))) => Attempt::Refused(to.leader_id.zip(to.leader_node)),
        Ok(Err(_)) => Attempt::Unknown,
        Err(_) => Attempt::Stopped,
    }
}

impl Drop for Replicated {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn config(options: &Options) -> Result<Config, Error> {
    let timing = &options.timing;
    let config = Config {
        cluster_name: "swarm".into(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        enable_pre_vote: Some(true),
        // Entries that a leader had sent, and that the others have committed, may not have reached its own disk. If it
        // led again in the same term after a restart, it would write other entries at the same indexes.
        enable_leader_restore: Some(false),
        // `compaction` takes snapshots and purges the log.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: 600_000,
        backoff: "50ms 100ms 200ms ...500ms".into(),
        broadcast_submitted_on_append: Some(true),
        ..Config::default()
    };
    config.validate().map_err(|error| Error::Raft(error.to_string()))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
