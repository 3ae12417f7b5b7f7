//! The clients: one or more on each machine write through its manager as long as it runs.
//!
//! The clients record their answers. There are four kinds of writes: objects that are created once (acknowledged ones
//! must not be lost, and refused ones must not appear), a counter (each increment counts at most once), tasks with
//! addresses (no two share one), and writes of the leader (refused in any other term).

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use proto::model::{Mode, ServiceSpec, TaskId};
use tokio::time::{Instant, sleep};

use super::World;
use super::machine::Process;
use crate::fixtures as make;
use crate::{Actor, Object, Store, Transaction, UpdateError, Violation};

/// The addresses that tasks can have: those of `NETWORK` without the first, the last and the gateway.
const NETWORK: &str = "10.0.9.0/28";
const ADDRESSES: std::ops::RangeInclusive<u8> = 2..=14;

/// The answers that the clients got.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub(super) made: BTreeSet<String>,
    pub(super) unknown: BTreeSet<String>,
    refused: BTreeSet<String>,
    incremented: u64,
    perhaps_incremented: u64,
    pub(super) acknowledged: u64,
}

/// The objects that exist before the first write.
pub(super) fn objects() -> Vec<Object> {
    vec![
        make::cluster_with_snapshots(30, 1, 8).into(),
        make::allocated("net", NETWORK, 4097).into(),
        make::service("web", &["net"]).into(),
        make::service("counter", &[]).into(),
    ]
}

/// Writes until the process ends.
pub(super) async fn run(world: Arc<World>, process: Arc<Process>, store: Store, name: String) {
    while store.view().service(&"counter".into()).is_none() {
        sleep(Duration::from_millis(50)).await;
    }
    for number in 0.. {
        sleep(world.millis(0..200)).await;
        if world.is_quiet() {
            return;
        }
        let id = format!("{name}-{number}");
        let client = Client { world: &world, process: &process, store: &store };
        match world.millis(0..10).as_millis() {
            0..4 => client.make(id).await,
            4..6 => client.increment().await,
            6..8 => client.take_address(id).await,
            8 => client.release().await,
            _ => client.make_as_leader(id).await,
        }
    }
}

struct Client<'a> {
    world: &'a World,
    process: &'a Process,
    store: &'a Store,
}

/// A write that has no answer yet. The process may end before there is one.
enum PendingWrite<'a> {
    Make(&'a str),
    Increment,
    Other,
}

/// Creates one object through one manager, as the other clients do.
pub(super) async fn make(world: &World, process: &Process, store: &Store, id: &str) {
    Client { world, process, store }.make(id.into()).await;
}

