//! Checks a certificate chain and its key before they are stored, wherever they come from.

use identity::web::{self, Bundle};
use instant_acme::CertificateIdentifier;
use proto::model::{CertificateRenewal, CertificateSource, HostName, IssuedCertificate, Sensitive};

use crate::error::enumerate;

const MAX_PEM_KIB: usize = 32;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("a certificate chain and its key may have at most {MAX_PEM_KIB} KiB")]
    TooLarge,
    #[error(transparent)]
    Malformed(web::Error),
    #[error("{host} is not among the certificate's alternative names ({})", enumerate(.names))]
    WrongHost { host: HostName, names: Vec<String> },
}

/// Reads a chain and its key, which must be for `host`.
pub(crate) fn read_certificate(
    host: &HostName,
    source: CertificateSource,
    pem: &[u8],
) -> Result<IssuedCertificate, Error> {
    if pem.len() > MAX_PEM_KIB * 1024 {
        return Err(Error::TooLarge);
    }
    let Bundle { names, not_before, not_after, missing_issuer, .. } =
        Bundle::from_pem(pem).map_err(Error::Malformed)?;

    let mut accepted = HostName::wildcard_for(host.as_str()).into_iter().chain([host.clone()]);
    if !accepted.any(|name| names.contains(&name.into())) {
        return Err(Error::WrongHost { host: host.clone(), names });
    }

    Ok(IssuedCertificate {
        source,
        pem: Sensitive::new(pem.into()),
        not_before,
        not_after,
        renewal: CertificateRenewal::Regular,
        missing_issuer,
    })
}

/// The name under which its CA knows a certificate (RFC 9773, section 4.1).
pub(crate) fn ari_identifier(
    issued: &IssuedCertificate,
) -> Result<CertificateIdentifier<'static>, web::Error> {
    let bundle = Bundle::from_pem(issued.pem.expose())?;
    Ok(CertificateIdentifier::try_from(bundle.leaf())?.into_owned())
}
