//! Refuses the demotion of a manager without which the others would have no quorum.

use std::sync::Arc;

use proto::model::{Node, NodeId, Reachability, Role};
use raft_store::{Member, Tables};

use crate::error::Error;

/// `members` are those of the Raft group.
pub fn check_demotion(tables: &Tables, node: &Node, members: &[Member]) -> Result<(), Error> {
    let remains = |other: &NodeId| {
        let desired = tables.node(other).map(|other| other.spec.desired_role);
        *other != node.id && desired == Some(Role::Manager)
    };
    let name = format!("node {} ({})", node.hostname(), node.id);
    if !tables.nodes().iter().any(|other| remains(&other.id)) {
        let last = format!("{name} is the last manager of the swarm: promote another node first");
        return Err(Error::Precondition(last));
    }
    // Managers that have not joined the group yet have no vote.
    let voters = || members.iter().filter(|member| member.voter && remains(&member.node_id));
    let reachable = voters().filter(|member| member.reachability != Reachability::Unreachable).count();
    let voters = voters().count();
    if has_quorum(reachable, voters) {
        return Ok(());
    }

    let has_vote = |id: &NodeId| members.iter().any(|member| member.voter && member.node_id == *id);
    let is_joining = |other: &&Arc<Node>| remains(&other.id) && !has_vote(&other.id);
    if let Some(joining) = tables.nodes().iter().find(is_joining).filter(|_| reachable == voters) {
        let joining = joining.hostname();
        return Err(Error::Precondition(format!(
            "{name} is still needed, since node {joining} is not a manager yet: try again when \"swarmctl node ls\" \
             shows {joining} as Reachable"
        )));
    }
    Err(Error::Precondition(format!(
        "without {name} only {reachable} of {voters} managers would be reachable, which is no majority: bring \
         managers back first"
    )))
}

const fn has_quorum(reachable: usize, voters: usize) -> bool {
    reachable > voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_those_left_must_be_reachable() {
        for (reachable, voters, holds) in
            [(0, 0, false), (1, 1, true), (1, 2, false), (2, 3, true), (2, 4, false)]
        {
            assert_eq!(has_quorum(reachable, voters), holds, "{reachable} of {voters}");
        }
    }
}
