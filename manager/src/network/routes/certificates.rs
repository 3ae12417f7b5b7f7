//! Decides when a host name needs a certificate. It copies and signs certificates itself, and leaves ACME orders to `orders`.
//!
//! Invariant: a certificate is served until its successor is issued.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use identity::{PrivateKey, web};
use proto::Clock;
use proto::model::{
    CertificateFailure, CertificateOrder, CertificateSource as Source, DataKind, HostCertificate, HostName,
    Issuer, Sensitive, Tls,
};
use raft_store::{Change, Object, Tables, Transaction};

use super::retry::MAX_RETRY_AFTER;
use super::{acme_directory, read_certificate};
use crate::loops::reconcile::{Plan, Reconciler, WorkItems, versions};

/// The swarm itself may have been created on a clock that was set to local time.
const MAX_ZONE_ERROR: Duration = Duration::from_secs(24 * 3600);

pub struct Certificates {
    /// Clients judge a certificate by their own clocks, whatever the swarm's time is.
    pub wall_clock: Clock,
}

impl Certificates {
    /// A clock from before the swarm was created is wrong, as on a machine without a battery that has just started.
    fn wall_time(&self, tables: &Tables, swarm_time: SystemTime) -> SystemTime {
        let time = self.wall_clock.now();
        let is_wrong =
            tables.cluster().is_some_and(|cluster| time + MAX_ZONE_ERROR < cluster.meta.created_at);
        if is_wrong { swarm_time } else { time }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait(Option<SystemTime>),
    Obtain(Source),
    /// Drops the order and the failure of a source that is no longer wanted.
    Cancel,
    Remove,
}

impl Reconciler for Certificates {
    const NAME: &'static str = "route certificates";

