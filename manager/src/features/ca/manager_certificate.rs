//! Issues a manager's certificate from the replica of the store that this manager has.
//!
//! Nothing is written, so no majority of the managers is needed: a manager whose certificate has expired can sign for
//! itself, and one that restores a backup gets its first certificate.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use identity::{NodeCertificate, NodeIdentity, PrivateKey, RootCertificate, Signers, Subject};
use proto::model::{Cluster, NodeId, Role};
use raft_store::Tables;

use super::signer::{self, Signer};
use crate::error::Error;

/// Returns a new identity for the manager `node` of the swarm in `view`, and the root certificate that it must trust.
///
/// # Errors
/// There is no swarm, or the certificate cannot be signed: the CA key is unusable, or the external CA does not sign.
pub async fn new_identity(
    view: &Tables,
    node: NodeId,
    signers: &Signers,
    now: SystemTime,
) -> Result<(NodeIdentity, RootCertificate), Error> {
    let internal = |error: &dyn std::fmt::Display| Error::Internal(error.to_string());
    let key = PrivateKey::generate().map_err(|error| internal(&error))?;
    let csr = key.signing_request().map_err(|error| internal(&error))?;
    let chain = issue(view, node, signers, &csr, now..now).await?;
    let certificate = NodeCertificate::from_pem(&chain).map_err(|error| internal(&error))?;
    let identity = NodeIdentity::new(certificate, key).map_err(|error| internal(&error))?;
    Ok((identity, signer::certificate(&cluster(view)?.root_ca.cert)?))
}

/// Returns a certificate for the key of `csr`, as the manager `node`, from the root in `view`: a chain in PEM.
///
/// It is valid from the start of `time`, and after its end for as long as the swarm's settings say.
///
/// # Errors
/// The same as of [`new_identity`].
pub async fn issue(
    view: &Tables,
    node: NodeId,
    signers: &Signers,
    csr: &str,
    time: Range<SystemTime>,
) -> Result<String, Error> {
    let cluster = cluster(view)?;
    let subject = Subject { node, role: Role::Manager, cluster: cluster.id.clone() };
    let past = time.end.duration_since(time.start).unwrap_or_default();
    let lifetime = past + cluster.spec.ca.node_cert_expiry;
    Signer::of(cluster)?.sign(signers, csr, &subject, lifetime, time.start).await
}

fn cluster(view: &Tables) -> Result<&Cluster, Error> {
    view.cluster().map(Arc::as_ref).ok_or_else(|| Error::Precondition("there is no swarm".into()))
}
