use proto::model::CertificateRenewal::{Requested, Revoked, Suggested};
use proto::model::CertificateSource::Internal;

use super::Step::{Cancel, Discard, Obtain, Remove, WaitForChange, WaitUntil};
use super::*;
use crate::features::network::routes::fixtures::{HOST, acme, day, failure, issued, order, signed};
use crate::features::network::routes::retirement;

fn secret(version: &str) -> Source {
    Source::Secret(version.into())
}

fn issued_by(source: Source) -> HostCertificate {
    HostCertificate { issued: Some(issued(source)), ..HostCertificate::new(HOST.into()) }
}

fn failed(source: Source, retry_day: Option<u64>) -> HostCertificate {
    HostCertificate { failure: Some(failure(source, retry_day)), ..HostCertificate::new(HOST.into()) }
}

fn ordering(stored: HostCertificate) -> HostCertificate {
    HostCertificate { order: Some(order()), ..stored }
}

fn settings(cluster_version: u64) -> SettingsStamp {
    SettingsStamp { cluster_version, account_hash: u64::MAX }
}

#[test]
fn a_certificate_is_renewed_at_two_thirds_of_its_lifetime() {
    let cases = [
        ("ACME, early", acme(), 69, WaitUntil(day(70))),
        ("ACME, due", acme(), 70, Obtain(acme())),
        ("ACME, not valid yet", acme(), 9, WaitUntil(day(70))),
        ("internal, early", Internal, 69, WaitUntil(day(70))),
        ("internal, due", Internal, 70, Obtain(Internal)),
        ("internal, not valid yet", Internal, 9, Obtain(Internal)),
        ("a secret, expired", secret("v1"), 101, WaitForChange),
    ];
    for (case, source, today, step) in cases {
        assert_eq!(
            advance(&issued_by(source.clone()), Wanted::From(source), settings(0), day(today)),
            step,
            "{case}"
        );
    }
}

#[test]
fn the_ca_or_a_user_moves_the_renewal() {
    let three_quarters = day(77) + std::time::Duration::from_secs(12 * 3600);
    let cases = [
        (Suggested(day(19)), Obtain(acme())),
        (Suggested(day(71)), WaitUntil(day(71))),
        (Suggested(day(200)), WaitUntil(three_quarters)),
        (Requested, Obtain(acme())),
        (Revoked, Obtain(acme())),
    ];
    for (renewal, step) in cases {
        assert_eq!(renew(&IssuedCertificate { renewal, ..issued(acme()) }, day(20)), step, "{renewal:?}");
    }
}

#[test]
fn another_source_replaces_the_certificate_and_cancels_earlier_attempts() {
    let other_ca = Source::Acme("https://other.test".into());
    let cases = [
        ("another kind", issued_by(Internal), acme(), Obtain(acme())),
        ("a secret's next version", issued_by(secret("v1")), secret("v2"), Obtain(secret("v2"))),
        ("an order from another CA", ordering(issued_by(acme())), other_ca, Cancel),
        ("back to the former source", ordering(issued_by(Internal)), Internal, Cancel),
        ("a failure of another source", failed(acme(), Some(21)), Internal, Cancel),
    ];
    for (case, stored, source, step) in cases {
        assert_eq!(advance(&stored, Wanted::From(source), settings(0), day(20)), step, "{case}");
    }
}

#[test]
fn a_new_order_waits_for_the_previous_order_and_its_backoff() {
    let failed_renewal = HostCertificate { issued: Some(issued(acme())), ..failed(acme(), Some(81)) };
    let cases = [
        ("an order runs", ordering(issued_by(acme())), 0, WaitForChange),
        ("an order is retried", ordering(failed(acme(), Some(80))), 0, WaitForChange),
        ("during the backoff", failed_renewal, 0, WaitUntil(day(81))),
        ("after the backoff", failed(acme(), Some(80)), 0, Obtain(acme())),
        ("new settings", failed(acme(), Some(81)), 1, Obtain(acme())),
        ("a clock was ahead", failed(acme(), Some(400)), 0, Obtain(acme())),
        ("a lasting failure", failed(acme(), None), 0, WaitForChange),
        ("a lasting failure, new settings", failed(acme(), None), 1, Obtain(acme())),
    ];
    for (case, stored, cluster_version, step) in cases {
        assert_eq!(
            advance(&stored, Wanted::From(acme()), settings(cluster_version), day(80)),
            step,
            "{case}"
        );
    }
}

#[test]
fn only_an_ordered_certificate_or_a_backoff_outlives_the_routes() {
    let cases = [
        ("ACME", issued_by(acme()), 20, WaitUntil(day(100))),
        ("ACME, expired", issued_by(acme()), 100, Remove),
        ("internal", issued_by(Internal), 20, Remove),
        ("a secret", issued_by(secret("v1")), 20, Remove),
        ("an order", ordering(issued_by(acme())), 80, Cancel),
        ("during a backoff", failed(acme(), Some(21)), 20, WaitUntil(day(21))),
        ("after a backoff", failed(acme(), Some(21)), 21, Remove),
    ];
    for (case, stored, today, step) in cases {
        assert_eq!(advance(&stored, Wanted::Nothing, settings(0), day(today)), step, "{case}");
    }
}

#[test]
fn switching_acme_off_cancels_the_order_and_keeps_the_certificate() {
    let step = |stored| advance(&stored, Wanted::SourceUnavailable, settings(0), day(101));
    assert_eq!(step(ordering(issued_by(acme()))), Cancel);
    assert_eq!(step(issued_by(acme())), WaitForChange);
}

#[test]
fn a_retired_certificate_outlives_the_routes_without_the_key_of_another_source() {
    let mut stored = HostCertificate { issued: Some(signed(acme())), ..HostCertificate::new(HOST.into()) };
    retirement::replace(&mut stored, issued(secret("v1")), day(20));
    assert_eq!(advance(&stored, Wanted::Nothing, settings(0), day(20)), Discard);

    stored.issued = None;
    assert_eq!(advance(&stored, Wanted::Nothing, settings(0), day(20)), WaitUntil(day(100)));
    assert_eq!(advance(&stored, Wanted::Nothing, settings(0), day(100)), Remove);
}