    type Item = HostName;
    /// The host name whose next step is due.
    type Action = HostName;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<HostName> {
        match change.object() {
            Object::Service(_) => {
                let (before, after) = versions(change, Object::as_service);
                let routes = before.into_iter().chain(after).flat_map(|service| &service.spec.routes);
                routes.map(|route| route.host.clone()).collect()
            }
            Object::HostCertificate(certificate) => vec![certificate.id.clone()],
            Object::DataObject(version) => {
                let users = view.routes().filter(|(_, route)| route.secret() == Some(version.name()));
                users.map(|(_, route)| route.host.clone()).collect()
            }
            Object::Cluster(_) => view.routed_hosts().cloned().collect(),
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<HostName>, now: SystemTime) -> Plan<HostName, HostName> {
        let hosts: BTreeSet<&HostName> = match items {
            WorkItems::All => view.routed_hosts().chain(view.host_certificates().map(|it| &it.id)).collect(),
            WorkItems::Only(hosts) => hosts.iter().collect(),
        };
        let wall_time = self.wall_time(view, now);
        let to_swarm_time = |time: SystemTime| now + time.duration_since(wall_time).unwrap_or_default();

        let mut plan = Plan::default();
        for host in hosts {
            match step_of(view, host, wall_time) {
                Step::Wait(until) => {
                    plan.wake_ups.extend(until.map(|time| (to_swarm_time(time), host.clone())));
                }
                _ => plan.actions.push(host.clone()),
            }
        }
        plan
    }

    fn apply(&self, host: &HostName, now: SystemTime, tx: &mut Transaction) {
        let now = self.wall_time(tx, now);
        let stored = tx.host_certificate(host).cloned();
        let mut certificate =
            stored.as_deref().cloned().unwrap_or_else(|| HostCertificate::new(host.clone()));
        match step_of(tx, host, now) {
            Step::Wait(_) => return,
            Step::Remove => return tx.remove(host),
            Step::Cancel => (certificate.order, certificate.failure) = (None, None),
            Step::Obtain(source) => {
                if let Err(error) = obtain(tx, &mut certificate, &source, now) {
                    certificate.order = None;
                    certificate.failure = Some(CertificateFailure {
                        source,
                        reason: error.to_string(),
                        cluster_version: cluster_version(tx),
                        ..CertificateFailure::default()
                    });
                }
            }
        }
        if stored.is_some() { tx.update(certificate) } else { tx.create(certificate) }
    }
}

fn wanted_source(tables: &Tables, host: &HostName) -> Option<Source> {
    match &tables.certifying_route(host)?.tls {
        Tls::Acme => Some(Source::Acme(acme_directory(tables)?.into())),
        Tls::Internal => Some(Source::Internal),
        Tls::Secret(name) => Some(Source::Secret(tables.data_by_name(DataKind::Secret, name)?.id.clone())),
        Tls::None => None,
    }
}

fn cluster_version(tables: &Tables) -> u64 {
    tables.cluster().map_or(0, |cluster| cluster.meta.version)
}

fn step_of(tables: &Tables, host: &HostName, now: SystemTime) -> Step {
    match (tables.host_certificate(host), wanted_source(tables, host)) {
        (None, source) => source.map_or(Step::Wait(None), Step::Obtain),
        (Some(certificate), Some(source)) => next_step(certificate, source, cluster_version(tables), now),
        (Some(certificate), None) if certificate.order.is_some() => Step::Cancel,
        (Some(_), None) if tables.certifying_route(host).is_some() => Step::Wait(None),
        (Some(certificate), None) => retire(certificate, now),
    }
}

fn next_step(certificate: &HostCertificate, source: Source, cluster_version: u64, now: SystemTime) -> Step {
    let HostCertificate { issued, order, failure, .. } = certificate;
    let mut attempted =
        order.iter().map(CertificateOrder::source).chain(failure.iter().map(|it| it.source.clone()));
    if attempted.any(|other| other != source) {
        return Step::Cancel;
    }
    let due = match (failure, issued.as_ref().filter(|issued| issued.source == source)) {
        _ if certificate.active_order().is_some() => None,
        // Only a clock that was ahead can have set such a time.
        (Some(failure), _) if failure.retry_at > Some(now + 2 * MAX_RETRY_AFTER) => Some(now),
        (Some(failure), _) if failure.cluster_version == cluster_version => failure.retry_at,
        (None, Some(_)) if matches!(source, Source::Secret(_)) => None,
        (None, Some(issued)) if source == Source::Internal && now < issued.not_before => Some(now),
        (None, Some(issued)) => Some(issued.renew_at()),
        _ => Some(now),
    };
    if due.is_some_and(|due| due <= now) { Step::Obtain(source) } else { Step::Wait(due) }
}

/// A route that is removed and added again must not cost another order.
fn retire(certificate: &HostCertificate, now: SystemTime) -> Step {
    let ordered = certificate.issued.as_ref().filter(|issued| matches!(issued.source, Source::Acme(_)));
    let retry_at = certificate.failure.as_ref().and_then(|failure| failure.retry_at);
    let until = ordered.map(|issued| issued.not_after).max(retry_at);
    if until > Some(now) { Step::Wait(until) } else { Step::Remove }
}

fn obtain(
    tx: &mut Transaction,
    certificate: &mut HostCertificate,
    source: &Source,
    now: SystemTime,
) -> Result<(), web::Error> {
    let host = &certificate.id;
    let issued = match source {
        Source::Acme(directory) => return activate_order(certificate, directory),
        Source::Secret(id) => {
            let secret = tx.data_object(id).ok_or("the secret was removed")?;
            read_certificate(host, source.clone(), secret.spec.data.expose())?
        }
        Source::Internal => {
            let ca = internal_ca(tx, now)?;
            let pem =
                web::sign(&ca.identity, &PrivateKey::from_pem(ca.key_pem.expose())?, host.as_str(), now)?;
            read_certificate(host, Source::Internal, pem.as_bytes())?
        }
    };
    (certificate.issued, certificate.failure) = (Some(issued), None);
    Ok(())
}

fn activate_order(certificate: &mut HostCertificate, directory: &str) -> Result<(), web::Error> {
    let key_pem = Sensitive::new(PrivateKey::generate()?.expose_pem().into());
    certificate.order.get_or_insert(CertificateOrder {
        directory: directory.into(),
        key_pem,
        ..CertificateOrder::default()
    });
    if let Some(failure) = &mut certificate.failure {
        failure.retry_at = None;
    }
    Ok(())
}

/// The first internal name creates the CA. A root that is not valid yet is signed again, with the same name and key.
fn internal_ca(tx: &mut Transaction, now: SystemTime) -> Result<Issuer, web::Error> {
    let name = format!("Routes of swarm {}", tx.cluster().map_or("", |cluster| cluster.id.as_str()));

    if let Some(stored) = tx.issuer(Issuer::INTERNAL) {
        let mut ca = Issuer::clone(stored);
        if now < web::valid_from(&ca.identity)? {
            ca.identity = web::new_root(&PrivateKey::from_pem(ca.key_pem.expose())?, &name, now)?;
            tx.update(ca.clone());
        }
        return Ok(ca);
    }

    let key = PrivateKey::generate()?;
    let ca = Issuer {
        id: Issuer::INTERNAL.into(),
        meta: Default::default(),
        identity: web::new_root(&key, &name, now)?,
        key_pem: Sensitive::new(key.expose_pem().into()),
    };
    tx.create(ca.clone());
    Ok(ca)
}

#[cfg(test)]
mod tests {
    use proto::model::IssuedCertificate;

