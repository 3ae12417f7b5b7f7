//! Judges the certificate that a route's clients see.
//!
//! A problem has two independent parts: its cause says what to do, and the validity of the certificate that
//! is served meanwhile says how urgent that is.

use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use identity::web::Bundle;
use proto::model::{
    CertificateFailure, CertificateRenewal, HostName, IssuedCertificate, RetiredCertificate, Route, Tls,
};
use proto::stats::{Condition, ProblemCode, Severity};
use raft_store::Tables;

use crate::features::network::routes::retry::describe;
use crate::rules::condition::{condition, critical, warning};
use crate::rules::routes::certificate_secrets::incomplete_chain;
use crate::rules::routes::settings::MissingSetting;

/// Nobody renews a secret automatically, so its owner needs notice.
const SECRET_EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The stored facts about the certificate of a route's host name.
pub(super) struct Served<'a> {
    host: &'a HostName,
    /// Another route with the same host name may have chosen it.
    pub tls: &'a Tls,
    pub issued: Option<&'a IssuedCertificate>,
    failure: Option<&'a CertificateFailure>,
    retired: &'a [RetiredCertificate],
    missing_setting: Option<MissingSetting>,
}

enum State<'a> {
    Unconfigured(MissingSetting),
    Failing(&'a CertificateFailure),
    Ordering,
    NotYetValid { start: SystemTime },
    Expiring { end: SystemTime },
    NotRevoked(&'a CertificateFailure),
    IncompleteChain { issuer: &'a str },
    Valid,
}

impl<'a> Served<'a> {
    /// Returns `None` for a route with plain HTTP.
    pub fn find(tables: &'a Tables, route: &'a Route) -> Option<Self> {
        if !route.tls.has_own_certificate() {
            return None;
        }

        let stored = tables.host_certificates().get(&route.host);
        let chosen = tables.routes().certifying(&route.host).unwrap_or(route);
        Some(Self {
            host: &route.host,
            tls: &chosen.tls,
            issued: stored.and_then(|stored| stored.issued.as_ref()),
            failure: stored.and_then(|stored| stored.failure.as_ref()),
            retired: stored.map(|stored| stored.retired.as_slice()).unwrap_or_default(),
            missing_setting: MissingSetting::of(tables, chosen),
        })
    }

    pub fn problem(&self, now: SystemTime) -> Option<Condition> {
        Some(match self.state(now) {
            State::Valid => return None,
            State::Ordering => condition(Severity::Changing, "ordering"),
            State::Unconfigured(missing) => {
                self.rate(missing.reason(), &format!("Run `{}`", missing.command()), now)
            }
            State::Failing(failure) => self.rate(&describe(failure), &self.remedy(), now),
            State::NotYetValid { start } => {
                let reason =
                    format!("the certificate is valid only from {} on", format_rfc3339_seconds(start));
                let remedy = "Check the managers' clocks";
                critical(ProblemCode::CertificateInvalid, "not yet valid", &reason, remedy)
            }
            State::Expiring { end } => {
                let reason = format!("the certificate is valid until {}", format_rfc3339_seconds(end));
                self.rate(&reason, &self.remedy(), now)
            }
            State::NotRevoked(failure) => {
                let remedy = format!("Fix the cause, and repeat `swarmctl route revoke '{}'`", self.host);
                warning(ProblemCode::CertificateInvalid, "not revoked", &describe(failure), &remedy)
            }
            State::IncompleteChain { issuer } => chain_problem(issuer, &self.remedy()),
        })
    }

    fn state(&self, now: SystemTime) -> State<'a> {
        if let Some(missing) = self.missing_setting {
            return State::Unconfigured(missing);
        }
        if let Some(failure) = self.failure {
            return State::Failing(failure);
        }

        let is_secret = matches!(self.tls, Tls::Secret(_));
        let notice = if is_secret { SECRET_EXPIRY_NOTICE } else { Duration::ZERO };
        match self.issued {
            None => State::Ordering,
            Some(issued) if now < issued.not_before => State::NotYetValid { start: issued.not_before },
            Some(issued) if issued.not_after <= now + notice => State::Expiring { end: issued.not_after },
            Some(IssuedCertificate { missing_issuer: Some(issuer), .. }) if is_secret => {
                State::IncompleteChain { issuer }
            }
            Some(_) => self.failed_revocation(now).map_or(State::Valid, State::NotRevoked),
        }
    }

    fn failed_revocation(&self, now: SystemTime) -> Option<&'a CertificateFailure> {
        self.retired
            .iter()
            .filter(|retired| now < retired.not_after)
            .find_map(|retired| retired.failure.as_ref())
    }

    /// A problem is critical once clients notice it.
    fn rate(&self, reason: &str, remedy: &str, now: SystemTime) -> Condition {
        match self.issued {
            None => critical(ProblemCode::CertificateInvalid, "no certificate", reason, remedy),
            Some(issued) if issued.not_after <= now => {
                critical(ProblemCode::CertificateInvalid, "expired", reason, remedy)
            }
            Some(issued) if issued.renewal == CertificateRenewal::Revoked => {
                critical(ProblemCode::CertificateInvalid, "revoked", reason, remedy)
            }
            Some(_) => warning(ProblemCode::CertificateExpiring, "not renewed", reason, remedy),
        }
    }

    fn remedy(&self) -> String {
        match self.tls {
            Tls::Acme => format!("The CA must reach port 80 of a node at {}", self.host),
            Tls::AcmeDns => format!(
                "Check lego on the leader and the DNS provider's secret, then run `swarmctl route renew '{}'`",
                self.host
            ),
            Tls::Secret(name) => format!("Replace the certificate: `swarmctl secret update {name} FILE`"),
            _ => "See the leader's log".into(),
        }
    }
}

