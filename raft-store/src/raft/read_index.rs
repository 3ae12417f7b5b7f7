//! Linearizable reads: they see everything that was committed before they were requested, on any manager.
//!
//! A read uses the read index of Raft. The leader asks a majority to confirm that it still leads, and then returns its
//! commit index; the manager that reads waits until its own replica has reached that index. No clock is trusted and
//! nothing is written. If no majority can be reached, the read fails within `Timing::contact_timeout` or twice that
//! time.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::ReadPolicy;
use proto::raft as wire;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::replicated::Replicated;
use super::transport::{ConnectionClass, RequestId};
use crate::ids::{RaftId, Term};
use crate::read::Error;
use crate::watch::Feed;

/// The pause before the next request to the leader. It is a few round trips in a data centre.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The time limit for this replica to reach the commit index of the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until `feed` has everything that was committed when this was called.
pub(crate) async fn linearize(member: &Arc<Replicated>, feed: &Feed) -> Result<(), Error> {
    let bound = read_timeout(member);
    let asking = member.reads.from_clients.join(request_read_index(Arc::downgrade(member)));
    // The previous round may be waiting for a leader that hangs.
    let index = timeout(bound, asking).await.map_err(|_| Error::NoQuorum(bound))??;
    timeout(CATCH_UP_TIMEOUT, feed.applied(index)).await.map_err(|_| Error::Behind(CATCH_UP_TIMEOUT))
}

/// Returns the time limit of a read. If a leader is known, it may just have died, and the time must suffice for the
/// election of another one.
fn read_timeout(member: &Replicated) -> Duration {
    let contact_timeout = member.timing.contact_timeout();
    if member.leadership.borrow().leader.is_some() { contact_timeout * 2 } else { contact_timeout }
}

async fn request_read_index(member: Weak<Replicated>) -> Result<u64, Error> {
    let member = member.upgrade().ok_or(Error::Stopped)?;
    let bound = read_timeout(&member);
    let deadline = Instant::now() + bound;
    while Instant::now() < deadline {
        let mut changed = pin!(member.leadership_changed.notified());
        changed.as_mut().enable();
        if member.leadership.has_changed().is_err() {
            return Err(Error::Stopped);
        }
        let leader = member.leadership.borrow().leader;
        let index = match leader {
            Some(leader) if leader == member.raft_id => leader_read_index(&member).await,
            Some(leader) => ask_leader(&member, leader, deadline).await,
            None => None,
        };
        if let Some(index) = index {
            return Ok(index);
        }
        tokio::select! {
            biased;
            () = changed => {}
            () = sleep(RETRY_INTERVAL) => {}
        }
    }
    Err(Error::NoQuorum(bound))
}

/// Returns `None` if the member did not answer or does not lead.
async fn ask_leader(member: &Replicated, leader: RaftId, deadline: Instant) -> Option<u64> {
    use wire::read_index_response::Result as Wire;
    let address = member.address_of(leader)?;
    let mut client = member.peers.client(&address.addr, ConnectionClass::Control);
    let answer = tokio::select! {
        biased;
        answer = timeout_at(deadline, client.read_index(wire::ReadIndexRequest {})) => answer.ok()?.ok()?,
        () = member.no_longer_leads(leader) => return None,
    };
    match answer.into_inner().result? {
        Wire::Index(index) => Some(index),
        Wire::NotLeader(_) => None,
    }
}

/// Returns `None` if this manager does not lead, or no majority confirms it in time.
pub(crate) async fn leader_read_index(member: &Arc<Replicated>) -> Option<u64> {
    let leads = Arc::downgrade(member);
    let confirm = async move {
        let member = leads.upgrade()?;
        let acknowledgements = &member.peers.acknowledgements;
        let serial = acknowledgements.next_serial();
        // Raft may count answers to requests from before the read. Then it is asked again, and waits for new answers.
        loop {
            let confirmed = Box::pin(member.raft.get_read_linearizer(ReadPolicy::ReadIndex)).await.ok()?;
            let read = confirmed.read_log_id();
            let begun = RequestId { term: Term(read.committed_leader_id().term), serial };
            let members = member.metrics().membership_config;
            if acknowledgements.has_quorum_after(begun, member.raft_id, members.get_joint_config()) {
                return Some(read.index());
            }
        }
    };
    member.reads.as_leader.join(confirm).await
}
