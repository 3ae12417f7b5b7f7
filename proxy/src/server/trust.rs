//! The CAs against which the proxy verifies servers.

use std::io;
use std::sync::{Arc, LazyLock};

use identity::trust::{Verifier, system_cas};
use rustls::ClientConfig;

static SYSTEM: LazyLock<io::Result<Arc<Verifier>>> =
    LazyLock::new(|| verifier(&std::fs::read(system_cas()?)?));

/// Call this before the process changes its root.
pub fn load_system_cas() {
    LazyLock::force(&SYSTEM);
}

/// Trusts the CAs of the node.
pub fn system() -> io::Result<ClientConfig> {
    let verifier = SYSTEM.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
    Ok(verifier.clone().client().with_no_client_auth())
}

/// Trusts only the certificates in `pem`.
pub fn only(pem: &[u8]) -> io::Result<ClientConfig> {
    Ok(verifier(pem)?.client().with_no_client_auth())
}

pub fn anybody() -> ClientConfig {
    Verifier::insecure().client().with_no_client_auth()
}

fn verifier(pem: &[u8]) -> io::Result<Arc<Verifier>> {
    Verifier::from_pem(pem).ok_or_else(|| io::Error::other("the CA file has no usable certificate"))
}
