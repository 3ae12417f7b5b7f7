//! Calls managers over gRPC from another host, with certificates that the story chooses.

pub mod raft;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use e2e::{Host, wait};
use identity::{CertificateDir, Credentials, Dialer, NodeIdentity, RootCertificate, dial, tls};
use rustls::ClientConfig;
use tonic::transport::Channel;

/// Returns a copy of the host's current certificate with its key, and the root that the host trusts.
pub fn identity(host: &Host) -> (NodeIdentity, RootCertificate) {
    let directory = CertificateDir::new(&host.data_root());
    // A renewal replaces the certificate and then the key, so another process can find two that do not match.
    wait(&format!("the certificate of {} and its key", host.name()), Duration::from_secs(10), || {
        directory.load().map_err(|error| error.to_string())?.ok_or_else(|| "none".to_owned())
    })
}

/// Returns credentials with the host's current certificate. Later renewals do not change them.
pub fn credentials(host: &Host) -> Credentials {
    let (identity, root) = identity(host);
    Credentials::new(identity, root).unwrap()
}

/// Runs `calls` in the host's network namespace, from which the managers can be reached.
pub fn run_on<T: Send>(host: &Host, calls: impl Future<Output = T> + Send) -> T {
    host.in_netns(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(calls)
    })
}

/// Returns the address on which the manager `host` serves other nodes.
pub fn manager_addr(host: &Host) -> SocketAddr {
    (host.addr(), 2377).into()
}

/// Returns a connection to the manager `to` with these credentials.
pub fn channel(credentials: &Credentials, to: &Host) -> Channel {
    Dialer::new(credentials.clone()).channel(&manager_addr(to).to_string())
}

/// Connects to the manager `to` with the TLS configuration `config` and no checks beyond it.
pub async fn channel_with(config: Arc<ClientConfig>, to: &Host) -> Result<Channel, dial::Error> {
    let addr = manager_addr(to).to_string();
    let stream = dial::connect(&addr, || config, tls::manager_name()).await?;
    dial::channel_over(&addr, stream, dial::Pings::On)
}
