//! Adds managers to the Raft group, removes them, and hands over the leadership.
//!
//! A member joins as a learner, catches up, and only then becomes a voter, so that the group never depends on a member
//! without data. The leader makes one change at a time; other managers forward changes to it. Joint consensus of Raft
//! makes each step safe, and this module decides which steps are sensible.

pub(crate) mod leader;

use std::sync::Arc;

use proto::model::{NodeId, Reachability};
use proto::raft as wire;
use tokio::time::{Instant, sleep, timeout};

use super::membership::joint_consensus::{CHANGE_TIMEOUT, POLL_INTERVAL};
use super::membership::{Error, Member};
use super::replicated::Replicated;
use super::transport::{ConnectionClass, SETUP_TIMEOUT};
use crate::ids::RaftId;
use crate::state::codec::Malformed;

#[derive(Clone, Debug)]
pub(crate) enum MembershipChange {
    Add { node_id: NodeId, addr: String },
    Remove(RaftId),
    Transfer,
}

impl TryFrom<wire::ChangeMembershipRequest> for MembershipChange {
    type Error = Malformed;

    fn try_from(request: wire::ChangeMembershipRequest) -> Result<Self, Malformed> {
        use wire::change_membership_request::Change as Wire;
        Ok(match request.change.ok_or(Malformed::Missing("change"))? {
            Wire::Add(add) => Self::Add { node_id: add.node_id.into(), addr: add.addr },
            Wire::Remove(raft_id) => Self::Remove(raft_id),
            Wire::Transfer(_) => Self::Transfer,
        })
    }
}

impl From<MembershipChange> for wire::ChangeMembershipRequest {
    fn from(change: MembershipChange) -> Self {
        use wire::change_membership_request::Change as Wire;
        let change = match change {
            MembershipChange::Add { node_id, addr } => {
                Wire::Add(wire::AddMember { node_id: node_id.into(), addr })
            }
            MembershipChange::Remove(raft_id) => Wire::Remove(raft_id),
            MembershipChange::Transfer => Wire::Transfer(wire::TransferLeadership {}),
        };
        Self { change: Some(change) }
    }
}

pub(crate) async fn ask_leader(member: &Replicated) -> Option<Vec<Member>> {
    let leader = member.leadership.borrow().leader?;
    if leader == member.raft_id {
        return Some(member.members_now());
    }
    let address = member.address_of(leader)?;
    let mut client = member.peers.client(&address.addr, ConnectionClass::Control);
    let answer = timeout(SETUP_TIMEOUT, client.members(wire::MembersRequest {})).await;
    let members = answer.ok()?.ok()?.into_inner().members;
    let members: Option<Vec<Member>> = members.into_iter().map(get_member).collect();
    members.filter(|members| !members.is_empty())
}

fn get_member(status: wire::MemberStatus) -> Option<Member> {
    let member = status.member?;
    Some(Member {
        raft_id: member.raft_id,
        node_id: member.node_id.into(),
        addr: member.addr,
        voter: status.voter,
        leader: status.leader,
        reachability: if status.reachable { Reachability::Reachable } else { Reachability::Unreachable },
        lag: Some(status.lag),
    })
}

/// Makes the change here, or sends it to the leader. Returns the id of the member that was added, was removed or now
/// leads.
pub(crate) async fn change(member: &Arc<Replicated>, change: MembershipChange) -> Result<RaftId, Error> {
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    while Instant::now() < deadline {
        let leader = member.leadership.borrow().leader;
        let result = match leader {
            Some(leader) if leader == member.raft_id => leader::make_change(member, change.clone()).await,
            Some(leader) => forward(member, leader, change.clone()).await,
            None => Err(Error::NotLeader),
        };
        match result {
            Err(Error::NotLeader) => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
    Err(Error::NoQuorum(CHANGE_TIMEOUT))
}

/// Sends the change to the leader. It may be sent again, since no change is made twice.
async fn forward(member: &Replicated, leader: RaftId, change: MembershipChange) -> Result<RaftId, Error> {
    use wire::change_membership_response::Result as Wire;
    let address = member.address_of(leader).ok_or(Error::NotLeader)?;
    let mut client = member.peers.client(&address.addr, ConnectionClass::Control);
    let request = wire::ChangeMembershipRequest::from(change);
    let answer = timeout(CHANGE_TIMEOUT, client.change_membership(request)).await;
    match answer {
        Ok(Ok(response)) => match response.into_inner().result {
            Some(Wire::Done(raft_id)) => Ok(raft_id),
            Some(Wire::Refused(reason)) => Err(Error::Refused(reason)),
            Some(Wire::NotLeader(_)) | None => Err(Error::NotLeader),
        },
        Ok(Err(_)) | Err(_) => Err(Error::NotLeader),
    }
}
