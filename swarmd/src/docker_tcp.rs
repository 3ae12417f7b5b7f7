//! Serves Docker's API over TCP, only to clients with a certificate of the operator's CA.
//!
//! After the handshake, a connection is passed on to the API's unix socket as it is.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::docker_clients;

/// Anybody can connect. A further handshake ends the oldest one, so silent connections lock nobody out.
const MAX_HANDSHAKES: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// As many as the API serves.
const MAX_CONNECTIONS: usize = 4096;
/// A client whose machine is gone is noticed some minutes after this time.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub addr: SocketAddr,
    pub client_ca: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

pub struct Server {
    listener: TcpListener,
    acceptor: TlsAcceptor,
}

impl Server {
    pub async fn listen(config: &Config) -> Result<Self> {
        let (acceptor, addr) = (TlsAcceptor::from(Arc::new(tls(config)?)), config.addr);
        let listener = TcpListener::bind(addr).await;
        Ok(Self {
            listener: listener.with_context(|| format!("cannot listen on --docker-tcp-addr {addr}"))?,
            acceptor,
        })
    }

    pub async fn serve(self, socket: PathBuf, stop: CancellationToken) {
        let (mut handshakes, mut connections) = (JoinSet::new(), JoinSet::new());
        let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => return,
                Some(_) = connections.join_next() => continue,
                Some(finished) = handshakes.join_next() => {
                    if let Ok(Some(stream)) = finished {
                        connections.spawn(relay(stream, socket.clone()));
                    }
                    continue;
                }
                accepted = self.listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
            };
            let Ok((stream, peer)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            oldest_first.push_back(handshakes.spawn(handshake(self.acceptor.clone(), stream, peer)));
            if let Some(oldest) =
                (oldest_first.len() > MAX_HANDSHAKES).then(|| oldest_first.pop_front()).flatten()
            {
                oldest.abort();
            }
        }
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    stream: TcpStream,
    peer: SocketAddr,
) -> Option<TlsStream<TcpStream>> {
    let accept = async {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await?
    };
    accept.await.inspect_err(|error| tracing::debug!(%peer, %error, "refused a client of Docker's API")).ok()
}

async fn relay(mut client: TlsStream<TcpStream>, socket: PathBuf) -> io::Result<()> {
    let mut api = docker_clients::connect_for(client.get_ref().0.peer_addr()?, &socket).await?;
    tokio::io::copy_bidirectional(&mut client, &mut api).await.map(drop)
}

fn tls(config: &Config) -> Result<ServerConfig> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates("tlscacert", &config.client_ca)? {
        roots.add(certificate).with_context(|| format!("--tlscacert {}", config.client_ca.display()))?;
    }
    let verifier = WebPkiClientVerifier::builder(Arc::new(roots)).build()?;
    // The parser's error may quote a line of the key.
    let unreadable =
        |_| anyhow!("--tlskey {}: expected a private key in PEM, without a password", config.key.display());
    let key = PrivateKeyDer::from_pem_slice(&read("tlskey", &config.key)?).map_err(unreadable)?;
    let chain = certificates("tlscert", &config.certificate)?;
    let server = ServerConfig::builder().with_client_cert_verifier(verifier).with_single_cert(chain, key);
    server.context("--tlskey is not usable with --tlscert")
}

fn certificates(flag: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(flag, path)?).collect();
    let found = found.unwrap_or_default();
    ensure!(!found.is_empty(), "--{flag} {}: expected certificates in PEM, saved as UTF-8", path.display());
    Ok(found)
}

/// Some editors begin a file with a byte order mark.
fn read(flag: &str, path: &Path) -> Result<Vec<u8>> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read --{flag} {}", path.display()))?;
    Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}
