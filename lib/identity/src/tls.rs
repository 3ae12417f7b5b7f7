//! Makes the TLS configurations: TLS 1.3 only, with *ring*, and without session resumption.
//!
//! A resumed session would continue to use an identity that was replaced. A client may connect without a certificate,
//! since it has none before it joins; if it shows one, the certificate must be valid.

use std::sync::Arc;

use proto::model::{ClusterId, NodeId};
use ring::digest::{SHA256, digest};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier};

use crate::certificate::{MANAGER, NodeIdentity};
use crate::chain::{self, provider};
use crate::root::RootCertificate;
use crate::verifier::{AnyServer, ManagerOnly, NodeOrAnonymous, OneNode};

pub type Error = rustls::Error;

/// The ALPN protocols of gRPC and of peer streams.
const HTTP2: &[u8] = b"h2";
pub(crate) const PEER_STREAM: &[u8] = b"swarm-peer/1";

/// Returns the configuration for a server of the node `identity`.
pub fn server(identity: &NodeIdentity, root: &RootCertificate) -> Result<Arc<ServerConfig>, Error> {
    let verifier =
        NodeOrAnonymous::new(chain::client_verifier(root.anchors()), identity.subject().cluster.clone());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_single_cert(identity.certificate().chain().to_vec(), identity.key().der())?;
    config.alpn_protocols = vec![HTTP2.into(), PEER_STREAM.into()];
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config))
}

/// Returns the configuration for browsers, and the SHA-256 of its certificate. `pem` has a chain and its key, or is empty for
/// the node's own. The error is for users.
pub fn web_server(identity: &NodeIdentity, pem: &[u8]) -> Result<(Arc<ServerConfig>, String), String> {
    let (chain, key) = if pem.is_empty() {
        (identity.certificate().chain().to_vec(), identity.key().der())
    } else {
        // The parser's error may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(pem)
            .map_err(|_| "expected a private key in PEM, without a password")?;
        (CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().unwrap_or_default(), key)
    };
    let hash = digest(&SHA256, chain.first().ok_or("expected a certificate in PEM")?);
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|error| format!("the key is not usable with the first certificate ({error})"))?;
    Ok((Arc::new(config), hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()))
}

/// Returns the configuration for the node `identity` as a client of a manager of its cluster.
pub fn client(identity: &NodeIdentity, root: &RootCertificate) -> Result<Arc<ClientConfig>, Error> {
    let cluster = identity.subject().cluster.clone();
    let config = client_builder(manager_verifier(root, Some(cluster)))?
        .with_client_auth_cert(identity.certificate().chain().to_vec(), identity.key().der())?;
    Ok(for_http2(config))
}

/// Returns the configuration for a peer stream from the node `identity` to the node `peer` of its cluster.
pub(crate) fn peer_client(
    identity: &NodeIdentity,
    root: &RootCertificate,
    peer: &NodeId,
) -> Result<Arc<ClientConfig>, Error> {
    let verifier = OneNode {
        chain: chain::server_verifier(root.anchors()),
        cluster: identity.subject().cluster.clone(),
        node: peer.clone(),
    };
    let mut config = client_builder(Arc::new(verifier))?
        .with_client_auth_cert(identity.certificate().chain().to_vec(), identity.key().der())?;
    config.alpn_protocols = vec![PEER_STREAM.into()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the configuration for a node that knows the root and has no certificate yet. It accepts any manager under
/// that root.
pub fn anonymous(root: &RootCertificate) -> Result<Arc<ClientConfig>, Error> {
    Ok(for_http2(client_builder(manager_verifier(root, None))?.with_no_client_auth()))
}

/// Returns the configuration for a node that does not know the root yet. **It accepts any server**: send no secrets,
/// and check the answer against the digest in a join token.
pub fn without_verification() -> Result<Arc<ClientConfig>, Error> {
    Ok(for_http2(client_builder(Arc::new(AnyServer::new(provider())))?.with_no_client_auth()))
}

/// Returns the configuration for a client of an external CA under one of `roots`. It authenticates as `identity` if
/// there is one.
pub(crate) fn signer_client<'a>(
    identity: Option<&NodeIdentity>,
    roots: impl Iterator<Item = &'a RootCertificate>,
) -> Result<Arc<ClientConfig>, Error> {
    let mut anchors = RootCertStore::empty();
    anchors.extend(roots.flat_map(|root| root.anchors().roots.clone()));
    let config = client_builder(chain::server_verifier(Arc::new(anchors)))?;
    let mut config = match identity {
        None => config.with_no_client_auth(),
        Some(identity) => {
            config.with_client_auth_cert(identity.certificate().chain().to_vec(), identity.key().der())?
        }
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the name in the certificate of every manager.
pub fn manager_name() -> ServerName<'static> {
    ServerName::try_from(MANAGER).expect("swarm-manager is a valid name")
}

fn manager_verifier(root: &RootCertificate, cluster: Option<ClusterId>) -> Arc<dyn ServerCertVerifier> {
    Arc::new(ManagerOnly::new(chain::server_verifier(root.anchors()), cluster))
}

fn client_builder(
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, Error> {
    let builder: ConfigBuilder<ClientConfig, WantsVerifier> =
        ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier))
}

fn for_http2(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![HTTP2.into()];
    config.resumption = Resumption::disabled();
    Arc::new(config)
}
