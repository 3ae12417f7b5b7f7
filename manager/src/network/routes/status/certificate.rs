//! Judges the certificate that a route's clients see.
//!
//! A problem has two independent parts: its cause says what to do, and the validity of the certificate that
//! is served meanwhile says how urgent that is.

use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use proto::model::{CertificateFailure, HostName, IssuedCertificate, Route, Tls};
use proto::stats::{Condition, ProblemCode, Severity};
use raft_store::Tables;

use crate::monitoring::condition::{condition, critical, warning};
use crate::network::routes::settings::acme_directory;

/// Nobody renews a secret automatically, so its owner needs notice.
const SECRET_EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The stored facts about the certificate of a route's host name.
pub(super) struct Served<'a> {
    host: &'a HostName,
    /// Another route with the same host name may have chosen it.
    pub tls: &'a Tls,
    pub issued: Option<&'a IssuedCertificate>,
    failure: Option<&'a CertificateFailure>,
    acme_directory: Option<&'a str>,
}

enum State<'a> {
    AcmeOff,
    Failing(&'a CertificateFailure),
    Ordering,
    NotYetValid { start: SystemTime },
    Expiring { end: SystemTime },
    Valid,
}

impl<'a> Served<'a> {
    /// Returns `None` for a route with plain HTTP.
    pub fn find(tables: &'a Tables, route: &'a Route) -> Option<Self> {
        if !route.tls.has_own_certificate() {
            return None;
        }

        let stored = tables.host_certificates().get(&route.host);
        Some(Self {
            host: &route.host,
            tls: &tables.routes().certifying(&route.host).unwrap_or(route).tls,
            issued: stored.and_then(|stored| stored.issued.as_ref()),
            failure: stored.and_then(|stored| stored.failure.as_ref()),
            acme_directory: acme_directory(tables),
        })
    }

    pub fn problem(&self, now: SystemTime) -> Option<Condition> {
        Some(match self.state(now) {
            State::Valid => return None,
            State::Ordering => condition(Severity::Changing, "ordering"),
            State::AcmeOff => {
                self.rate("ACME is switched off", "Run `swarmctl swarm update --acme-email ADDRESS`", now)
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
        })
    }

    fn state(&self, now: SystemTime) -> State<'a> {
        if *self.tls == Tls::Acme && self.acme_directory.is_none() {
            return State::AcmeOff;
        }
        if let Some(failure) = self.failure {
            return State::Failing(failure);
        }

        let notice = if matches!(self.tls, Tls::Secret(_)) { SECRET_EXPIRY_NOTICE } else { Duration::ZERO };
        match self.issued {
            None => State::Ordering,
            Some(issued) if now < issued.not_before => State::NotYetValid { start: issued.not_before },
            Some(issued) if issued.not_after <= now + notice => State::Expiring { end: issued.not_after },
            Some(_) => State::Valid,
        }
    }

    /// A problem is critical once clients notice it.
    fn rate(&self, reason: &str, remedy: &str, now: SystemTime) -> Condition {
        match self.issued {
            None => critical(ProblemCode::CertificateInvalid, "no certificate", reason, remedy),
            Some(issued) if issued.not_after <= now => {
                critical(ProblemCode::CertificateInvalid, "expired", reason, remedy)
            }
            Some(_) => warning(ProblemCode::CertificateExpiring, "not renewed", reason, remedy),
        }
    }

    fn remedy(&self) -> String {
        match self.tls {
            Tls::Acme => format!("The CA must reach port 80 of a node at {}", self.host),
            Tls::Secret(name) => format!("Replace the certificate: `swarmctl secret update {name} FILE`"),
            _ => "See the leader's log".into(),
        }
    }
}

fn describe(CertificateFailure { reason, retry_at, .. }: &CertificateFailure) -> String {
    match retry_at {
        Some(time) => format!("{reason}; next attempt at {}", format_rfc3339_seconds(*time)),
        None => reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proto::stats::Severity::{Changing, Critical, Warning};

    use super::*;
    use crate::network::routes::fixtures::{CA, HOST, acme, day, failure, issued};

    #[test]
    fn the_cause_gives_the_reason_and_the_validity_gives_the_severity() {
        let valid = Served {
            host: &HOST.into(),
            tls: &Tls::Acme,
            issued: Some(&issued(acme())),
            failure: None,
            acme_directory: Some(CA),
        };
        let failing = Served { failure: Some(&failure(acme(), Some(81))), ..valid };
        let secret = Served { tls: &Tls::Secret("pem".into()), ..valid };
        assert_eq!(valid.problem(day(99)), None);
        assert_eq!(secret.problem(day(85)), None);

        let cases = [
            (&Served { issued: None, ..valid }, 20, Changing, "ordering", ""),
            (&Served { acme_directory: None, ..valid }, 20, Warning, "not renewed", "switched off"),
            (&Served { issued: None, ..failing }, 80, Critical, "no certificate", "refused"),
            (&failing, 80, Warning, "not renewed", "refused; next attempt at 1970-03-23"),
            (&failing, 100, Critical, "expired", "refused"),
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
