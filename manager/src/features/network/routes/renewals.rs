//! Records a user's request to renew or revoke the certificate of a host name, and reports its progress.

use std::time::SystemTime;

use humantime::format_rfc3339_seconds;
use proto::model::{CertificateRenewal, CertificateSource, HostCertificate, HostName, Route, Tls};
use proto::route::RenewalProgress;
use proto::route::renewal_progress::State;
use raft_store::{Tables, Transaction};

use super::internal_ca::is_from_former_root;
use super::retirement;
use super::retry::describe;
use crate::rules::routes::settings::{MissingSetting, may_call_ca};

/// Says why a request does not apply to a host name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("no route has its own certificate for this name: see \"swarmctl route ls\"")]
    NoRoute,
    #[error("the swarm has no valid certificate from ACME for this name")]
    NothingToRevoke,
    #[error(
        "its certificate comes from a secret: ask the issuer, and run \"swarmctl secret update {0} FILE\""
    )]
    FromSecret(String),
    #[error(
        "the internal CA has no revocation list: replace its root, starting with \"swarmctl route ca --prepare\""
    )]
    Internal,
    #[error("{reason}: run \"{command}\"")]
    MissingSetting { reason: &'static str, command: &'static str },
    #[error("this swarm is the rehearsal of a recovery, and never calls a CA")]
    Rehearsal,
}

/// Asks for a certificate with a new key, and ends any backoff.
pub(crate) fn renew(tx: &mut Transaction, host: &HostName) -> Result<(), Refusal> {
    check_renewable(tx, tx.routes().certifying(host).ok_or(Refusal::NoRoute)?)?;

    let Some(stored) = tx.host_certificates().get(host) else { return Ok(()) };
    let mut certificate = restarted(stored);
    if let Some(issued) = certificate.issued.as_mut().filter(|issued| !issued.renewal.is_manual()) {
        issued.renewal = CertificateRenewal::Requested;
    }
    tx.update(certificate);
    Ok(())
}

/// Asks to revoke all valid certificates from ACME, and to replace the served one if it is among them.
pub(crate) fn revoke(tx: &mut Transaction, host: &HostName, now: SystemTime) -> Result<(), Refusal> {
    if !may_call_ca(tx) {
        return Err(Refusal::Rehearsal);
    }
    let stored = tx.host_certificates().get(host).ok_or(Refusal::NothingToRevoke)?;
    let mut certificate = restarted(stored);

    retirement::revoke_all(&mut certificate);
    if certificate.revocations(now).next().is_none() && stored.order.is_none() {
        return Err(irrevocable(tx, host).unwrap_or(Refusal::NothingToRevoke));
    }
    if tx.routes().certifying(host).is_none() {
        certificate.issued = None;
    }
    tx.update(certificate);
    Ok(())
}

/// Removes the hosts for which `revoke` has only replaced an order, and returns a warning for each.
pub(crate) fn leave_out_unissued(tables: &Tables, hosts: &mut Vec<HostName>, now: SystemTime) -> Vec<String> {
    let unissued = hosts.extract_if(.., |host| {
        tables.host_certificates().get(&*host).is_none_or(|stored| stored.revocations(now).next().is_none())
    });
    unissued
        .map(|host| format!("{host} has nothing to revoke; its pending order starts again with a new key"))
        .collect()
}

/// Drops the backoff and any pending order, whose key may have leaked too. `certificates` then stores a new order.
fn restarted(stored: &HostCertificate) -> HostCertificate {
    HostCertificate { order: None, failure: None, ..stored.clone() }
}

/// Says why `revoke` leaves the served certificate valid.
pub(crate) fn irrevocable(tables: &Tables, host: &HostName) -> Option<Refusal> {
    match &tables.host_certificates().get(host)?.issued.as_ref()?.source {
        CertificateSource::Acme(_) => None,
        CertificateSource::Internal => Some(Refusal::Internal),
        CertificateSource::Secret(id) => {
            Some(Refusal::FromSecret(tables.data_objects().get(id).map_or("NAME", |it| it.name()).into()))
        }
    }
}

