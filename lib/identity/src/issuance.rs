//! Requests a certificate from a manager.
//!
//! The node sends a request, and then polls its status until it is signed. A joining node (with a token, without a
//! certificate) and a renewing one (with its certificate) use the same two calls. The caller checks the certificate.

use std::future::Future;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use proto::model::Availability;
use proto::wire;
use proto::wire::ca_client::CaClient;
use proto::wire::issuance_status::State;
use proto::wire::node_ca_client::NodeCaClient;
use proto::with_causes;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};
use zeroize::Zeroizing;

use crate::UnlockKey;
use crate::dial::{self, Dialer};
use crate::token::JoinToken;

/// The time limit from the request to the certificate.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_POLL: Duration = Duration::from_secs(1);
/// The pauses between the questions whether the certificate is signed.
const POLLS: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(20))
    .with_max_delay(MAX_POLL)
    .without_max_times();

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the join token is not valid: {0}")]
    Token(String),
    #[error("no certificate was issued: {0}")]
    Refused(String),
    #[error("the manager could not issue the certificate: {0}")]
    Failed(String),
    #[error("the manager issued no certificate within {TIMEOUT:?}")]
    Timeout,
    #[error("the answer of the manager has no valid {0}: check that both nodes run the same version")]
    Answer(&'static str),
    #[error("this node knows no manager that could issue a certificate")]
    NoManager,
    #[error(transparent)]
    Dial(#[from] dial::Error),
}

/// A request for a certificate.
#[derive(Debug)]
pub struct CertificateRequest<'a> {
    /// The signing request in PEM.
    pub request: &'a str,
    /// The join token. It is needed without a certificate, and ignored with one.
    pub token: Option<&'a JoinToken>,
    /// The availability with which the node starts. It only counts when the node joins.
    pub availability: Availability,
}

impl<'a> CertificateRequest<'a> {
    /// Makes a request of a node that has a certificate.
    pub const fn renewal(request: &'a str) -> Self {
        Self { request, token: None, availability: Availability::Active }
    }

    fn refusal(&self, status: &Status) -> Error {
        let about_token =
            matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated);
        if self.token.is_some() && about_token {
            Error::Token(status.message().to_owned())
        } else {
            Error::Refused(dial::explain(status))
        }
    }
}

/// Requests a certificate from the manager behind `channel`, and returns the chain in PEM.
pub async fn request_certificate(
    channel: Channel,
    certificate_request: &CertificateRequest<'_>,
) -> Result<String, Error> {
    let requesting = request_and_wait(channel, certificate_request);
    tokio::time::timeout(TIMEOUT, requesting).await.map_err(|_| Error::Timeout)?
}

async fn request_and_wait(
    channel: Channel,
    certificate_request: &CertificateRequest<'_>,
) -> Result<String, Error> {
    let mut manager = NodeCaClient::new(channel);
    let request = wire::IssueNodeCertificateRequest {
        csr: certificate_request.request.as_bytes().to_vec(),
        token: certificate_request.token.map(ToString::to_string).unwrap_or_default(),
        availability: wire::node_spec::Availability::from(certificate_request.availability).into(),
        ..Default::default()
    };
    let accepted = manager.issue_node_certificate(request).await;
    let node_id = accepted.map_err(|status| certificate_request.refusal(&status))?.into_inner().node_id;

    let mut pauses = POLLS.build();
    loop {
        let query = wire::NodeCertificateStatusRequest { node_id: node_id.clone() };
        match manager.node_certificate_status(query).await {
            Ok(answer) => {
                if let Some(chain) = issued(answer.into_inner(), certificate_request.request)? {
                    return Ok(chain);
                }
            }
            // This manager has not received the request from the other manager yet.
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(Error::Refused(dial::explain(&status))),
        }
        tokio::time::sleep(pauses.next().unwrap_or(MAX_POLL)).await;
    }
}

