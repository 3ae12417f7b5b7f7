//! Applies new CA settings: another root certificate, another external CA, or neither.
//!
//! A change is checked and prepared outside of any transaction, as it may need requests to an external CA. The new
//! signer must first sign a test certificate, which is thrown away. `rotation` then replaces the root on the nodes.
//!
//! Invariant: after a change the managers or an external CA can sign certificates that all nodes accept.

use std::time::{Duration, SystemTime};

use identity::certificate::Issuer;
use identity::external::{Authority, EndpointError};
use identity::{PrivateKey, RootCa, RootCertificate, Signers, Subject};
use proto::model::{Cluster, ClusterSpec, ExternalCa, NodeId, Role, RootRotation, Sensitive};

use super::signer::{self, KeyHolder, Signer};
use crate::error::Error;

/// The lifetime of the test certificate: as short as one of a node may be.
const TEST_LIFETIME: Duration = Duration::from_secs(3600);
/// External CAs are tried one after the other, and each may take until its timeout.
const MAX_EXTERNAL_CAS: usize = 8;
const ROOT_FIELD: &str = "spec.ca_config.signing_ca_cert";
const EXTERNAL_CAS_FIELD: &str = "spec.ca_config.external_cas";

/// A root to change to.
#[derive(Clone, Debug)]
pub enum NextRoot {
    /// Managers have its key.
    Own(RootCa),
    /// Only external CAs have its key.
    External(RootCertificate),
}

impl NextRoot {
    pub const fn certificate(&self) -> &RootCertificate {
        match self {
            Self::Own(root) => root.certificate(),
            Self::External(root) => root,
        }
    }

    fn pem(&self) -> Vec<u8> {
        self.certificate().pem().as_bytes().to_vec()
    }

    fn key(&self) -> Sensitive<Vec<u8>> {
        match self {
            Self::Own(root) => Sensitive::new(root.key().expose_pem().as_bytes().to_vec()),
            Self::External(_) => Sensitive::default(),
        }
    }
}

/// Returns `cluster` with the settings `spec`, and with a rotation to the root `next` if there is one.
pub async fn prepare(
    cluster: &Cluster,
    spec: ClusterSpec,
    next: Option<NextRoot>,
    signers: &Signers,
    now: SystemTime,
) -> Result<Cluster, Error> {
    let mut changed = Cluster { spec, ..cluster.clone() };
    let is_forced = changed.spec.ca.force_rotate != cluster.root_ca.last_forced_rotation;
    changed.root_ca.last_forced_rotation = changed.spec.ca.force_rotate;
    let next = match next {
        None if is_forced => Some(NextRoot::Own(generate(now)?)),
        next => next,
    };
    assign_external_cas(cluster, &mut changed.spec, next.as_ref())?;
    if let Some(next) = &next {
        begin_rotation(&mut changed, next, signers).await?;
    }
    let (root, key) = signer::signing_root(&changed.root_ca);
    if key.expose().is_empty() && signer::external_endpoints(&changed, root)?.is_empty() {
        let reason =
            "managers do not have the key of the root, so an external CA for it must be named".into();
        return Err(Error::Refused { field: EXTERNAL_CAS_FIELD.into(), reason });
    }
    let signer_settings = |cluster: &Cluster| (cluster.root_ca.clone(), cluster.spec.ca.external.clone());
    let (mut before, after) = (signer_settings(cluster), signer_settings(&changed));
    before.0.last_forced_rotation = after.0.last_forced_rotation;
    if before != after {
        test_signer(&changed, signers, now).await?;
    }
    Ok(changed)
}

fn generate(now: SystemTime) -> Result<RootCa, Error> {
    RootCa::generate(now).map_err(|error| Error::Internal(error.to_string()))
}

/// Assigns each external CA to one root, so that none gets requests for another root after a rotation.
fn assign_external_cas(
    cluster: &Cluster,
    spec: &mut ClusterSpec,
    next: Option<&NextRoot>,
) -> Result<(), Error> {
    let state = &cluster.root_ca;
    let rotation = state.rotation.as_ref().map(|rotation| rotation.cert.clone());
    let roots: Vec<_> =
        [Some(state.cert.clone()), rotation, next.map(NextRoot::pem)].into_iter().flatten().collect();
    // Drops the external CAs of a root that was given up meanwhile.
    spec.ca.external.retain(|ca| !cluster.spec.ca.external.contains(ca) || roots.contains(&ca.root));
    let count = spec.ca.external.len();
    if count > MAX_EXTERNAL_CAS {
        return Err(Error::invalid(
            EXTERNAL_CAS_FIELD,
            count,
            format!("at most {MAX_EXTERNAL_CAS} are allowed"),
        ));
    }
    for number in 0..count {
        let (earlier, rest) = spec.ca.external.split_at_mut(number);
        let Some(ca) = rest.first_mut() else { break };
        let field = |name: &str| format!("{EXTERNAL_CAS_FIELD}[{number}].{name}");
        let endpoint = ca.url.parse::<identity::external::Endpoint>();
        endpoint.map_err(|error: EndpointError| Error::invalid(field("url"), &ca.url, error.to_string()))?;
        ca.root = match roots.iter().find(|root| ca.root.is_empty() || is_same_certificate(root, &ca.root)) {
            Some(root) => root.clone(),
            None => {
                let reason = "this is neither the swarm's root nor the next one: give the root's own \
                              certificate, or none for the current root";
                return Err(Error::Refused { field: field("ca_cert"), reason: reason.into() });
            }
        };
        if earlier.contains(ca) {
            return Err(Error::invalid(field("url"), &ca.url, "it is named twice"));
        }
    }
    Ok(())
}

