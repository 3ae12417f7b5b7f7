//! The driver, with a store in memory and paused time. Each test dictates the steps of the attempts.

use std::time::SystemTime;

use proto::Clock;
use proto::model::{CertificateFailure, CertificateOrder, HostCertificate, HostName};
use raft_store::{Leadership, Store, Term};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::*;
use crate::fixtures::{put, remove};

/// No multiple of `PASS_PERIOD`, so a periodic pass cannot stand in for the wake-up.
const BACKOFF: Duration = Duration::from_secs(100);
/// Paused time advances only when all tasks wait, so after any pause the driver has done all that it can.
const MOMENT: Duration = Duration::from_secs(1);

enum Step {
    Save(&'static str),
    Succeed,
    Fail,
}

/// The test's end of a running attempt.
struct Attempt {
    name: String,
    resumed_from: String,
    steps: mpsc::UnboundedSender<Step>,
}

impl Attempt {
    async fn take(&self, step: Step) {
        self.steps.send(step).unwrap();
        sleep(MOMENT).await;
    }

    fn has_ended(&self) -> bool {
        self.steps.is_closed()
    }
}

/// Borrows certificates to store its operations. The URL of the order is the progress.
struct Scripted {
    clock: Clock,
    started: mpsc::UnboundedSender<Attempt>,
}

fn operation(name: &str, progress: &str) -> HostCertificate {
    let order = CertificateOrder { url: progress.into(), ..CertificateOrder::default() };
    HostCertificate { order: Some(order), ..HostCertificate::new(name.into()) }
}

fn edit(tx: &mut Transaction, id: &HostName, change: impl FnOnce(&mut HostCertificate)) {
    let mut stored = HostCertificate::clone(tx.host_certificates().get(id).unwrap());
    change(&mut stored);
    tx.update(stored);
}

impl Executor for Scripted {
    const NAME: &'static str = "scripted";
    const MAX_CONCURRENT: usize = 2;
    const WATCHES: &'static [Kind] = &[Kind::HostCertificate];

    type Id = HostName;
    type State = HostCertificate;
    type Output = ();
    type Error = ();

    fn list(&self, view: &Tables) -> Vec<(HostName, Due)> {
        let now = self.clock.now();
        let due = |stored: &HostCertificate| match stored.failure.as_ref().and_then(|it| it.retry_at) {
            Some(time) if time > now => Due::In(time.duration_since(now).unwrap()),
            _ => Due::Now,
        };
        view.host_certificates().iter().map(|stored| (stored.id.clone(), due(stored))).collect()
    }

    fn load(&self, view: &Tables, id: &HostName) -> Option<HostCertificate> {
        Some(HostCertificate::clone(view.host_certificates().get(id)?))
    }

    async fn attempt(&self, state: &HostCertificate, progress: &Progress<'_>) -> Result<(), ()> {
        let (steps, mut script) = mpsc::unbounded_channel();
        let resumed_from = state.order.clone().unwrap().url;
        self.started.send(Attempt { name: state.id.to_string(), resumed_from, steps }).unwrap();

        loop {
            match script.recv().await {
                Some(Step::Save(text)) => {
                    let note =
                        |stored: &mut HostCertificate| stored.order.as_mut().unwrap().url = text.into();
                    progress.save(|tx| edit(tx, &state.id, note)).await.unwrap();
                }
                Some(Step::Succeed) => return Ok(()),
                Some(Step::Fail) => return Err(()),
                None => std::future::pending().await,
            }
        }
    }

    fn complete(&self, state: &HostCertificate, (): &(), tx: &mut Transaction) {
        tx.remove(&state.id);
    }

    fn fail(&self, state: &HostCertificate, (): &(), tx: &mut Transaction) {
        let failure = CertificateFailure { retry_at: Some(self.clock.now() + BACKOFF), ..Default::default() };
        edit(tx, &state.id, |stored| stored.failure = Some(failure));
    }
}

struct Leader {
    context: LeaderContext,
    started: mpsc::UnboundedReceiver<Attempt>,
    driver: JoinSet<()>,
}

impl Leader {
    async fn with_operations(names: &[&str]) -> Self {
        let start = Instant::now();
        let store = Store::in_memory_with_clock(Clock::new(move || {
            SystemTime::UNIX_EPOCH + BACKOFF + start.elapsed()
        }));
        let leader = Self::elect(store, Term(1));

        sleep(MOMENT).await;
        put(&leader.context.store, names.iter().map(|name| operation(name, ""))).await;
        leader
    }

