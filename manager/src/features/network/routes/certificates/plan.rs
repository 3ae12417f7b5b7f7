//! Chooses the next step for the certificate of one host name, without side effects.
//!
//! The routes say what is [`Wanted`]. The stored certificate is in some [`State`] on the way there, and each
//! state has one [`Step`].

use std::time::SystemTime;

use proto::model::{
    CertificateFailure, CertificateSource as Source, DataKind, HostCertificate, HostName, IssuedCertificate,
    Tls,
};
use raft_store::Tables;

use crate::features::network::routes::internal_ca::is_from_former_root;
use crate::features::network::routes::retry::{self, Retry};
use crate::rules::routes::settings::{MissingSetting, SettingsStamp, acme_directory, uses_dns};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    WaitForChange,
    WaitUntil(SystemTime),
    Obtain(Source),
    /// Drops the order and the failure of a source that is no longer wanted.
    Cancel,
    /// Drops the certificate and its key, and keeps the retired ones.
    Discard,
    Remove,
}

/// The certificate that the routes of a host name ask for.
enum Wanted {
    From(Source),
    /// A route needs a certificate, but a setting or the secret is missing.
    SourceUnavailable,
    Nothing,
}

/// A host name's progress towards a certificate from the wanted source.
enum State<'a> {
    /// An order or a failure is left over from another source.
    SourceChanged,
    /// `orders` is in charge, including the retries.
    Ordering,
    Failed(&'a CertificateFailure),
    Issued(&'a IssuedCertificate),
    /// A certificate from another source may still be served.
    Missing,
}

pub(super) fn next_step(tables: &Tables, host: &HostName, now: SystemTime) -> Step {
    match (tables.host_certificates().get(host), wanted(tables, host)) {
        (Some(stored), Wanted::From(_)) if has_changed_challenge(tables, stored) => Step::Cancel,
        (Some(stored), Wanted::From(Source::Internal)) if has_changed_root(tables, stored) => {
            Step::Obtain(Source::Internal)
        }
        (Some(stored), wanted) => advance(stored, wanted, SettingsStamp::of(tables), now),
        (None, Wanted::From(source)) => Step::Obtain(source),
        (None, Wanted::SourceUnavailable | Wanted::Nothing) => Step::WaitForChange,
    }
}

fn has_changed_challenge(tables: &Tables, stored: &HostCertificate) -> bool {
    let wants_dns = uses_dns(tables, &stored.id);
    stored.order.as_ref().is_some_and(|order| order.uses_dns != wants_dns)
        || stored.failure.as_ref().is_some_and(|failure| failure.uses_dns != wants_dns)
}

fn has_changed_root(tables: &Tables, stored: &HostCertificate) -> bool {
    matches!(state(stored, &Source::Internal), State::Issued(issued) if is_from_former_root(tables, issued))
}

fn wanted(tables: &Tables, host: &HostName) -> Wanted {
    let route = tables.routes().certifying(host);
    if route.is_some_and(|route| MissingSetting::of(tables, route).is_some()) {
        return Wanted::SourceUnavailable;
    }

    let source = match route.map(|route| &route.tls) {
        None | Some(Tls::None | Tls::Default | Tls::Passthrough) => return Wanted::Nothing,
        Some(Tls::Internal) => Some(Source::Internal),
        Some(Tls::Acme | Tls::AcmeDns) => acme_directory(tables).map(|url| Source::Acme(url.into())),
        Some(Tls::Secret(name)) => tables
            .data_objects()
            .by_name(DataKind::Secret, name)
            .map(|secret| Source::Secret(secret.id.clone())),
    };
    source.map_or(Wanted::SourceUnavailable, Wanted::From)
}

fn advance(stored: &HostCertificate, wanted: Wanted, settings: SettingsStamp, now: SystemTime) -> Step {
    let source = match wanted {
        Wanted::From(source) => source,
        Wanted::SourceUnavailable | Wanted::Nothing if stored.order.is_some() => return Step::Cancel,
        Wanted::SourceUnavailable => return Step::WaitForChange,
        Wanted::Nothing => return retire(stored, now),
    };

    match state(stored, &source) {
        State::SourceChanged => Step::Cancel,
        State::Ordering => Step::WaitForChange,
        State::Failed(failure) => match retry::when(failure, settings, now) {
            Retry::Now => Step::Obtain(source),
            Retry::At(time) => Step::WaitUntil(time),
            Retry::Unscheduled => Step::WaitForChange,
        },
        State::Issued(issued) => renew(issued, now),
        State::Missing => Step::Obtain(source),
    }
}

fn state<'a>(stored: &'a HostCertificate, source: &Source) -> State<'a> {
    match stored {
        HostCertificate { order: Some(order), .. } if order.source() != *source => State::SourceChanged,
        HostCertificate { failure: Some(failure), .. } if failure.source != *source => State::SourceChanged,
        HostCertificate { order: Some(_), .. } => State::Ordering,
        HostCertificate { failure: Some(failure), .. } => State::Failed(failure),
        HostCertificate { issued: Some(issued), .. } if issued.source == *source => State::Issued(issued),
        _ => State::Missing,
    }
}

fn renew(issued: &IssuedCertificate, now: SystemTime) -> Step {
    match &issued.source {
        // A new version of the secret is another source.
        Source::Secret(_) => Step::WaitForChange,
        // It was signed on a clock that was ahead, and signing again costs nothing.
        Source::Internal if now < issued.not_before => Step::Obtain(Source::Internal),
        source if issued.renew_at() <= now => Step::Obtain(source.clone()),
        _ => Step::WaitUntil(issued.renew_at()),
    }
}

/// A route that is removed and added again must neither cost another order nor escape its backoff. Retired
/// certificates stay for `route revoke`.
fn retire(stored: &HostCertificate, now: SystemTime) -> Step {
    let ordered = stored.issued.as_ref().filter(|issued| matches!(issued.source, Source::Acme(_)));
    let expiry = ordered.map(|issued| issued.not_after);
    let retry_at = stored.failure.as_ref().and_then(|failure| failure.retry_at);
    let retired_expiry = stored.retired.iter().map(|retired| retired.not_after).max();

    match expiry.max(retry_at).max(retired_expiry).filter(|time| now < *time) {
        Some(_) if stored.issued.is_some() && ordered.is_none() => Step::Discard,
        Some(time) => Step::WaitUntil(time),
        None => Step::Remove,
    }
}

#[cfg(test)]
mod tests;
