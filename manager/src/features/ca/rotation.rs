//! Replaces the swarm's root certificate without an interruption.
//!
//! The cluster object holds the state of the rotation: the current root, and beside it the next one with its
//! certificate signed by the current root's key (cross-signed). From then on the next root signs the certificates of
//! nodes, and each chain includes the cross-signed certificate, so that it is valid under either root. The managers
//! request every node to renew its certificate. Once all nodes report one from the next root, that root replaces the
//! current one and the join tokens change. The managers then send the nodes the new root. A node that is off at that
//! moment still trusts the old root, so until all nodes report that they trust the new one, chains also include the
//! *bridges*: the cross-signed certificates that lead from earlier roots to the new one, however many rotations there
//! were meanwhile.
//!
//! An operator begins a rotation by a change of the settings (`settings`); this control loop of the leader completes
//! it. Everything is derived from the store, so a new leader continues where the old one stopped.
//!
//! Invariant: the old root is dropped only when no node needs it.

use std::time::SystemTime;

use identity::RootCertificate;
use identity::certificate::Issuer;
use proto::model::{
    CaConfig, Cluster, ClusterSpec, IssuanceState, JoinTokens, Node, NodeId, RootCa as RootCaState,
    RootRotation,
};
use raft_store::{Change, Object, Tables, Transaction};

use super::issuer::{is_issued_by, next_issuer};
use super::{join_token, settings};
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};

/// The number of nodes whose renewal one entry of the log requests, so that they do not all renew at once.
const NODES_PER_ENTRY: usize = 200;

/// The number of rotations in a row whose end a node may miss: verifiers follow chains of 6 issuers, and a rotation
/// needs one.
const MAX_BRIDGES: usize = 5;

fn trusts(node: &Node, root: &[u8]) -> bool {
    let tls = node.description.as_ref().and_then(|description| description.tls.as_ref());
    tls.is_some_and(|tls| tls.trust_root == root)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Requests the node to renew its certificate.
    RequestRenewal(NodeId),
    /// Replaces the current root by the next one, which has this certificate.
    ReplaceRoot(Vec<u8>),
    /// Drops the certificates that lead from earlier roots to the current one: no node trusts an earlier root any more.
    DropBridges,
}

pub struct Rotation;

impl Reconciler for Rotation {
    const NAME: &'static str = "root rotation";
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<()> {
        let is_complete = |root: &RootCaState| root.rotation.is_none() && root.bridges.is_empty();
        let is_under_way = || view.cluster().is_some_and(|cluster| !is_complete(&cluster.root_ca));
        match change.object() {
            Object::Node(_) | Object::Cluster(_) if is_under_way() => vec![()],
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, _: SystemTime) -> Plan<(), Action> {
        let actions = view.cluster().map(|cluster| plan(view, cluster)).unwrap_or_default();
        Plan { actions, ..Plan::default() }
    }

    fn apply(&self, action: &Action, _: SystemTime, tx: &mut Transaction) {
        match action {
            Action::RequestRenewal(id) => request_renewal(id, tx),
            Action::ReplaceRoot(cert) => replace_root(cert, tx),
            Action::DropBridges => drop_bridges(tx),
        }
    }
}

fn plan(view: &Tables, cluster: &Cluster) -> Vec<Action> {
    let root = &cluster.root_ca;
    let (Some(issuer), Some(rotation)) = (next_issuer(cluster), &root.rotation) else {
        let can_drop = !root.bridges.is_empty() && view.nodes().iter().all(|node| trusts(node, &root.cert));
        return if can_drop { vec![Action::DropBridges] } else { Vec::new() };
    };
    let mut outdated = view.nodes().iter().filter(|node| !is_issued_by(node, &issuer)).peekable();
    if outdated.peek().is_none() {
        return vec![Action::ReplaceRoot(rotation.cert.clone())];
    }
    let next = outdated.filter(|node| !is_renewing(node, &issuer)).take(NODES_PER_ENTRY);
    next.map(|node| Action::RequestRenewal(node.id.clone())).collect()
}

/// Returns whether the node's renewal was requested, or the node has its new certificate and has not reported it yet.
/// If it registers with the old certificate, the dispatcher requests the renewal again: see `must_renew`.
fn is_renewing(node: &Node, issuer: &Issuer) -> bool {
    let chain = String::from_utf8_lossy(&node.certificate.chain);
    node.certificate.state == IssuanceState::Rotate || Issuer::of_chain(&chain).as_ref() == Some(issuer)
}

fn request_renewal(id: &NodeId, tx: &mut Transaction) {
    let issuer = tx.cluster().and_then(|cluster| next_issuer(cluster));
    let Some(node) = tx.node(id).map(|node| Node::clone(node)) else { return };
    if issuer.is_some_and(|issuer| !is_issued_by(&node, &issuer) && !is_renewing(&node, &issuer)) {
        let certificate = proto::model::Certificate { state: IssuanceState::Rotate, ..node.certificate };
        tx.update(Node { certificate, ..node });
    }
}

fn replace_root(cert: &[u8], tx: &mut Transaction) {
    let Some(cluster) = tx.cluster().map(|cluster| Cluster::clone(cluster)) else { return };
    let Some(rotation) = cluster.root_ca.rotation.clone().filter(|rotation| rotation.cert == cert) else {
        return;
    };
    let still_applies = plan(tx, &cluster) == [Action::ReplaceRoot(cert.to_vec())];
    let (true, Some(root_ca)) = (still_applies, next_state(&cluster.root_ca, rotation)) else { return };
    tracing::info!(root = root_ca.cert_digest, "the root certificate was replaced");
    // External CAs of the old root have nothing to sign any more.
    let external = settings::external_cas_of(&cluster.spec.ca.external, cert);
    let ca = CaConfig { external, ..cluster.spec.ca };
    tx.update(Cluster { root_ca, spec: ClusterSpec { ca, ..cluster.spec }, ..cluster });
}

fn drop_bridges(tx: &mut Transaction) {
    let Some(cluster) = tx.cluster().map(|cluster| Cluster::clone(cluster)) else { return };
    if plan(tx, &cluster) == [Action::DropBridges] {
        let root_ca = RootCaState { bridges: Vec::new(), ..cluster.root_ca };
        tx.update(Cluster { root_ca, ..cluster });
    }
}

/// The state after the rotation, with new join tokens. None if there is no randomness for tokens: then the next plan
/// tries again.
fn next_state(current: &RootCaState, rotation: RootRotation) -> Option<RootCaState> {
    let certificate = RootCertificate::from_pem(&String::from_utf8_lossy(&rotation.cert)).ok()?;
    let digest = certificate.digest();
    let token = || join_token::generate(digest).ok();
    let kept = current.bridges.len().saturating_sub(MAX_BRIDGES - 1);
    Some(RootCaState {
        key: rotation.key,
        cert: rotation.cert,
        cert_digest: format!("sha256:{digest}"),
        join_tokens: JoinTokens { worker: token()?, manager: token()? },
        rotation: None,
        last_forced_rotation: current.last_forced_rotation,
        bridges: [&current.bridges[kept..], &[rotation.cross_signed]].concat(),
    })
}

#[cfg(test)]
mod tests;