    fn elect(store: Store, term: Term) -> Self {
        begin_term(&store, term);
        let clock = store.wall_clock();
        let context =
            LeaderContext { store, term, clock: clock.clone(), term_ended: CancellationToken::new() };

        let (sender, started) = mpsc::unbounded_channel();
        let mut driver = JoinSet::new();
        driver.spawn(run(context.clone(), Scripted { clock, started: sender }));
        Self { context, started, driver }
    }

    async fn successor(self) -> Self {
        self.context.term_ended.cancel();
        self.driver.join_all().await;
        Self::elect(self.context.store, Term(self.context.term.0 + 1))
    }

    async fn attempt_within(&mut self, limit: Duration) -> Option<Attempt> {
        timeout(limit, self.started.recv()).await.ok().map(|attempt| attempt.expect("the driver runs"))
    }

    async fn next_attempt(&mut self) -> Attempt {
        self.attempt_within(MOMENT).await.expect("an attempt starts at once")
    }

    async fn assert_starts_nothing(&mut self) {
        assert!(self.attempt_within(2 * BACKOFF).await.is_none());
    }

    fn unfinished(&self) -> usize {
        self.context.store.view().host_certificates().len()
    }
}

fn begin_term(store: &Store, term: Term) {
    store.set_leadership(Leadership { leading: Some(term), leader: Some(1) });
}

#[tokio::test(start_paused = true)]
async fn an_operation_is_attempted_once() {
    let mut leader = Leader::with_operations(&["a.test"]).await;
    let attempt = leader.next_attempt().await;

    attempt.take(Step::Save("half")).await;
    leader.assert_starts_nothing().await;

    attempt.take(Step::Succeed).await;
    leader.assert_starts_nothing().await;
    assert_eq!(leader.unfinished(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_resumes_from_the_saved_progress() {
    let mut leader = Leader::with_operations(&["a.test"]).await;
    let first = leader.next_attempt().await;
    first.take(Step::Save("half")).await;

    let mut leader = leader.successor().await;
    assert!(first.has_ended());
    assert_eq!(leader.next_attempt().await.resumed_from, "half");
}

#[tokio::test(start_paused = true)]
async fn a_retry_waits_for_its_backoff_even_after_an_election() {
    let mut leader = Leader::with_operations(&["a.test"]).await;
    let first = leader.next_attempt().await;
    let failed_at = Instant::now();
    first.take(Step::Fail).await;

    let second = leader.attempt_within(2 * BACKOFF).await.unwrap();
    assert_eq!(failed_at.elapsed(), BACKOFF);
    second.take(Step::Fail).await;

    let mut leader = leader.successor().await;
    leader.attempt_within(2 * BACKOFF).await.unwrap();
    assert_eq!(failed_at.elapsed(), 2 * BACKOFF);
}

#[tokio::test(start_paused = true)]
async fn an_operation_beyond_the_limit_starts_when_an_attempt_ends() {
    for end in [Step::Succeed, Step::Fail] {
        let mut leader = Leader::with_operations(&["a.test", "b.test", "c.test"]).await;
        let first = leader.next_attempt().await;
        let second = leader.next_attempt().await;
        leader.assert_starts_nothing().await;

        first.take(end).await;
        let third = leader.next_attempt().await;
        assert!(![first.name, second.name].contains(&third.name));
    }
}

#[tokio::test(start_paused = true)]
async fn cancelling_drops_only_that_attempt_and_frees_its_slot() {
    let mut leader = Leader::with_operations(&["a.test", "b.test", "c.test"]).await;
    let cancelled = leader.next_attempt().await;
    let other = leader.next_attempt().await;

    remove(&leader.context.store, &HostName::from(cancelled.name.as_str())).await;
    leader.next_attempt().await;
    assert!(cancelled.has_ended());
    assert!(!other.has_ended());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_attempt_saves_nothing() {
    let leader = Leader::with_operations(&[]).await;
    let repetition = Repetition::of(Scripted::NAME);
    let progress = Progress { context: &leader.context, is_cancelled: &|_| true, repetition: &repetition };

    let saved = progress.save(|tx| tx.create(operation("a.test", "half"))).await;
    assert!(matches!(saved, Err(UpdateError::Aborted(Cancelled))));
    assert_eq!(leader.unfinished(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_stores_no_result_and_pauses() {
    let mut leader = Leader::with_operations(&["a.test"]).await;
    let attempt = leader.next_attempt().await;

    begin_term(&leader.context.store, Term(2));
    let refused_at = Instant::now();
    attempt.take(Step::Succeed).await;
    assert_eq!(leader.unfinished(), 1);

    leader.attempt_within(BACKOFF).await.unwrap();
    assert_eq!(refused_at.elapsed(), PAUSE_AFTER_LOST_RESULT);
}
