//! Asks the CA when to renew each certificate (ARI, RFC 9773). That is also how the swarm learns of a revocation.
//!
//! Only a changed answer is stored, and `certificates` acts on it. The times of the next questions are in
//! memory, so a new leader asks about all certificates.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{CertificateRenewal, CertificateSource, HostCertificate, HostName, IssuedCertificate};
use raft_store::{Kind, Store, Tables, Transaction};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use super::acme::{Error, account};
use super::bundle::ari_identifier;
use super::settings::{Clocks, acme_directory, cluster_version, may_call_ca};
use crate::loops::operation::{self, Due, Executor, Progress};
use crate::loops::reconcile::LeaderContext;

const MIN_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(3600);
/// A CA that declares every certificate due must not get an order each minute.
const MIN_PAUSE_AFTER_RENEWAL: Duration = Duration::from_secs(3600);

pub async fn run(context: LeaderContext) {
    let poller =
        Poller { store: context.store.clone(), clocks: Clocks::of(&context), next_polls: Mutex::default() };
    operation::run(context, poller).await;
}

struct Poller {
    store: Store,
    clocks: Clocks,
    next_polls: Mutex<BTreeMap<HostName, NextPoll>>,
}

struct NextPoll {
    at: Instant,
    /// Newer settings end the pause.
    cluster_version: u64,
}

struct Question {
    host: HostName,
    issued: IssuedCertificate,
    directory: String,
    cluster_version: u64,
}

struct Answer {
    renewal: CertificateRenewal,
    retry_after: Duration,
}

impl Poller {
    fn pause(&self, question: &Question, pause: Duration) {
        let at = Instant::now() + pause.clamp(MIN_PAUSE, MAX_PAUSE);
        let next = NextPoll { at, cluster_version: question.cluster_version };
        self.next_polls.lock().insert(question.host.clone(), next);
    }
}

impl Executor for Poller {
    const NAME: &'static str = "ACME renewal information";
    const MAX_CONCURRENT: usize = 2;
    const WATCHES: &'static [Kind] = &[Kind::HostCertificate, Kind::Cluster];

    type Id = HostName;
    type State = Question;
    type Output = Answer;
    type Error = Error;

    fn list(&self, view: &Tables) -> Vec<(HostName, Due)> {
        let now = Instant::now();
        let version = cluster_version(view);
        let mut next_polls = self.next_polls.lock();
        next_polls.retain(|_, next| now < next.at && next.cluster_version == version);

        let due = |host: &HostName| next_polls.get(host).map_or(Due::Now, |next| Due::In(next.at - now));
        let hosts = view.routes().hosts().filter(|host| polled(view, host).is_some());
        hosts.map(|host| (host.clone(), due(host))).collect()
    }

    fn load(&self, view: &Tables, host: &HostName) -> Option<Question> {
        Some(Question {
            host: host.clone(),
            issued: polled(view, host)?.clone(),
            directory: acme_directory(view)?.into(),
            cluster_version: cluster_version(view),
        })
    }

    async fn attempt(&self, question: &Question, _: &Progress<'_>) -> Result<Answer, Error> {
        let id = ari_identifier(&question.issued).map_err(Error::Crypto)?;
        let ca = account::anonymous(&self.store.view(), &question.directory).await?;

        let (info, retry_after) = match ca.renewal_info(&id).await {
            Err(instant_acme::Error::Unsupported(_)) => {
                return Ok(Answer { renewal: CertificateRenewal::Regular, retry_after: MAX_PAUSE });
            }
            answer => answer?,
        };
        if let Some(url) = &info.explanation_url {
            tracing::info!(host = %question.host, ?url, "the CA explains its renewal window");
        }

        let window = info.suggested_window.start.into()..info.suggested_window.end.into();
        let time = pick(&window, &id.serial).ok_or(instant_acme::Error::Str("a valid renewal window"))?;
        Ok(Answer { renewal: CertificateRenewal::Suggested(time), retry_after })
    }

    fn complete(&self, question: &Question, answer: &Answer, tx: &mut Transaction) {
        let issued = IssuedCertificate { renewal: answer.renewal, ..question.issued.clone() };
        let is_due = issued.renew_at() <= self.clocks.now(tx) + MIN_PAUSE;
        self.pause(
            question,
            answer.retry_after.max(if is_due { MIN_PAUSE_AFTER_RENEWAL } else { MIN_PAUSE }),
        );

        let Some(stored) = tx.host_certificates().get(&question.host) else { return };
        let is_still_served = stored.issued.as_ref() == Some(&question.issued);
        if is_still_served && issued != question.issued {
            let certificate = HostCertificate { issued: Some(issued), ..HostCertificate::clone(stored) };
            tx.update(certificate);
        }
    }

    fn fail(&self, question: &Question, error: &Error, _: &mut Transaction) {
        tracing::warn!(host = %question.host, %error, "cannot ask the CA when to renew a certificate");
        match error {
            Error::RateLimited { retry_after, .. } => self.pause(question, *retry_after),
            _ => self.pause(question, PAUSE_AFTER_ERROR),
        }
    }
}

/// The certificate of `host`, if it is from the current CA and its replacement has not begun.
fn polled<'a>(view: &'a Tables, host: &HostName) -> Option<&'a IssuedCertificate> {
    let directory = acme_directory(view).filter(|_| may_call_ca(view))?;
    let HostCertificate { issued: Some(issued), order: None, failure: None, .. } =
        &**view.host_certificates().get(host)?
    else {
        return None;
    };

    let is_from_ca = matches!(&issued.source, CertificateSource::Acme(url) if url == directory);
    (is_from_ca && !issued.renewal.is_manual()).then_some(issued)
}

/// Spreads certificates evenly over `window`, and gives each one the same time whenever it is asked.
fn pick(window: &Range<SystemTime>, serial: &str) -> Option<SystemTime> {
    let length = window.end.duration_since(window.start).ok()?;
    let share = digest(&SHA256, serial.as_bytes()).as_ref()[0];
    Some(SystemTime::UNIX_EPOCH.max(window.start + length / 256 * u32::from(share)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::routes::fixtures::day;

    #[test]
    fn certificates_are_spread_over_the_window() {
        let window = day(60)..day(62);
        let times = Vec::from_iter((0..100).map(|serial| pick(&window, &serial.to_string()).unwrap()));

        assert!(times.iter().all(|time| window.contains(time)));
        assert!((30..70).contains(&times.iter().filter(|time| **time < day(61)).count()));
        assert_eq!(pick(&(day(62)..day(60)), "1"), None);
    }
}