/// Returns whether both are the same certificate, even if the PEM differs.
fn is_same_certificate(one: &[u8], other: &[u8]) -> bool {
    let parse = |pem: &[u8]| RootCertificate::from_pem(std::str::from_utf8(pem).ok()?).ok()?.single();
    one == other || parse(one).is_some_and(|one| parse(other) == Some(one))
}

/// Begins the rotation to `next`. It replaces a rotation that is under way.
async fn begin_rotation(cluster: &mut Cluster, next: &NextRoot, signers: &Signers) -> Result<(), Error> {
    let pem = next.pem();
    if cluster.root_ca.cert == pem {
        // The current root stays. Only its key may be given to the managers, or taken from them.
        cluster.root_ca.rotation = None;
        cluster.root_ca.key = next.key();
        return Ok(());
    }
    if let Some(rotation) = cluster.root_ca.rotation.as_mut().filter(|rotation| rotation.cert == pem) {
        rotation.key = next.key();
        return Ok(());
    }
    let key_of = |pem: &[u8]| Issuer::of_root(&String::from_utf8_lossy(pem)).map(|issuer| issuer.public_key);
    if key_of(&cluster.root_ca.cert) == key_of(&pem) {
        let reason = "it has the key of the current root: a new root needs a new key";
        return Err(Error::Refused { field: ROOT_FIELD.into(), reason: reason.into() });
    }
    let cross_signed = cross_sign(cluster, next, signers).await?.into_bytes();
    cluster.root_ca.rotation = Some(RootRotation { cert: pem, key: next.key(), cross_signed });
    Ok(())
}

/// Returns the certificate of `next`, signed by the current root.
async fn cross_sign(cluster: &Cluster, next: &NextRoot, signers: &Signers) -> Result<String, Error> {
    if let Some(current) = signer::current_root_ca(cluster)? {
        let cross_signed = current.cross_sign(next.certificate());
        return cross_signed.map_err(|error| Error::Internal(error.to_string()));
    }
    let refused = |reason: String| Error::Refused { field: ROOT_FIELD.into(), reason };
    let NextRoot::Own(next) = next else {
        let reason = "managers have neither the current root's key nor the new root's key, so neither can vouch \
                      for the other: change to a root of the managers' own first (swarmctl swarm ca --rotate)";
        return Err(refused(reason.into()));
    };
    let root = signer::certificate(&cluster.root_ca.cert)?;
    let endpoints = signer::external_endpoints(cluster, &cluster.root_ca.cert)?;
    if endpoints.is_empty() {
        let reason = "managers do not have the key of the current root: its external CA must be named, to sign \
                      the next root";
        return Err(Error::Refused { field: EXTERNAL_CAS_FIELD.into(), reason: reason.into() });
    }
    let authority = Authority { endpoints, root, instead_of: None };
    let cross_signed = signers.cross_sign(&authority, next).await;
    cross_signed.map_err(|error| {
        refused(format!("its certificate cannot be signed in the name of the current root: {error}"))
    })
}

/// Checks with a test certificate that the changed cluster can sign, and that nodes accept the result under all roots:
/// a root certificate from elsewhere may be unusual, and an external CA may not work.
async fn test_signer(cluster: &Cluster, signers: &Signers, now: SystemTime) -> Result<(), Error> {
    let internal = |error: identity::private_key::Error| Error::Internal(error.to_string());
    let csr = PrivateKey::generate().map_err(internal)?.signing_request().map_err(internal)?;
    let node = NodeId::from_random(rand::random());
    let subject = Subject { node, role: Role::Worker, cluster: cluster.id.clone() };
    let signer = Signer::of(cluster)?;
    let signed = signer.sign(signers, &csr, &subject, TEST_LIFETIME, now).await;
    let refused = |field: &str, reason: String| Error::Refused { field: field.into(), reason };
    match (signer.key_holder, signed) {
        (KeyHolder::External(_), Ok(_)) => Ok(()),
        (KeyHolder::External(_), Err(error)) => Err(refused(
            EXTERNAL_CAS_FIELD,
            format!("nothing was changed, as the external CA did not sign a test certificate: {error}"),
        )),
        (KeyHolder::Managers(_), signed) => {
            let state = &cluster.root_ca;
            let roots = [Some(&state.cert), state.rotation.as_ref().map(|next| &next.cert)];
            let is_accepted =
                signed.is_ok_and(|chain| roots.into_iter().flatten().all(|root| accepts(root, &chain, now)));
            let reason = "nodes would not accept the certificates that it signs";
            if is_accepted { Ok(()) } else { Err(refused(ROOT_FIELD, reason.into())) }
        }
    }
}

fn accepts(root: &[u8], chain: &str, now: SystemTime) -> bool {
    let certificate = identity::NodeCertificate::from_pem(chain);
    let root = signer::certificate(root);
    matches!((root, certificate), (Ok(root), Ok(certificate)) if root.verify(&certificate, now).is_ok())
}

/// The external CAs that sign for `root`.
pub fn external_cas_of(all: &[ExternalCa], root: &[u8]) -> Vec<ExternalCa> {
    all.iter().filter(|ca| ca.root == root).cloned().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
#[path = "../../../../lib/identity/tests/suite/signer.rs"]
mod signer_bench;
#[cfg(test)]
mod tests;
