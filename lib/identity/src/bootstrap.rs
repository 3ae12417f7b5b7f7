//! Joins a node to a swarm: from an address and a token to an identity on disk.
//!
//! 1. Connect to the address without checking the server, and fetch the root certificate.
//! 2. Compare its digest with the one in the token, which proves that it is the root of the swarm.
//! 3. Connect again, only to a manager with a certificate under that root, and send the token with a signing request.
//! 4. Check the returned certificate, and only then write to disk.
//!
//! Invariant: the token is sent only to a manager of the swarm that it is for, and a failed join leaves nothing on
//! disk.

#[cfg(target_os = "linux")]
mod join;

use std::sync::Arc;
use std::time::Duration;

use proto::wire::GetRootCaCertificateRequest;
use proto::wire::ca_client::CaClient;
use rustls::ClientConfig;
use tonic::transport::Channel;

use crate::root::{self, RootCertificate, RootDigest};
use crate::{certificate, dial, issuance, private_key, tls};

#[cfg(target_os = "linux")]
pub use join::{Join, Joined};

/// A manager answers from memory. One that takes longer than this is stuck, or cannot be reached any more.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a bundle of a few certificates. The sender is not trusted yet.
const MAX_ROOT_BYTES: usize = 64 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Dial(#[from] dial::Error),
    #[error("{addr} did not send its root certificate within {FETCH_TIMEOUT:?}")]
    Silent { addr: String },
    #[error("{addr} does not answer as a swarm manager: {answer}")]
    Foreign { addr: String, answer: String },
    #[error(
        "the join token is not valid for the swarm of {addr}: remote CA does not match fingerprint: \
         expected {expected}, found {found}; \"swarmctl swarm join-token\" on that manager prints the current token"
    )]
    OtherSwarm { addr: String, expected: RootDigest, found: RootDigest },
    #[error("{addr} sent an unusable root certificate")]
    Root { addr: String, source: root::Error },
    #[error(transparent)]
    Issuance(#[from] issuance::Error),
    #[error("manager {addr} issued an unusable certificate")]
    Certificate { addr: String, source: certificate::Error },
    #[error("manager {addr} issued a certificate of another swarm or time")]
    Untrusted { addr: String, source: root::Error },
    #[error(transparent)]
    Key(#[from] private_key::Error),
    #[error(transparent)]
    Tls(#[from] tls::Error),
    #[cfg(target_os = "linux")]
    #[error(transparent)]
    Disk(#[from] crate::certificate_dir::Error),
    #[error("writing the certificates was interrupted")]
    Interrupted,
}

/// Fetches the root certificate from a server that is not trusted yet, and checks it against the digest of a token.
pub async fn fetch_root(manager: &str, expected: RootDigest) -> Result<RootCertificate, Error> {
    let addr = || manager.to_owned();
    let channel = connect(manager, tls::without_verification()?).await?;
    let mut client = CaClient::new(channel).max_decoding_message_size(MAX_ROOT_BYTES);
    let answer = client.get_root_ca_certificate(GetRootCaCertificateRequest {});
    let answer = tokio::time::timeout(FETCH_TIMEOUT, answer)
        .await
        .map_err(|_| Error::Silent { addr: addr() })?
        .map_err(|status| Error::Foreign { addr: addr(), answer: dial::explain(&status) })?;
    let pem = answer.into_inner().certificate;
    let found = RootDigest::of(&pem);
    if expected != found {
        return Err(Error::OtherSwarm { addr: addr(), expected, found });
    }
    // The digest matches, so this is the text that the managers serve, and a lossy conversion loses nothing.
    RootCertificate::from_pem(&String::from_utf8_lossy(&pem))
        .map_err(|source| Error::Root { addr: addr(), source })
}

/// Returns a channel that ends with its first connection.
pub async fn connect(addr: &str, config: Arc<ClientConfig>) -> Result<Channel, Error> {
    let stream = dial::connect(addr, || config, tls::manager_name()).await?;
    Ok(dial::channel_over(addr, stream, dial::Pings::On)?)
}