/// Judges the swarm's default certificate, which is in `secret`.
pub(super) fn default_problem(secret: &str, bundle: &Bundle, now: SystemTime) -> Option<Condition> {
    let end = bundle.not_after;
    let reason = format!("the default certificate is valid until {}", format_rfc3339_seconds(end));
    let remedy = format!("Replace the certificate: `swarmctl secret update {secret} FILE`");

    if end <= now {
        return Some(critical(ProblemCode::CertificateInvalid, "expired", &reason, &remedy));
    }
    if end <= now + SECRET_EXPIRY_NOTICE {
        return Some(warning(ProblemCode::CertificateExpiring, "not renewed", &reason, &remedy));
    }
    bundle.missing_issuer.as_deref().map(|issuer| chain_problem(issuer, &remedy))
}

fn chain_problem(issuer: &str, how_to_replace: &str) -> Condition {
    let remedy = format!("Append that certificate, even if it is a root. {how_to_replace}");
    warning(ProblemCode::CertificateInvalid, "incomplete chain", &incomplete_chain(issuer), &remedy)
}

#[cfg(test)]
mod tests {
    use proto::stats::Severity::{Changing, Critical, Warning};

    use super::*;
    use crate::features::network::routes::fixtures::{HOST, acme, day, failure, issued, signed};

    #[test]
    fn the_default_certificate_is_judged_by_its_expiry_and_its_chain() {
        let alone = Bundle::from_pem(signed(acme()).pem.expose()).unwrap();
        let state = |now| default_problem("star", &alone, now).unwrap().state;

        assert_eq!(state(day(10)), "incomplete chain");
        assert_eq!(state(alone.not_after - SECRET_EXPIRY_NOTICE), "not renewed");
        assert_eq!(state(alone.not_after), "expired");
    }

    #[test]
    fn the_cause_gives_the_reason_and_the_validity_gives_the_severity() {
        let valid = Served {
            host: &HOST.into(),
            tls: &Tls::Acme,
            issued: Some(&issued(acme())),
            failure: None,
            retired: &[],
            missing_setting: None,
        };
        let failing = Served { failure: Some(&failure(acme(), Some(81))), ..valid };
        let secret = Served { tls: &Tls::Secret("pem".into()), ..valid };
        assert_eq!(valid.problem(day(99)), None);
        assert_eq!(secret.problem(day(85)), None);

        let revoked = IssuedCertificate { renewal: CertificateRenewal::Revoked, ..issued(acme()) };
        let alone = IssuedCertificate { missing_issuer: Some("R3".into()), ..issued(acme()) };
        let cases = [
            (&Served { issued: None, ..valid }, 20, Changing, "ordering", ""),
            (
                &Served { missing_setting: Some(MissingSetting::Email), ..valid },
                20,
                Warning,
                "not renewed",
                "switched off",
            ),
            (&Served { issued: None, ..failing }, 80, Critical, "no certificate", "refused"),
            (&failing, 80, Warning, "not renewed", "refused; next attempt at 1970-03-23"),
            (&failing, 100, Critical, "expired", "refused"),
            (&Served { issued: Some(&revoked), ..failing }, 80, Critical, "revoked", "refused"),
            (&Served { issued: Some(&alone), ..secret }, 20, Warning, "incomplete chain", "R3"),
            (&valid, 9, Critical, "not yet valid", "only from 1970-01-11"),
            (&valid, 100, Critical, "expired", "until 1970-04-11"),
            (&secret, 86, Warning, "not renewed", "until 1970-04-11"),
        ];
        for (served, today, severity, state, reason) in cases {
            let problem = served.problem(day(today)).unwrap();
            assert_eq!((problem.severity(), problem.state.as_str()), (severity, state));
            assert!(problem.reason.contains(reason), "{problem:?}");
        }
    }
}
