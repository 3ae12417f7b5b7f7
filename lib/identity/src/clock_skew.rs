//! Explains to users that a handshake failed because two clocks disagree.
//!
//! Certificates are valid from an hour before they are issued and for weeks after. If one seems expired or not valid
//! yet, a clock is probably wrong, and the dates of both sides show which one.

use std::time::{Duration, SystemTime};

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};

/// Returns `None` if the error has another cause.
pub(crate) fn explain(error: &Error) -> Option<String> {
    let (certificate, now) = match error {
        Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before }) => {
            (format!("its certificate is valid only from {} on", date(*not_before)), *time)
        }
        Error::InvalidCertificate(CertificateError::ExpiredContext { time, not_after }) => {
            (format!("its certificate has expired at {}", date(*not_after)), *time)
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            ("it finds this node's certificate out of date".to_owned(), UnixTime::now())
        }
        _ => return None,
    };
    Some(format!("{certificate}, and this machine's clock says {}: compare the clocks of both", date(now)))
}

fn date(time: UnixTime) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(time.as_secs());
    humantime::format_rfc3339_seconds(time).to_string()
}
