//! Writes the certificates of nodes into the store.
//!
//! Signing may take a while and fail, since an external CA may do it. So a certificate is signed first, from what this
//! manager knows, and enters the store only if all that it says still holds there.

use identity::Subject;
use proto::model::{
    Availability, Certificate, Cluster, IssuanceState, Membership, Node, NodeId, NodeSpec, Role,
};
use raft_store::{Tables, Transaction};

use super::{join_token, signer};
use crate::error::Error;

/// A certificate that has not entered the store yet.
#[derive(Clone, Debug)]
pub struct SignedCertificate {
    certificate: Certificate,
    subject: Subject,
    /// The root that has signed it.
    root: Vec<u8>,
    /// The root that this one was about to replace.
    replaced_root: Option<Vec<u8>>,
}

impl SignedCertificate {
    pub fn new(cluster: &Cluster, subject: Subject, csr: &str, chain: String) -> Self {
        let (root, replaced_root) = roots(cluster);
        let certificate = Certificate {
            role: subject.role,
            csr: csr.as_bytes().to_vec(),
            state: IssuanceState::Issued,
            error: String::new(),
            chain: chain.into_bytes(),
            cn: subject.node.to_string(),
        };
        Self { certificate, subject, root, replaced_root }
    }

    /// Returns whether a certificate for `role` would be signed in the same way now.
    fn is_current(&self, cluster: &Cluster, role: Role) -> bool {
        let (root, replaced_root) = roots(cluster);
        (&root, &replaced_root, role) == (&self.root, &self.replaced_root, self.subject.role)
    }
}

fn roots(cluster: &Cluster) -> (Vec<u8>, Option<Vec<u8>>) {
    let replaced_root = cluster.root_ca.rotation.as_ref().map(|_| cluster.root_ca.cert.clone());
    (signer::signing_root(&cluster.root_ca).0.to_vec(), replaced_root)
}

/// Creates the node that has shown `token`, with its certificate. Returns false if the certificate is outdated and must
/// be signed again.
///
/// The update is void if the cluster has changed since it was read: a token that was replaced admits no node, also on a
/// manager that has not received the change yet.
pub fn admit(
    tx: &mut Transaction,
    signed: &SignedCertificate,
    token: &str,
    availability: Availability,
) -> Result<bool, Error> {
    let cluster = cluster(tx)?;
    let (id, role) = (cluster.id.clone(), join_token::role_of(cluster, token)?);
    if !signed.is_current(cluster, role) {
        return Ok(false);
    }
    tx.expect_unchanged(id);
    tx.create(Node {
        id: signed.subject.node.clone(),
        meta: Default::default(),
        spec: NodeSpec {
            annotations: Default::default(),
            desired_role: role,
            membership: Membership::Accepted,
            availability,
        },
        description: None,
        status: Default::default(),
        manager: None,
        certificate: signed.certificate.clone(),
        role,
        attachments: Vec::new(),
        taken_ports: Vec::new(),
        owes_inventory: false,
        wireguard: None,
        containers: Vec::new(),
    });
    Ok(true)
}

/// Gives an existing node its next certificate. Returns false if the certificate is outdated and must be signed again.
pub fn renew(tx: &mut Transaction, signed: &SignedCertificate) -> Result<bool, Error> {
    let node = node(tx, &signed.subject.node)?;
    if !signed.is_current(cluster(tx)?, node.role) {
        return Ok(false);
    }
    tx.update(Node { certificate: signed.certificate.clone(), ..node });
    Ok(true)
}

pub fn node(tables: &Tables, id: &NodeId) -> Result<Node, Error> {
    tables.node(id).map(|node| Node::clone(node)).ok_or_else(|| Error::not_found("node", id))
}

pub fn cluster(tables: &Tables) -> Result<&Cluster, Error> {
    let missing =
        || Error::Precondition("this manager has not caught up with the swarm yet: ask another".into());
    tables.cluster().map(|cluster| &**cluster).ok_or_else(missing)
}
