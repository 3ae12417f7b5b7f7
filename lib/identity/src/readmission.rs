//! The way back for a node whose certificate is out of date: an admin has its key signed again, and it fetches the result.
//!
//! Managers refuse such a certificate in the handshake, so the node connects without one. It still verifies the manager.

use std::time::SystemTime;

use humantime::format_rfc3339_seconds as date;
use proto::wire::NodeCertificateStatusRequest;
use proto::wire::node_ca_client::NodeCaClient;
use proto::with_causes;

use crate::bootstrap::{self, Error};
use crate::credentials::CurrentCredentials;
use crate::{NodeCertificate, dial, issuance, tls};

/// Says what to do if the node's own certificate is not valid at `now`.
pub fn advice(certificate: &NodeCertificate, now: SystemTime) -> Option<String> {
    let validity = certificate.validity();
    let state = if now > validity.not_after {
        format!("expired at {}", date(validity.not_after))
    } else if now < validity.not_before {
        format!("is valid only from {} on", date(validity.not_before))
    } else {
        return None;
    };

    Some(format!(
        "this node's certificate {state}: run \"swarmctl node readmit {}\" on a manager, unless this machine's clock is \
         wrong (it says {})",
        certificate.subject().node,
        date(now)
    ))
}

/// Returns the last chain (PEM) that was issued for this node, from the first of the `managers` that has a new one.
pub async fn fetch(managers: &[String], current: &CurrentCredentials) -> Option<String> {
    for address in managers {
        let answer = tokio::time::timeout(issuance::TIMEOUT, last_chain(address, current)).await;
        match answer.unwrap_or_else(|_| Err(issuance::Error::Timeout.into())) {
            Ok(chain) if chain != current.identity().certificate().pem() => return Some(chain),
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%address, error = with_causes(&error), "cannot ask about readmission");
            }
        }
    }
    None
}

async fn last_chain(address: &str, current: &CurrentCredentials) -> Result<String, Error> {
    let channel = bootstrap::connect(address, tls::anonymous(current.root())?).await?;
    let request = NodeCertificateStatusRequest { node_id: current.identity().subject().node.to_string() };

    let answer = NodeCaClient::new(channel).node_certificate_status(request).await;
    let answer = answer.map_err(|status| issuance::Error::Refused(dial::explain(&status)))?;
    let issued = answer.into_inner().certificate.ok_or(issuance::Error::Answer("certificate"))?;
    Ok(String::from_utf8_lossy(&issued.certificate).into_owned())
}
