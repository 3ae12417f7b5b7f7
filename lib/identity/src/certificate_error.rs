//! Explains to users why a handshake failed, mostly because of a certificate of the other side or of this node.

use std::error::Error as StdError;

use rustls::{AlertDescription, CertificateError, Error, OtherError};

use crate::clock_skew;

/// The alerts with which the other side refuses a certificate.
const CERTIFICATE_ALERTS: [AlertDescription; 4] = [
    AlertDescription::CertificateExpired,
    AlertDescription::UnknownCA,
    // All swarm roots have the same name, so for a certificate of another swarm only the signature is wrong.
    AlertDescription::DecryptError,
    AlertDescription::CertificateUnknown,
];

/// Returns `None` if the error has another cause.
pub(crate) fn explain(error: &Error) -> Option<String> {
    let explanation = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate was not issued by this swarm's root".to_owned()
        }
        Error::InvalidCertificate(CertificateError::Other(OtherError(refusal))) => refusal.to_string(),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "it does not know the root that has issued this node's certificate".to_owned()
        }
        Error::AlertReceived(AlertDescription::CertificateUnknown) => {
            "it does not accept this node's certificate, which is of another swarm".to_owned()
        }
        Error::InvalidMessage(_) => "it does not speak TLS: check the address and the port".to_owned(),
        _ => return clock_skew::explain(error),
    };
    Some(explanation)
}

/// Explains an error that came after the handshake. A client considers itself connected before the server has checked
/// its certificate, and HTTP keeps only the text of the error.
pub(crate) fn explain_text(error: &(dyn StdError + 'static)) -> Option<String> {
    let text = error.to_string();
    let alert = CERTIFICATE_ALERTS
        .into_iter()
        .map(Error::AlertReceived)
        .find(|alert| text.ends_with(&alert.to_string()));
    explain(&alert?)
}
