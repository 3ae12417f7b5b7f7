//! Renews the certificate of a node before it expires.
//!
//! This module decides when to request a new certificate, and a `Certify` issues it. The new certificate is checked,
//! written to disk and then used. Open sessions are not affected: see `credentials`.
//!
//! The time of each renewal is random, between 50 % and 80 % of the lifetime, so that nodes that joined together do not
//! renew together. After a failure the node tries again with growing pauses. It renews at once when the managers want
//! the certificate replaced, or another role than the one in it. Repeated failures are reported to users, since the
//! managers refuse the node once the certificate has expired. From then on, it also asks for its `readmission`.
//!
//! The node trusts a new root, instead of the old one, once its own certificate is valid under it. Before that, other
//! nodes would refuse it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::Role;
use proto::{Clock, with_causes};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::certificate::{self, NodeCertificate, NodeIdentity, Validity};
use crate::certificate_dir::{self, CertificateDir};
use crate::credentials::Credentials;
use crate::issuance::{self, Certify};
use crate::root::{self, RootCertificate};
use crate::{PrivateKey, private_key, tls};

/// The part of its lifetime in which a certificate is renewed. The last fifth is left for retries.
const EARLIEST_FRACTION: f64 = 0.5;
const LATEST_FRACTION: f64 = 0.8;
const FIRST_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(300);
/// The longest pause of a node that waits for its readmission.
const READMISSION_POLL: Duration = Duration::from_secs(10);
/// The shortest time between two renewals. With a wrong clock, a new certificate may already seem due.
const MIN_USE: Duration = Duration::from_secs(60);
/// The number of successive failures after which users are warned. A change of the leader causes one.
const FAILURES_BEFORE_WARNING: u32 = 2;
/// The longest sleep. Then the wall clock is read again, since it may be set, and machines may be suspended.
const MAX_SLEEP: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Issuance(#[from] issuance::Error),
    #[error("the certificate that was issued is unusable")]
    Certificate(#[from] certificate::Error),
    #[error("the certificate that was issued is not of this swarm")]
    Untrusted(#[from] root::Error),
    #[error("the certificate that was issued is for another node or cluster")]
    OtherNode,
    #[error("the certificate that was issued is for a {found}; this node must become a {wanted}")]
    OtherRole { wanted: Role, found: Role },
    #[error(transparent)]
    Key(#[from] private_key::Error),
    #[error(transparent)]
    Tls(#[from] tls::Error),
    #[error(transparent)]
    Disk(#[from] certificate_dir::Error),
    #[error("writing the certificate was interrupted")]
    Interrupted,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Instructions {
    role: Option<Role>,
    /// The certificate that the node must replace.
    outdated: Option<Arc<[u8]>>,
    root: Option<RootCertificate>,
}

/// Gives instructions to a running [`Renewal`].
#[derive(Clone, Debug)]
pub struct Trigger(Arc<watch::Sender<Instructions>>);

impl Trigger {
    /// Renews until the certificate has this role, which the managers want. Does nothing if it has the role already.
    pub fn expect(&self, role: Role) {
        self.0.send_if_modified(|instructions| instructions.role.replace(role) != Some(role));
    }

    /// Replaces this certificate, the last one that the managers have issued. Each certificate is replaced only once.
    pub fn replace(&self, chain: &[u8]) {
        self.0.send_if_modified(|instructions| {
            let is_new = instructions.outdated.as_deref() != Some(chain);
            if is_new {
                instructions.outdated = Some(chain.into());
            }
            is_new
        });
    }

    /// Trusts this root, which the managers have announced.
    pub fn trust(&self, root: RootCertificate) {
        self.0.send_if_modified(|instructions| {
            let is_new = instructions.root.as_ref() != Some(&root);
            instructions.root = Some(root);
            is_new
        });
    }
}

#[derive(Debug)]
pub struct Renewal<C> {
    credentials: Credentials,
    dir: CertificateDir,
    ca: C,
    clock: Clock,
    random: StdRng,
    instructions: watch::Receiver<Instructions>,
    /// The instructions at the last attempt.
    handled: Instructions,
    problem: watch::Sender<Option<String>>,
}

enum Outcome {
    Nothing,
    Renewed,
}

/// The time of the next attempt, and the number of failures before it.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    due: SystemTime,
    failures: u32,
}

impl<C: Certify> Renewal<C> {
    pub fn new(
        credentials: Credentials,
        dir: CertificateDir,
        ca: C,
        clock: Clock,
        random: StdRng,
    ) -> (Self, Trigger) {
        let instructions = watch::Sender::new(Instructions::default());
        let renewal = Self {
            credentials,
            dir,
            ca,
            clock,
            random,
            instructions: instructions.subscribe(),
            handled: Instructions::default(),
            problem: watch::Sender::default(),
        };
        (renewal, Trigger(Arc::new(instructions)))
    }

    /// Returns a message for users while renewals keep failing, with the reason and the time at which the certificate
    /// expires. It is `None` after a success.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Runs until `stop` is cancelled.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut schedule = self.fresh();
        while stop.run_until_cancelled(self.wait(&schedule)).await.is_some() {
            let before = std::mem::replace(&mut self.handled, self.instructions.borrow_and_update().clone());
            let Some(outcome) = stop.run_until_cancelled(self.follow(&before, &schedule)).await else {
                return;
            };
            schedule = match outcome {
                Ok(Outcome::Nothing) => schedule,
                Ok(Outcome::Renewed) => self.renewed(),
                Err(error) => self.retry(&schedule, &error),
            };
        }
    }

    /// Waits until the next attempt is due, or there is a new instruction.
    async fn wait(&mut self, schedule: &Schedule) {
        loop {
            let left = self.time_left(schedule);
            if left.is_zero() || self.has_new_instruction() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(left.min(MAX_SLEEP)) => {}
                Ok(()) = self.instructions.changed() => {}
            }
        }
    }

    /// A clock that was set back leaves a certificate or a retry in the future. Neither is worth waiting for.
    fn time_left(&self, schedule: &Schedule) -> Duration {
        let now = self.clock.now();
        let left = schedule.due.duration_since(now).unwrap_or_default();
        let was_set_back = match schedule.failures {
            0 => now < self.validity().not_before,
            _ => left > MAX_RETRY,
        };
        if was_set_back { Duration::ZERO } else { left }
    }

    fn has_new_instruction(&self) -> bool {
        let instructions = self.instructions.borrow();
        self.asks_for_renewal(&instructions, &self.handled) || instructions.root != self.handled.root
    }

    /// Returns whether `instructions` ask for a certificate that `before` did not ask for.
    fn asks_for_renewal(&self, instructions: &Instructions, before: &Instructions) -> bool {
        let new_role =
            instructions.role != before.role && instructions.role.is_some_and(|wanted| wanted != self.role());
        instructions.outdated != before.outdated || new_role
    }

    async fn follow(&self, before: &Instructions, schedule: &Schedule) -> Result<Outcome, Error> {
        self.follow_root().await?;
        let is_due = self.time_left(schedule).is_zero();
        if !is_due && !self.asks_for_renewal(&self.handled, before) {
            return Ok(Outcome::Nothing);
        }
        self.renew().await?;
        self.follow_root().await?;
        Ok(Outcome::Renewed)
    }

    /// Trusts the root that the managers have announced, if the certificate of this node is valid under it.
    async fn follow_root(&self) -> Result<(), Error> {
        let current = self.credentials.current();
        let Some(announced) = self.handled.root.as_ref().filter(|root| *root != current.root()) else {
            return Ok(());
        };
        if let Err(error) = announced.verify(current.identity().certificate(), self.clock.now()) {
            tracing::warn!(
                error = with_causes(&error),
                "this node's certificate is not valid under the new root of the swarm yet"
            );
            return Ok(());
        }
        self.adopt(current.identity().clone(), announced.clone()).await?;
        tracing::info!(root = %announced.digest(), "this node trusts the new root of the swarm");
        Ok(())
    }

    async fn renew(&self) -> Result<(), Error> {
        let (chain, key) = self.obtain().await?;
        let current = self.credentials.current();
        let (identity, root) = self.check(&chain, key, current.identity(), current.root())?;
        self.adopt(identity, root).await?;
        match self.unmet_role() {
            Some(wanted) => Err(Error::OtherRole { wanted, found: self.role() }),
            None => Ok(()),
        }
    }

    /// Returns a new chain, and the key for which it should be.
    async fn obtain(&self) -> Result<(String, PrivateKey), Error> {
        let key = PrivateKey::generate()?;
        match self.ca.issue(&key.signing_request()?).await {
            Ok(chain) => Ok((chain, key)),
            Err(refusal) if self.is_out_of_date() => {
                let chain = self.ca.readmission().await.ok_or(refusal)?;
                Ok((chain, self.credentials.current().identity().key().clone()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Checks a new certificate. One for another node, or one that peers would refuse, must never replace a valid one.
    fn check(
        &self,
        chain: &str,
        key: PrivateKey,
        current: &NodeIdentity,
        root: &RootCertificate,
    ) -> Result<(NodeIdentity, RootCertificate), Error> {
        let certificate = NodeCertificate::from_pem(chain)?;
        let announced = self.handled.root.as_ref();
        let root =
            announced.filter(|root| root.verify(&certificate, self.clock.now()).is_ok()).unwrap_or(root);
        root.verify(&certificate, self.clock.now())?;
        let (new, old) = (certificate.subject(), current.subject());
        if new.node != old.node || new.cluster != old.cluster {
            return Err(Error::OtherNode);
        }
        Ok((NodeIdentity::new(certificate, key)?, root.clone()))
    }

    async fn adopt(&self, identity: NodeIdentity, root: RootCertificate) -> Result<(), Error> {
        let (dir, saved, trusted) = (self.dir.clone(), identity.clone(), root.clone());
        let saving = tokio::task::spawn_blocking(move || dir.save(&saved, &trusted));
        saving.await.map_err(|_| Error::Interrupted)??;
        self.credentials.replace(identity, root)?;
        let current = self.credentials.current();
        let validity = current.identity().certificate().validity();
        let not_after = humantime::format_rfc3339_seconds(validity.not_after);
        tracing::info!(role = %self.role(), %not_after, "this node uses a new certificate");
        Ok(())
    }

    fn validity(&self) -> Validity {
        self.credentials.current().identity().certificate().validity()
    }

    fn is_out_of_date(&self) -> bool {
        !self.validity().contains(self.clock.now())
    }

    fn role(&self) -> Role {
        self.credentials.current().identity().subject().role
    }

    fn unmet_role(&self) -> Option<Role> {
        self.instructions.borrow().role.filter(|wanted| *wanted != self.role())
    }

    fn fresh(&mut self) -> Schedule {
        let validity = self.validity();
        Schedule { due: renewal_time(validity, self.random.random()), failures: 0 }
    }

    fn renewed(&mut self) -> Schedule {
        self.problem.send_replace(None);
        let Schedule { due, failures } = self.fresh();
        Schedule { due: due.max(self.clock.now() + MIN_USE), failures }
    }

    fn retry(&mut self, schedule: &Schedule, error: &Error) -> Schedule {
        let longest = if self.is_out_of_date() { READMISSION_POLL } else { MAX_RETRY };
        let pause = retry_pause(schedule.failures, self.random.random()).min(longest);
        let error = with_causes(error);
        tracing::warn!(error, ?pause, "this node could not renew its certificate");
        let failures = schedule.failures.saturating_add(1);
        if failures >= FAILURES_BEFORE_WARNING {
            self.problem.send_replace(Some(self.describe(&error)));
        }
        Schedule { due: self.clock.now() + pause, failures }
    }

    fn describe(&self, reason: &str) -> String {
        let validity = self.validity();
        let end = humantime::format_rfc3339_seconds(validity.not_after);
        let state = if validity.not_after < self.clock.now() { "expired at" } else { "is valid until" };
        format!("this node's certificate {state} {end} and could not be renewed: {reason}; it is tried again")
    }
}

/// Returns the time of a renewal. A `fraction` of 0 is the earliest, and 1 the latest.
fn renewal_time(validity: Validity, fraction: f64) -> SystemTime {
    let share = EARLIEST_FRACTION + (LATEST_FRACTION - EARLIEST_FRACTION) * fraction.clamp(0.0, 1.0);
    validity.not_before + validity.lifetime().mul_f64(share)
}

/// Returns the pause after a failure. It doubles with each failure up to a limit; `jitter` (0 to 1) shortens it by up
/// to a half.
fn retry_pause(failures: u32, jitter: f64) -> Duration {
    let full = FIRST_RETRY.saturating_mul(1 << failures.min(16)).min(MAX_RETRY);
    full.mul_f64(1.0 - jitter.clamp(0.0, 1.0) / 2.0)
}

#[cfg(test)]
mod tests;
