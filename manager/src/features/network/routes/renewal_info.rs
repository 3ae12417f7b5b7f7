//! Asks the CA when to renew each certificate (ARI, RFC 9773). That is also how the swarm learns of a revocation.
//!
//! Only a changed answer is stored, and `certificates` acts on it. The times of the next questions are in
//! memory, so a new leader asks about all certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{CertificateRenewal, CertificateSource, HostCertificate, HostName, IssuedCertificate};
use raft_store::{Kind, Store, Tables, Transaction};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use super::acme::{Error, account};
use super::clocks::Clocks;
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;
use crate::rules::routes::bundle::ari_identifier;
use crate::rules::routes::settings::{acme_directory, cluster_version, may_call_ca};

const MIN_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(3600);
/// A CA that declares every certificate due must not get an order each minute.
const MIN_PAUSE_AFTER_RENEWAL: Duration = Duration::from_secs(3600);

pub async fn run(context: LeaderContext) {
    let poller =
        Poller { store: context.store.clone(), clocks: Clocks::of(&context), schedule: Mutex::default() };
    operation::run(context, poller).await;
}

struct Poller {
    store: Store,
    clocks: Clocks,
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    pauses: BTreeMap<HostName, Pause>,
    /// The hosts that were due at the last scan, and still have no answer.
    backlog: BTreeSet<HostName>,
}

struct Pause {
    until: Instant,
    cause: Cause,
}

enum Cause {
    /// The pause holds as long as the swarm stays with the CA that has asked for it.
    RetryAfter { directory: String },
    /// Newer settings may be the fix, so they end the pause.
    Failure { cluster_version: u64 },
}

impl Schedule {
    /// Lists all hosts, and refills the backlog.
    fn scan(&mut self, view: &Tables) -> Vec<(HostName, Due)> {
        let now = Instant::now();
        let version = cluster_version(view);
        let holds = |cause: &Cause| match cause {
            Cause::RetryAfter { directory } => acme_directory(view) == Some(directory.as_str()),
            Cause::Failure { cluster_version } => *cluster_version == version,
        };
        self.pauses.retain(|_, pause| now < pause.until && holds(&pause.cause));

        let due =
            |host: &HostName| self.pauses.get(host).map_or(Due::Now, |pause| Due::In(pause.until - now));
        let hosts = view.routes().hosts().filter(|host| polled(view, host).is_some());
        let list = Vec::from_iter(hosts.map(|host| (host.clone(), due(host))));

        self.backlog =
            list.iter().filter(|(_, due)| *due == Due::Now).map(|(host, _)| host.clone()).collect();
        list
    }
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
    fn pause(&self, host: &HostName, length: Duration, cause: Cause) {
        let until = Instant::now() + length.clamp(MIN_PAUSE, MAX_PAUSE);

        let mut schedule = self.schedule.lock();
        schedule.backlog.remove(host);
        schedule.pauses.insert(host.clone(), Pause { until, cause });
    }

    fn retry_after(&self, question: &Question, length: Duration) {
        self.pause(&question.host, length, Cause::RetryAfter { directory: question.directory.clone() });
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

    /// This runs after each answer, so it scans the hosts only when the backlog cannot fill the slots.
    fn list(&self, view: &Tables) -> Vec<(HostName, Due)> {
        let mut schedule = self.schedule.lock();
        let waiting = schedule.backlog.iter().filter(|host| polled(view, host).is_some());
        let next = Vec::from_iter(waiting.take(Self::MAX_CONCURRENT).map(|host| (host.clone(), Due::Now)));

        if next.len() == Self::MAX_CONCURRENT { next } else { schedule.scan(view) }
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
        self.retry_after(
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
            Error::RateLimited { retry_after, .. } => self.retry_after(question, *retry_after),
            _ => {
                let cause = Cause::Failure { cluster_version: question.cluster_version };
                self.pause(&question.host, PAUSE_AFTER_ERROR, cause);
            }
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
mod tests;