/// Returns the chain, or `None` while the request is pending or the answer is about an earlier one.
fn issued(answer: wire::NodeCertificateStatusResponse, request: &str) -> Result<Option<String>, Error> {
    let status = answer.status.ok_or(Error::Answer("status"))?;
    match status.state() {
        State::Failed => Err(Error::Failed(status.err)),
        State::Issued | State::Rotate => {
            let certificate = answer.certificate.ok_or(Error::Answer("certificate"))?;
            if certificate.csr != request.as_bytes() {
                return Ok(None);
            }
            String::from_utf8(certificate.certificate)
                .map(Some)
                .map_err(|_| Error::Answer("certificate.certificate"))
        }
        _ => Ok(None),
    }
}

/// Returns the unlock key that seals the keys of managers on disk, and the version of the cluster object that it is
/// from. Only managers may call this.
pub async fn unlock_key(channel: Channel) -> Result<(Option<UnlockKey>, u64), Error> {
    let mut manager = CaClient::new(channel);
    let call = tokio::time::timeout(TIMEOUT, manager.get_unlock_key(wire::GetUnlockKeyRequest {}));
    let answer = call.await.map_err(|_| Error::Timeout)?;
    let answer = answer.map_err(|status| Error::Refused(dial::explain(&status)))?.into_inner();
    let bytes = Zeroizing::new(answer.unlock_key);
    let key = (!bytes.is_empty()).then(|| UnlockKey::from_bytes(&bytes)).transpose();
    Ok((key.map_err(|_| Error::Answer("unlock_key"))?, answer.version.unwrap_or_default().index))
}

/// Issues certificates: the other managers over the network, or the CA of this manager.
pub trait Certify: Send + Sync {
    /// Returns the chain (PEM) for a signing request (PEM).
    fn issue(&self, request: &str) -> impl Future<Output = Result<String, Error>> + Send;

    /// Returns the chain (PEM) that an admin may have had issued for the node's present key.
    fn readmission(&self) -> impl Future<Output = Option<String>> + Send {
        async { None }
    }
}

/// The managers of the swarm, tried in turn.
#[derive(Clone, Debug)]
pub struct Managers {
    dialer: Dialer,
    addresses: watch::Receiver<Vec<String>>,
}

impl Managers {
    /// `addresses` (`host:port`) is kept current by the owner of the node's list of managers.
    pub const fn new(dialer: Dialer, addresses: watch::Receiver<Vec<String>>) -> Self {
        Self { dialer, addresses }
    }

    pub fn addresses(&self) -> Vec<String> {
        self.addresses.borrow().clone()
    }

    async fn ask(&self, address: &str, request: &str) -> Result<String, Error> {
        request_certificate(self.dialer.channel(address), &CertificateRequest::renewal(request)).await
    }
}

impl Certify for Managers {
    async fn issue(&self, request: &str) -> Result<String, Error> {
        let mut outcome = Err(Error::NoManager);
        for address in self.addresses() {
            outcome = self.ask(&address, request).await;
            match &outcome {
                Ok(_) => break,
                Err(error) => {
                    let error = with_causes(error);
                    tracing::debug!(%address, error, "a manager issued no certificate");
                }
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(state: State, csr: &str) -> wire::NodeCertificateStatusResponse {
        wire::NodeCertificateStatusResponse {
            status: Some(wire::IssuanceStatus { state: state.into(), err: "no".to_owned() }),
            certificate: Some(wire::Certificate {
                csr: csr.into(),
                certificate: "chain".into(),
                ..Default::default()
            }),
        }
    }

    #[test]
    fn only_an_answer_to_this_request_counts() {
        assert_eq!(issued(answer(State::Issued, "mine"), "mine").unwrap().unwrap(), "chain");
        for waiting in [answer(State::Pending, "mine"), answer(State::Issued, "earlier")] {
            assert!(issued(waiting, "mine").unwrap().is_none());
        }
        assert!(
            matches!(issued(answer(State::Failed, "mine"), "mine"), Err(Error::Failed(why)) if why == "no")
        );
    }

    #[test]
    fn missing_fields_are_named() {
        let without_status =
            wire::NodeCertificateStatusResponse { status: None, ..answer(State::Issued, "x") };
        assert!(matches!(issued(without_status, "x"), Err(Error::Answer("status"))));
        let without = wire::NodeCertificateStatusResponse { certificate: None, ..answer(State::Issued, "x") };
        assert!(matches!(issued(without, "x"), Err(Error::Answer("certificate"))));
    }
}
