//! Has the CA revoke the certificates that `route revoke` has marked (RFC 8555, section 7.6).
//!
//! Invariant: a served certificate is revoked only after an attempt to replace it, if one is possible.

use std::fmt;

use instant_acme::{RevocationReason, RevocationRequest};
use proto::model::{CertificateRenewal, HostCertificate, HostName, RetiredCertificate};
use raft_store::{Kind, Store, Tables, Transaction};

use super::acme::Error;
use super::acme::account::Session;
use super::clocks::Clocks;
use super::retry;
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;
use crate::rules::routes::settings::{MissingSetting, SettingsStamp, may_call_ca};

pub async fn run(context: LeaderContext) {
    let revocations = Revocations { store: context.store.clone(), clocks: Clocks::of(&context) };
    operation::run(context, revocations).await;
}

struct Revocations {
    store: Store,
    clocks: Clocks,
}

#[derive(Clone, PartialEq, Eq)]
struct RevocationId {
    host: HostName,
    der: Vec<u8>,
}

impl fmt::Display for RevocationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.host.as_str())
    }
}

struct Revocation {
    id: RevocationId,
    directory: String,
    settings: SettingsStamp,
}

impl Executor for Revocations {
    const NAME: &'static str = "ACME revocations";
    const MAX_CONCURRENT: usize = 4;
    const WATCHES: &'static [Kind] = &[Kind::HostCertificate, Kind::Cluster];

    type Id = RevocationId;
    type State = Revocation;
    type Output = ();
    type Error = Error;

    fn list(&self, view: &Tables) -> Vec<(RevocationId, Due)> {
        if !may_call_ca(view) {
            return Vec::new();
        }

        let now = self.clocks.now(view);
        let mut list = Vec::new();
        for certificate in view.host_certificates().iter().filter(|it| !awaits_successor(view, it)) {
            for retired in certificate.revocations(now) {
                let id = RevocationId { host: certificate.id.clone(), der: retired.der.clone() };
                list.push((id, retry::due(retired.failure.as_ref(), SettingsStamp::of(view), now)));
            }
        }
        list
    }

    fn load(&self, view: &Tables, id: &RevocationId) -> Option<Revocation> {
        let retired = view.host_certificates().get(&id.host)?.retired.iter().find(|it| it.der == id.der)?;
        Some(Revocation {
            id: id.clone(),
            directory: retired.directory.clone(),
            settings: SettingsStamp::of(view),
        })
    }

    async fn attempt(&self, revocation: &Revocation, _: &Progress<'_>) -> Result<(), Error> {
        let session = Session::open(&self.store.view(), &revocation.directory).await?;
        let request = RevocationRequest {
            certificate: &revocation.id.der.as_slice().into(),
            reason: Some(RevocationReason::KeyCompromise),
        };

        match session.account.revoke(&request).await.map_err(Error::from) {
            // An earlier attempt may have ended before its result was stored.
            Err(error) if error.is_problem("alreadyRevoked") => Ok(()),
            result => result,
        }
    }

    fn complete(&self, Revocation { id, .. }: &Revocation, (): &(), tx: &mut Transaction) {
        edit_retired(tx, &id.host, |all| all.retain(|retired| retired.der != id.der));
    }

    fn fail(&self, Revocation { id, settings, .. }: &Revocation, error: &Error, tx: &mut Transaction) {
        tracing::warn!(host = %id.host, %error, "cannot revoke a certificate");
        let now = self.clocks.now(tx);
        edit_retired(tx, &id.host, |all| {
            if let Some(retired) = all.iter_mut().find(|retired| retired.der == id.der) {
                error.record(retired.failure.get_or_insert_default(), *settings, now);
            }
        });
    }
}

fn awaits_successor(view: &Tables, certificate: &HostCertificate) -> bool {
    certificate.issued.as_ref().is_some_and(|issued| issued.renewal == CertificateRenewal::Revoked)
        && certificate.failure.is_none()
        && view
            .routes()
            .certifying(&certificate.id)
            .is_some_and(|route| MissingSetting::of(view, route).is_none())
}

fn edit_retired(tx: &mut Transaction, host: &HostName, edit: impl FnOnce(&mut Vec<RetiredCertificate>)) {
    let Some(stored) = tx.host_certificates().get(host) else { return };
    let mut certificate = HostCertificate::clone(stored);
    edit(&mut certificate.retired);
    tx.update(certificate);
}