fn check_renewable(tables: &Tables, route: &Route) -> Result<(), Refusal> {
    if let Some(missing) = MissingSetting::of(tables, route) {
        return Err(Refusal::MissingSetting { reason: missing.reason(), command: missing.command() });
    }
    match &route.tls {
        Tls::Secret(name) => Err(Refusal::FromSecret(name.clone())),
        Tls::Acme | Tls::AcmeDns if !may_call_ca(tables) => Err(Refusal::Rehearsal),
        _ => Ok(()),
    }
}

/// The progress of one half of a request.
enum Step {
    Running(&'static str),
    Failed(String),
    Done,
}

pub(crate) fn progress(tables: &Tables, host: &HostName, now: SystemTime) -> RenewalProgress {
    let absent = HostCertificate::new(host.clone());
    let stored = tables.host_certificates().get(host).map_or(&absent, |stored| stored.as_ref());
    let is_revoked = stored.issued.as_ref().is_some_and(|it| it.renewal == CertificateRenewal::Revoked);

    let (state, message) = match (renewal_step(tables, stored), revocation_step(stored, now)) {
        (Step::Running(step), _) | (_, Step::Running(step)) => (State::Running, step.into()),
        (_, Step::Failed(reason)) => (State::Failed, format!("a certificate is not revoked yet: {reason}")),
        (Step::Failed(reason), Step::Done) if is_revoked => {
            (State::Failed, format!("the certificate is revoked, but has no successor yet: {reason}"))
        }
        (Step::Failed(reason), Step::Done) => (State::Failed, reason),
        (Step::Done, Step::Done) => (State::Done, outcome(stored)),
    };
    RenewalProgress { host: host.to_string(), state: state.into(), message }
}

fn renewal_step(tables: &Tables, stored: &HostCertificate) -> Step {
    let Some(route) = tables.routes().certifying(&stored.id) else { return Step::Done };
    let is_due =
        stored.issued.as_ref().is_none_or(|it| it.renewal.is_manual() || is_from_former_root(tables, it));
    if !is_due {
        return Step::Done;
    }

    if let Some(failure) = &stored.failure {
        return Step::Failed(describe(failure));
    }
    match check_renewable(tables, route) {
        Err(refusal) => Step::Failed(refusal.to_string()),
        Ok(()) if route.tls == Tls::AcmeDns => {
            Step::Running("ordering with a DNS challenge, which can take minutes")
        }
        Ok(()) if route.tls == Tls::Acme => Step::Running("ordering"),
        Ok(()) => Step::Running("signing"),
    }
}

fn revocation_step(stored: &HostCertificate, now: SystemTime) -> Step {
    if stored.revocations(now).any(|retired| retired.failure.is_none()) {
        return Step::Running("revoking");
    }
    let failure = stored.revocations(now).find_map(|retired| retired.failure.as_ref());
    failure.map_or(Step::Done, |failure| Step::Failed(describe(failure)))
}

fn outcome(stored: &HostCertificate) -> String {
    match &stored.issued {
        Some(issued) => {
            format!("the current certificate is valid until {}", format_rfc3339_seconds(issued.not_after))
        }
        None => "no route needs a new certificate".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::network::routes::fixtures::{HOST, acme, day, order, signed, store_with};
    use crate::fixtures::put;

    #[tokio::test]
    async fn a_request_drops_the_key_of_a_pending_order() {
        let store = store_with(&[HOST]).await;
        let host: HostName = HOST.into();

        for issued in [Some(signed(acme())), None] {
            let is_issued = issued.is_some();
            put(
                &store,
                [HostCertificate { issued, order: Some(order()), ..HostCertificate::new(host.clone()) }],
            )
            .await;
            let mut renewed = Transaction::trial_on(store.view(), day(20));
            let mut revoked = renewed.trial();

            renew(&mut renewed, &host).unwrap();
            revoke(&mut revoked, &host, day(20)).unwrap();

            let mut reported = vec![host.clone()];
            let warnings = leave_out_unissued(&revoked, &mut reported, day(20));
            assert_eq!(reported.contains(&host), is_issued);
            assert_eq!(warnings.is_empty(), is_issued);

            for tx in [renewed, revoked] {
                assert_eq!(tx.host_certificates().get(&host).unwrap().order, None);
                assert_eq!(progress(&tx, &host, day(20)).message, "ordering");
            }
        }
    }
}
