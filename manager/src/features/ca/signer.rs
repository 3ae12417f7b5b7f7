//! Signs certificates: with the key of the root that the managers have, or through external CAs that have it.
//!
//! The cluster object decides which of the two. If there are external CAs for the current root, only they sign, even if
//! the managers have the key: operators use an external CA to control and record every certificate.

use std::time::{Duration, SystemTime};

use identity::external::{self, Authority, Endpoint, Replaced};
use identity::{RootCa, RootCertificate, Signers, Subject, root_ca};
use proto::model::{Cluster, RootCa as RootCaState, Sensitive};

use crate::error::Error;

pub struct Signer {
    pub key_holder: KeyHolder,
    /// Certificates of earlier roots in PEM, the newest first: nodes that still trust one of those roots need them to
    /// accept what is signed now. See `rotation`.
    bridges: Vec<String>,
    is_rotating: bool,
}

/// The holder of the root's key.
pub enum KeyHolder {
    Managers(Box<RootCa>),
    External(Authority),
}

/// The root that signs certificates now (PEM), and its key, which is empty if managers do not have it.
pub fn signing_root(root_ca: &RootCaState) -> (&[u8], &Sensitive<Vec<u8>>) {
    match &root_ca.rotation {
        None => (&root_ca.cert, &root_ca.key),
        Some(next) => (&next.cert, &next.key),
    }
}

impl Signer {
    /// During a rotation the next root signs. The chain then has its certificate signed by the current root, too.
    pub fn of(cluster: &Cluster) -> Result<Self, Error> {
        let (root, key) = signing_root(&cluster.root_ca);
        let endpoints = external_endpoints(cluster, root)?;
        let rotation = cluster.root_ca.rotation.as_ref();
        let cross_signed = rotation.map(|next| text(&next.cross_signed).map(str::to_owned)).transpose()?;
        let bridges = cluster.root_ca.bridges.iter().rev().map(|bridge| text(bridge).map(str::to_owned));
        let (bridges, is_rotating) = (bridges.collect::<Result<_, _>>()?, rotation.is_some());
        if endpoints.is_empty() {
            let root_ca = parse_root_ca(root, key)?;
            let root_ca = cross_signed.into_iter().fold(root_ca, RootCa::with_intermediate);
            return Ok(Self { key_holder: KeyHolder::Managers(Box::new(root_ca)), bridges, is_rotating });
        }
        let replaced =
            |cross_signed| certificate(&cluster.root_ca.cert).map(|root| Replaced { root, cross_signed });
        let instead_of = cross_signed.map(replaced).transpose()?;
        let authority = Authority { endpoints, root: certificate(root)?, instead_of };
        Ok(Self { key_holder: KeyHolder::External(authority), bridges, is_rotating })
    }

    /// Returns a chain in PEM for the key of `csr`. An external CA decides itself how long the certificate is valid.
    pub async fn sign(
        &self,
        signers: &Signers,
        csr: &str,
        subject: &Subject,
        lifetime: Duration,
        now: SystemTime,
    ) -> Result<String, Error> {
        let chain = match &self.key_holder {
            KeyHolder::Managers(root) => {
                root.sign(csr, subject, lifetime, now).map_err(|error| match error {
                    root_ca::Error::Request(error) => refused_request(&error),
                    error => Error::Internal(error.to_string()),
                })
            }
            KeyHolder::External(authority) => {
                signers.sign(authority, csr, subject).await.map_err(|error| match error {
                    external::Error::Request(error) => refused_request(&error),
                    error => Error::Unavailable(error.to_string()),
                })
            }
        };
        Ok(self.with_bridges(chain?))
    }

    /// Adds the bridges in the order in which they lead back to earlier roots, and none twice: all roots have the same
    /// name, and verifiers give up after a number of signatures.
    fn with_bridges(&self, mut chain: String) -> String {
        let second = chain.match_indices("-----BEGIN").nth(1).map(|(second, _)| second);
        // Outside of a rotation the newest bridge is a certificate of the root that signs, and replaces the one in the
        // chain.
        if let Some(second) = second.filter(|_| !self.is_rotating && !self.bridges.is_empty()) {
            chain.truncate(second);
        }
        chain + &self.bridges.concat()
    }
}

fn refused_request(error: &identity::csr::Error) -> Error {
    Error::Refused { field: "csr".into(), reason: error.to_string() }
}

/// The addresses of the external CAs that sign for `root`.
pub fn external_endpoints(cluster: &Cluster, root: &[u8]) -> Result<Vec<Endpoint>, Error> {
    let of_root = cluster.spec.ca.external.iter().filter(|ca| ca.root == root);
    of_root.map(|ca| ca.url.parse().map_err(unusable)).collect()
}

/// The current root with its key. None if managers do not have the key.
pub fn current_root_ca(cluster: &Cluster) -> Result<Option<RootCa>, Error> {
    let RootCaState { cert, key, .. } = &cluster.root_ca;
    (!key.expose().is_empty()).then(|| parse_root_ca(cert, key)).transpose()
}

fn parse_root_ca(certificate: &[u8], key: &Sensitive<Vec<u8>>) -> Result<RootCa, Error> {
    if key.expose().is_empty() {
        return Err(unusable("only an external CA has its key, and none is set"));
    }
    RootCa::from_pem(text(certificate)?, text(key.expose())?).map_err(unusable)
}

pub fn certificate(pem: &[u8]) -> Result<RootCertificate, Error> {
    RootCertificate::from_pem(text(pem)?).map_err(unusable)
}

fn text(pem: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(pem).map_err(|_| unusable("it is not PEM"))
}

fn unusable(reason: impl std::fmt::Display) -> Error {
    Error::Internal(format!("the swarm's root CA cannot be used: {reason}"))
}
