//! Compares the issuer of a node's certificate with the root to which the swarm is rotating.

use identity::certificate::Issuer;
use proto::model::{Cluster, Node};
use raft_store::Tables;

/// Returns whether the node, which has just reported its certificate, must renew it because of a rotation.
pub fn must_renew(tables: &Tables, node: &Node) -> bool {
    let issuer = tables.cluster().and_then(|cluster| next_issuer(cluster));
    issuer.is_some_and(|issuer| !is_issued_by(node, &issuer))
}

/// The issuer that the certificates of all nodes must have. None outside of a rotation.
pub(super) fn next_issuer(cluster: &Cluster) -> Option<Issuer> {
    let rotation = cluster.root_ca.rotation.as_ref()?;
    Issuer::of_root(&String::from_utf8_lossy(&rotation.cert))
}

pub(super) fn is_issued_by(node: &Node, issuer: &Issuer) -> bool {
    let tls = node.description.as_ref().and_then(|description| description.tls.as_ref());
    tls.is_some_and(|tls| tls.issuer_subject == issuer.subject && tls.issuer_public_key == issuer.public_key)
}
