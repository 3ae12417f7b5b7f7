//! Decides which messages a member accepts: those of members of its group, each from the node on which that member
//! runs.
//!
//! A layer around the service accepts every node with the certificate of a manager. The certificate stays valid after
//! the manager was removed from the group, so it does not suffice here. Raft decides what a member may do.
//!
//! All members may have been replaced while a member was away. So messages from unknown members are accepted by a
//! member that belongs to no group yet, and by one that has heard from no known member for `ISOLATED_AFTER`.

use std::time::Duration;

use proto::model::NodeId;
use tonic::Status;

use crate::ids::RaftId;
use crate::raft::replicated::Replicated;
use crate::raft_types::{Address, Metrics};

/// Far longer than an election takes, so that a member which can reach its group never counts as isolated.
const ISOLATED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("only nodes of the swarm may call this")]
    NoNode,
    #[error("manager {claimed:x} does not run on node {caller}")]
    Impostor { caller: NodeId, claimed: RaftId },
    #[error("manager {claimed:x} on node {caller} does not belong to this group of managers")]
    Stranger { caller: NodeId, claimed: RaftId },
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        Self::permission_denied(refusal.to_string())
    }
}

/// Checks that `member` may accept a message which the node `caller` sends as the member `claimed`.
pub(crate) fn admit(member: &Replicated, caller: Option<NodeId>, claimed: RaftId) -> Result<(), Refusal> {
    let caller = caller.ok_or(Refusal::NoNode)?;
    let known = member.address_of(claimed);
    let cut_off = || {
        let leads = member.leadership.borrow().leading.is_some();
        !leads
            && !member.last_member_contact.is_within(ISOLATED_AFTER)
            && may_be_cut_off(&member.metrics(), member.raft_id)
    };
    decide(caller, claimed, known.as_ref(), cut_off)?;
    if known.is_some() {
        member.last_member_contact.update();
    }
    Ok(())
}

/// Returns whether the group may have continued without this member, which is impossible if it is the only voter.
fn may_be_cut_off(metrics: &Metrics, me: RaftId) -> bool {
    metrics.membership_config.voter_ids().ne([me])
}

fn decide(
    caller: NodeId,
    claimed: RaftId,
    known: Option<&Address>,
    cut_off: impl FnOnce() -> bool,
) -> Result<(), Refusal> {
    match known {
        Some(known) if known.node_id == caller.as_str() => Ok(()),
        Some(_) => Err(Refusal::Impostor { caller, claimed }),
        None if cut_off() => Ok(()),
        None => Err(Refusal::Stranger { caller, claimed }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_accepted_from_their_own_node_and_unknown_ones_only_when_isolated() {
        let known = Address { node_id: "a".into(), addr: "192.0.2.1:2377".into() };
        assert_eq!(decide("a".into(), 7, Some(&known), || false), Ok(()));
        for cut_off in [false, true] {
            let impostor = decide("b".into(), 7, Some(&known), || cut_off);
            assert_eq!(impostor, Err(Refusal::Impostor { caller: "b".into(), claimed: 7 }));
        }
        let stranger = Refusal::Stranger { caller: "a".into(), claimed: 8 };
        assert_eq!(decide("a".into(), 8, None, || false), Err(stranger));
        assert_eq!(decide("a".into(), 8, None, || true), Ok(()));
    }
}