impl Client<'_> {
    fn begin(&self, what: &PendingWrite<'_>) {
        let checks = &mut self.world.checks.lock().answers;
        match what {
            PendingWrite::Make(id) => drop(checks.unknown.insert((*id).into())),
            PendingWrite::Increment => checks.perhaps_incremented += 1,
            PendingWrite::Other => {}
        }
    }

    /// Records the answer, unless the process has ended before it could report it.
    fn end<T, E>(&self, what: &PendingWrite<'_>, answer: &Result<T, UpdateError<E>>) {
        if !self.process.alive() {
            return;
        }
        let word = match answer {
            Ok(_) => "done",
            Err(UpdateError::Unknown(_) | UpdateError::Stopped) => return,
            Err(UpdateError::Unstorable(reason)) => return self.world.fail(reason),
            Err(_) => "refused",
        };
        let answers = &mut self.world.checks.lock().answers;
        answers.acknowledged += u64::from(answer.is_ok());
        match what {
            PendingWrite::Make(id) => {
                answers.unknown.remove(*id);
                let known = if answer.is_ok() { &mut answers.made } else { &mut answers.refused };
                known.insert((*id).into());
                self.world.note(format_args!("m{} {word} {id}", self.process.machine));
            }
            PendingWrite::Increment => {
                answers.perhaps_incremented -= 1;
                answers.incremented += u64::from(answer.is_ok());
                self.world.note(format_args!("m{} {word} increment", self.process.machine));
            }
            PendingWrite::Other => {}
        }
    }

    async fn make(&self, id: String) {
        let open = PendingWrite::Make(&id);
        let again = self.world.checks.lock().answers.unknown.contains(&id);
        self.begin(&open);
        let started = Instant::now();
        let create = |tx: &mut Transaction| {
            tx.create(make::node(&id));
            Ok::<_, Infallible>(())
        };
        let answer = Box::pin(self.store.update(&Actor::System, create)).await;
        // After a long wait, the own replica may lag behind the answer.
        let late = started.elapsed() >= Duration::from_secs(10);
        if answer.is_ok() && !late && self.store.view().node(&id.as_str().into()).is_none() {
            self.world.fail(format_args!("m{} does not see what it has written: {id}", self.process.machine));
        }
        // If an earlier attempt may have succeeded, a refusal does not show whether the object exists.
        if answer.is_ok() || !again {
            self.end(&open, &answer);
        }
    }

    async fn make_as_leader(&self, id: String) {
        let Some(term) = self.store.leadership().borrow().leading else { return };
        let open = PendingWrite::Make(&id);
        self.begin(&open);
        let create = |tx: &mut Transaction| {
            tx.create(make::node(&id));
            Ok::<_, Infallible>(())
        };
        let answer = Box::pin(self.store.update_as_leader(&Actor::System, term, create)).await;
        self.end(&open, &answer);
    }

    async fn increment(&self) {
        self.begin(&PendingWrite::Increment);
        let increment = |tx: &mut Transaction| {
            let counter = tx.service(&"counter".into()).cloned().expect("it was made first");
            let mut counter = proto::model::Service::clone(&counter);
            let mode = Mode::Replicated { replicas: count(&counter.spec) + 1 };
            counter.spec = Arc::new(ServiceSpec { mode, ..ServiceSpec::clone(&counter.spec) });
            tx.update(counter);
            Ok::<_, Infallible>(())
        };
        let answer = Box::pin(self.store.update(&Actor::System, increment)).await;
        self.end(&PendingWrite::Increment, &answer);
    }

    async fn take_address(&self, id: String) {
        let net = "net".into();
        let take = |tx: &mut Transaction| {
            let address = |host: u8| IpAddr::from(Ipv4Addr::new(10, 0, 9, host));
            let free = ADDRESSES.map(address).find(|address| tx.addresses().owner(&net, *address).is_none());
            let address = free.ok_or(())?;
            tx.create(make::attached(make::task(&id, "web", 1), "net", &format!("{address}/28")));
            Ok::<_, ()>(())
        };
        let answer = Box::pin(self.store.update(&Actor::System, take)).await;
        if let Err(UpdateError::Violated(violation)) = &answer
            && !matches!(violation, Violation::AddressTaken { .. })
        {
            self.world.fail(format_args!("m{} was refused: {violation}", self.process.machine));
        }
        self.end(&PendingWrite::Other, &answer);
    }

    async fn release(&self) {
        let view = self.store.view();
        let tasks: Vec<TaskId> = view.tasks().iter().map(|task| task.id.clone()).collect();
        if tasks.is_empty() {
            return;
        }
        let chosen = self.world.draw(|chance| rand::RngExt::random_range(chance, 0..tasks.len()));
        let release = |tx: &mut Transaction| {
            tx.remove(tasks[chosen].clone());
            Ok::<_, Infallible>(())
        };
        let answer = Box::pin(self.store.update(&Actor::System, release)).await;
        self.end(&PendingWrite::Other, &answer);
    }
}

fn count(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        Mode::Replicated { replicas } => replicas,
        _ => 0,
    }
}

impl Answers {
    /// Compares the final state with the answers, and returns all errors.
    pub(super) fn flaws(&self, tables: &crate::Tables) -> Vec<String> {
        let there: BTreeSet<String> = tables.nodes().iter().map(|node| node.id.to_string()).collect();
        let lost = self.made.difference(&there).map(|id| format!("{id} was acknowledged and is lost"));
        let surprises = self.refused.intersection(&there).map(|id| format!("{id} was refused and is there"));
        let mut flaws: Vec<String> = lost.chain(surprises).collect();
        let counted = tables.service(&"counter".into()).map_or(0, |counter| count(&counter.spec) - 1);
        let most = self.incremented + self.perhaps_incremented;
        if !(self.incremented..=most).contains(&counted) {
            flaws.push(format!("{counted} increments are there, {} to {most} were made", self.incremented));
        }
        flaws
    }
}
