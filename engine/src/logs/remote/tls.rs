//! The TLS settings for a destination, from the files that the options name.

use std::io;
use std::path::Path;
use std::sync::Arc;

use identity::trust::{Verifier, system_cas};
use proto::log_driver::Tls;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) fn config(tls: &Tls) -> io::Result<Arc<ClientConfig>> {
    let builder = verifier(tls)?.client();
    let Some((certificate, path)) = &tls.identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let chain = certificates("syslog-tls-cert", certificate)?;
    let unusable_key = |reason| unusable("syslog-tls-key", path, reason);
    let key = PrivateKeyDer::from_pem_slice(&read("syslog-tls-key", path)?);
    let key = key.map_err(|_| unusable_key("expected a private key in PEM format"))?;
    let config = builder.with_client_auth_cert(chain, key);
    config.map(Arc::new).map_err(|error| match error {
        rustls::Error::InvalidCertificate(_) => {
            unusable("syslog-tls-cert", certificate, "expected a certificate of X.509 version 3")
        }
        _ => unusable_key("expected the key of syslog-tls-cert"),
    })
}

fn verifier(tls: &Tls) -> io::Result<Arc<Verifier>> {
    if tls.skip_verify {
        return Ok(Verifier::insecure());
    }

    let path = match tls.ca.as_deref() {
        Some(path) => path,
        None => system_cas()?,
    };
    Verifier::trusting(certificates("syslog-tls-ca-cert", path)?)
        .ok_or_else(|| unusable("syslog-tls-ca-cert", path, "it has no usable certificate"))
}

fn certificates(option: &str, path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(option, path)?).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| unusable(option, path, "expected certificates in PEM format"))
}

/// A pipe or a device might never end.
fn read(option: &str, path: &Path) -> io::Result<Vec<u8>> {
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() <= 4 << 20) {
        return Err(unusable(option, path, "expected a file of at most 4 MiB on this node"));
    }
    std::fs::read(path).map_err(|error| unusable(option, path, &error.to_string()))
}

fn unusable(option: &str, path: &Path, reason: &str) -> io::Error {
    io::Error::other(format!("{option} {path:?}: {reason}"))
}
