//! Makes changes of the membership on the leader: decides their steps, and refuses those that would lose the quorum.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use proto::model::{NodeId, Reachability};
use proto::raft as wire;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::{MembershipChange, forward};
use crate::ids::RaftId;
use crate::raft::leadership::transfer::Transfer;
use crate::raft::membership::joint_consensus::{self, CHANGE_TIMEOUT, POLL_INTERVAL, commit};
use crate::raft::membership::{Error, Member, voters};
use crate::raft::replicated::Replicated;
use crate::raft::transport::{ConnectionClass, SETUP_TIMEOUT};
use crate::raft_types::{Address, Metrics};

/// The time limit for handing over the leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// A learner that lacks fewer entries has caught up: it gets the rest while the membership changes.
const MAX_VOTER_LAG: u64 = 64;

/// Makes the change if this manager leads.
pub(crate) async fn make_change(member: &Arc<Replicated>, change: MembershipChange) -> Result<RaftId, Error> {
    match change {
        MembershipChange::Add { node_id, addr } => {
            let _turn = lock_changes(member).await?;
            add(member, node_id, addr).await
        }
        // A hand-over does not wait for a change in progress: that change is sent again to the next leader.
        MembershipChange::Transfer => transfer(member).await,
        MembershipChange::Remove(raft_id) if raft_id == member.raft_id => {
            check_removal(member, raft_id).await?;
            let successor = transfer(member).await?;
            forward(member, successor, change).await
        }
        MembershipChange::Remove(raft_id) => {
            let _turn = lock_changes(member).await?;
            remove(member, raft_id).await
        }
    }
}

/// Waits until no other change is in progress and the last one is complete.
async fn lock_changes(member: &Replicated) -> Result<SemaphorePermit<'_>, Error> {
    let Ok(Ok(turn)) = timeout(CHANGE_TIMEOUT, member.changes.acquire()).await else {
        return Err(Error::Refused("another change of the managers is still under way".into()));
    };
    joint_consensus::complete(&member.raft).await?;
    Ok(turn)
}

async fn add(member: &Replicated, node_id: NodeId, addr: String) -> Result<RaftId, Error> {
    let raft_id = identify(member, &node_id, &addr).await?;
    let metrics = member.metrics();
    let address = Address { node_id: node_id.to_string(), addr: addr.clone() };
    let known = metrics.membership_config.get_node(&raft_id);
    if known.is_some_and(|known| *known != address) {
        // The member has the same id and log, and listens at another address now.
        commit(&member.raft, ChangeMembers::SetNodes([(raft_id, address)].into())).await?;
    } else if known.is_none() {
        commit(&member.raft, ChangeMembers::AddNodes([(raft_id, address)].into())).await?;
    }
    if !voters(&metrics).contains(&raft_id) {
        if let Err(error) = caught_up(member, raft_id, addr).await {
            // If this manager does not lead any more, the member stays a learner, which is harmless.
            let _ = commit(&member.raft, ChangeMembers::RemoveNodes([raft_id].into())).await;
            return Err(error);
        }
        failpoint::reached("member: caught up");
        commit(&member.raft, ChangeMembers::AddVoterIds([raft_id].into())).await?;
    }
    // The earlier member on the same node has lost its log, and will never answer again. It is also removed if an
    // earlier leader added the new member and then died.
    for earlier in member.members_now().iter().filter(|m| m.node_id == node_id && m.raft_id != raft_id) {
        remove_member(member, earlier.raft_id).await?;
    }
    Ok(raft_id)
}

/// Asks the member at `addr` for its id. It must be on the given node.
async fn identify(member: &Replicated, node_id: &NodeId, addr: &str) -> Result<RaftId, Error> {
    // The leader announces a new address of its own, which it may not reach itself.
    if member.address.node_id == node_id.as_str() && member.address.addr == addr {
        return Ok(member.raft_id);
    }
    let unreachable = |reason: String| Error::Unreachable { addr: addr.into(), reason };
    let mut client = member.peers.reconnect(addr, ConnectionClass::Control);
    let answer = timeout(SETUP_TIMEOUT, client.identify(wire::IdentifyRequest {})).await;
    let answer =
        answer.map_err(|_| unreachable(format!("no answer within {} s", SETUP_TIMEOUT.as_secs())))?;
    let answer = answer.map_err(|status| unreachable(reason(&status)))?.into_inner();
    if answer.node_id != node_id.as_str() {
        return Err(Error::OtherNode { addr: addr.into(), found: answer.node_id, expected: node_id.clone() });
    }
    Ok(answer.raft_id)
}

/// Returns the reason why a call failed: its root cause if it failed on this side, and the answer of the member if not.
fn reason(status: &tonic::Status) -> String {
    let cause = std::error::Error::source(status).map(proto::root_cause);
    cause.map_or_else(|| status.message().into(), ToString::to_string)
}

async fn caught_up(member: &Replicated, raft_id: RaftId, addr: String) -> Result<(), Error> {
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    while Instant::now() < deadline {
        let metrics = member.metrics();
        let replication = metrics.replication.as_ref().ok_or(Error::NotLeader)?;
        let matched = replication.get(&raft_id).and_then(Option::as_ref).map(|matched| matched.index);
        if matched.is_some_and(|matched| matched + MAX_VOTER_LAG > metrics.last_log_index.unwrap_or_default())
        {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Error::Behind { addr, after: CHANGE_TIMEOUT })
}

async fn remove(member: &Replicated, raft_id: RaftId) -> Result<RaftId, Error> {
    if member.metrics().membership_config.get_node(&raft_id).is_some() {
        check_removal(member, raft_id).await?;
        remove_member(member, raft_id).await?;
    }
    Ok(raft_id)
}

async fn check_removal(member: &Replicated, raft_id: RaftId) -> Result<(), Error> {
    let voters = voters(&member.metrics());
    if !voters.contains(&raft_id) {
        return Ok(());
    }
    let deadline = Instant::now() + member.timing.contact_timeout();
    loop {
        match keeps_quorum_without(member, &voters, raft_id) {
            // A member that has just joined, or those of a new leader, may not have answered yet.
            Err(Error::LosesQuorum { .. }) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

async fn remove_member(member: &Replicated, raft_id: RaftId) -> Result<(), Error> {
    let voter = voters(&member.metrics()).contains(&raft_id);
    let ids = BTreeSet::from([raft_id]);
    commit(
        &member.raft,
        if voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) },
    )
    .await
}

fn keeps_quorum_without(
    member: &Replicated,
    voters: &BTreeSet<RaftId>,
    leaving: RaftId,
) -> Result<(), Error> {
    let of = voters.len() - 1;
    if of == 0 {
        return Err(Error::LastManager);
    }
    let stays = |m: &&Member| m.voter && m.raft_id != leaving && m.reachability == Reachability::Reachable;
    let left = member.members_now().iter().filter(stays).count();
    let needed = of / 2 + 1;
    if left < needed { Err(Error::LosesQuorum { left, of, needed }) } else { Ok(()) }
}

/// Hands the leadership to another voter, and returns its id.
pub(crate) async fn transfer(member: &Replicated) -> Result<RaftId, Error> {
    let me = member.raft_id;
    let another_leads = |metrics: &Metrics| metrics.current_leader.is_some_and(|leader| leader != me);
    let transfer =
        Transfer { raft: &member.raft, raft_id: me, contact_timeout: member.timing.contact_timeout() };
    let transferred = timeout(TRANSFER_TIMEOUT, transfer.run(another_leads)).await;
    let metrics = transferred.map_err(|_| Error::NoSuccessor)??;
    metrics.current_leader.ok_or(Error::NoSuccessor)
}