    use super::*;

    const CA: &str = "https://ca.test";

    fn acme() -> Source {
        Source::Acme(CA.into())
    }

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number * 24 * 3600)
    }

    fn issued_by(source: Source) -> HostCertificate {
        let issued =
            IssuedCertificate { source, pem: Sensitive::default(), not_before: day(0), not_after: day(90) };
        HostCertificate { issued: Some(issued), ..HostCertificate::new("shop.test".into()) }
    }

    #[test]
    fn a_certificate_is_ordered_once_at_two_thirds_of_its_lifetime() {
        let mut certificate = issued_by(acme());
        assert_eq!(next_step(&certificate, acme(), 0, day(59)), Step::Wait(Some(day(60))));
        assert_eq!(next_step(&certificate, acme(), 0, day(60)), Step::Obtain(acme()));
        activate_order(&mut certificate, CA).unwrap();
        assert_eq!(next_step(&certificate, acme(), 0, day(61)), Step::Wait(None));
        assert_eq!(next_step(&certificate, Source::Internal, 0, day(61)), Step::Cancel);
    }

    #[test]
    fn only_new_settings_cut_the_backoff_short() {
        let failure = CertificateFailure { source: acme(), retry_at: Some(day(62)), ..Default::default() };
        let certificate = HostCertificate { failure: Some(failure), ..issued_by(acme()) };
        assert_eq!(next_step(&certificate, acme(), 0, day(61)), Step::Wait(Some(day(62))));
        assert_eq!(next_step(&certificate, acme(), 1, day(61)), Step::Obtain(acme()));
    }

    #[test]
    fn only_an_ordered_certificate_outlives_its_routes() {
        assert_eq!(retire(&issued_by(acme()), day(1)), Step::Wait(Some(day(90))));
        assert_eq!(retire(&issued_by(acme()), day(90)), Step::Remove);
        assert_eq!(retire(&issued_by(Source::Internal), day(1)), Step::Remove);
    }

    #[test]
    fn a_backoff_from_a_clock_that_was_ahead_is_dropped() {
        let failure = CertificateFailure { source: acme(), retry_at: Some(day(400)), ..Default::default() };
        let certificate = HostCertificate { failure: Some(failure), ..issued_by(acme()) };
        assert!(matches!(next_step(&certificate, acme(), 0, day(61)), Step::Obtain(_)));
    }

    #[test]
    fn a_root_from_the_future_is_signed_again_with_its_key() {
        let mut tx = Transaction::trial_on(Default::default(), day(400));
        let early = internal_ca(&mut tx, day(400)).unwrap();
        let corrected = internal_ca(&mut tx, day(35)).unwrap();

        assert!(web::valid_from(&corrected.identity).unwrap() < day(35));
        assert_eq!(corrected.key_pem.expose(), early.key_pem.expose());
    }
}
