//! Decides whether a caller without a token may make a call.
//!
//! A certificate shows the role that a node had when it was issued, and the store the role that it has now.
//! A node passes both checks, so the lesser role counts. A node that is not in the store may do nothing.

use identity::Peer;
use proto::model::{ClusterId, NodeId, Role};

use super::callers::Caller;
use super::denied::Denied;
use super::table::{self, Rule};

/// A node's membership, according to this manager's replica.
pub(super) enum Standing {
    Member(Role),
    Removed,
    /// It was removed in a recovery, in which the node with this name has taken its place.
    Replaced {
        successor: String,
    },
    /// The replica lacks the node, but may be out of date.
    Unknown,
}

/// Checks by its connection whether a peer may call `path`.
pub(super) fn check(path: &str, peer: &Peer, cluster: &ClusterId) -> Result<Rule, Denied> {
    let rule = table::rule(path).ok_or_else(|| Denied::UnknownCall { path: path.into() })?;

    if let Peer::Node { id, cluster: theirs, .. } = peer
        && theirs != cluster
    {
        return Err(Denied::ForeignCluster { node: id.clone(), theirs: theirs.clone() });
    }

    permit(path, rule, Caller::of(peer))?;
    Ok(rule)
}

/// Checks by the store whether a node that has passed [`check`] may call `path`.
pub(super) fn check_member(path: &str, rule: Rule, node: &NodeId, standing: Standing) -> Result<(), Denied> {
    match standing {
        // If it was promoted and still has its old certificate, it has passed `check` as a worker.
        Standing::Member(Role::Manager) => Ok(()),
        Standing::Member(Role::Worker) => permit(path, rule, Caller::Worker),
        Standing::Removed => Err(Denied::Removed(node.clone())),
        Standing::Replaced { successor } => Err(Denied::Replaced { node: node.clone(), successor }),
        Standing::Unknown => Err(Denied::Unknown(node.clone())),
    }
}

fn permit(path: &str, rule: Rule, caller: Caller) -> Result<(), Denied> {
    if rule.callers.admits(caller) {
        return Ok(());
    }
    Err(Denied::Role { who: caller, path: path.into(), allowed: rule.callers })
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};

    use super::*;

    const LIST_NODES: &str = "/docker.swarmkit.v1.Control/ListNodes";
    const SESSION: &str = "/docker.swarmkit.v1.Dispatcher/Session";

    fn node(role: Role, cluster: &str) -> Peer {
        Peer::Node { id: "n1".into(), role, cluster: cluster.into() }
    }

    fn refusal(path: &str, peer: &Peer) -> String {
        check(path, peer, &"c1".into()).unwrap_err().to_string()
    }

    #[test]
    fn the_error_names_the_permitted_callers() {
        assert_eq!(
            refusal(LIST_NODES, &node(Role::Worker, "c1")),
            "a worker may not call /docker.swarmkit.v1.Control/ListNodes: only managers and local clients may",
        );
        assert!(refusal(SESSION, &Peer::Anonymous).starts_with("a client without a certificate may not"));
        assert!(check(LIST_NODES, &Peer::Local, &"c1".into()).is_ok());
        assert!(check(SESSION, &node(Role::Worker, "c1"), &"c1".into()).is_ok());
    }

    #[test]
    fn certificates_of_another_cluster_are_refused() {
        let foreign = node(Role::Manager, "c2");
        for path in [LIST_NODES, "/docker.swarmkit.v1.CA/GetRootCACertificate"] {
            assert!(refusal(path, &foreign).contains("belongs to cluster c2"), "{path}");
        }
    }

    #[test]
    fn calls_outside_the_table_are_refused() {
        for path in ["", "/", "/docker.swarmkit.v1.Control", "/docker.swarmkit.v1.Control/", "/a/b/c"] {
            assert!(
                matches!(check(path, &Peer::Local, &"c1".into()), Err(Denied::UnknownCall { .. })),
                "{path}"
            );
        }
        let code = Status::from(check("/a/b", &Peer::Local, &"c1".into()).unwrap_err()).code();
        assert_eq!(code, Code::Unimplemented);
    }

    #[test]
    fn a_node_demoted_in_the_store_loses_the_rights_of_its_certificate() {
        let rule = check(LIST_NODES, &node(Role::Manager, "c1"), &"c1".into()).unwrap();
        let checked = |standing| check_member(LIST_NODES, rule, &"n1".into(), standing);
        assert_eq!(checked(Standing::Member(Role::Manager)), Ok(()));
        assert!(matches!(checked(Standing::Member(Role::Worker)), Err(Denied::Role { .. })));
        assert_eq!(checked(Standing::Removed), Err(Denied::Removed("n1".into())));
    }
}
