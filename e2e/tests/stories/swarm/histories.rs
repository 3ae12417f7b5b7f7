//! The answers that clients get while managers die, hang and are cut off are linearizable.
//!
//! Clients on three hosts create, read, update and remove the same services concurrently. Meanwhile the
//! leader is killed, suspended or cut off, again and again, each time until another manager leads. Then the
//! history of each name is checked for linearizability. `SWARMD_HISTORY_SECONDS` makes the test longer. With
//! `SWARMD_HISTORY_READS=local` it must fail, because local reads may be stale.

mod checker;
mod client;
mod registers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use checker::check;
use client::{Client, History, Shared};
use e2e::{Host, Lab, TIMEOUT, wait};
use proto::consistency::{LINEARIZABLE, LOCAL};
use registers::{Operation, Registers};

const CLIENTS_OF_A_HOST: usize = 2;
/// The number of names in use at a time.
const NAMES: usize = 3;
/// The number of operations before new names are used. Short histories are quick to check, even if the
/// outcome of many operations is unknown.
const OPERATIONS_BEFORE_NEW_NAMES: usize = 250;
/// The least number of operations, however slow the machine is, so that there are some of each kind.
const LEAST_OPERATIONS: usize = 500;
/// The time limit for `LEAST_OPERATIONS`, beyond the time that the test takes anyway.
const MOST_EXTRA_TIME: Duration = Duration::from_secs(120);

fn duration() -> Duration {
    let seconds = std::env::var("SWARMD_HISTORY_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.unwrap_or(20))
}

fn consistency() -> &'static str {
    let local = std::env::var("SWARMD_HISTORY_READS").is_ok_and(|reads| reads == LOCAL);
    if local { LOCAL } else { LINEARIZABLE }
}

/// The operations of all clients.
struct Workload {
    shared: Shared,
    operations: AtomicUsize,
    over: AtomicBool,
}

impl Workload {
    fn name(operation: usize) -> String {
        format!("register-{}-{}", operation / OPERATIONS_BEFORE_NEW_NAMES, operation % NAMES)
    }

    /// Returns whether the test needs more time or more operations.
    ///
    /// # Panics
    ///
    /// Panics if there are too few operations after `MOST_EXTRA_TIME`.
    fn goes_on(&self) -> bool {
        let (elapsed, operations) = (self.shared.start.elapsed(), self.operations.load(Ordering::Relaxed));
        if operations >= LEAST_OPERATIONS {
            return elapsed < duration();
        }
        assert!(elapsed < duration() + MOST_EXTRA_TIME, "only {operations} operations in {elapsed:?}");
        true
    }

    async fn run_client(&self, number: usize, socket: &str) -> History {
        let mut client = Client::new(number, socket, &self.shared);
        let mut step = number;
        while !self.over.load(Ordering::Relaxed) {
            let name = Self::name(self.operations.fetch_add(1, Ordering::Relaxed));
            step += 1;
            match step % 8 {
                0 => Box::pin(client.create(&name)).await,
                2 | 4 | 6 => Box::pin(client.update(&name)).await,
                7 => client.remove(&name).await,
                _ => drop(client.read(&name).await),
            }
            // While a daemon is down, more writes would only add operations with an unknown outcome.
            while client.lost && !self.over.load(Ordering::Relaxed) && !client.read(&name).await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        client.history
    }
}

/// Ends the clients when it is dropped. A failure would otherwise wait for them forever.
struct EndOfClients<'a>(&'a AtomicBool);

impl Drop for EndOfClients<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Freeze,
    Cut,
}

impl Fault {
    fn inject(self, host: &Host) {
        match self {
            Self::Kill => host.kill(),
            Self::Freeze => host.freeze(),
            Self::Cut => host.disconnect(),
        }
    }

    fn recover(self, host: &Host) {
        match self {
            Self::Kill => host.launch(),
            Self::Freeze => host.resume(),
            Self::Cut => host.reconnect(),
        }
    }
}

/// Returns the host of the leader, as one of `managers` sees it.
fn wait_leader<'a>(lab: &'a Lab, managers: &[&Host]) -> &'a Host {
    wait("a leader", TIMEOUT, || {
        let answers = managers.iter().map(|host| {
            host.sh_within(
                Duration::from_secs(3),
                "swarmctl node ls --format '{{.Hostname}} {{.ManagerStatus}}'",
            )
        });
        let answers: Vec<_> = answers.collect();
        let leader = answers
            .iter()
            .flat_map(|answer| answer.stdout.lines())
            .find_map(|line| line.strip_suffix(" Leader"));
        leader.map(|name| lab.host_named(name)).ok_or_else(|| format!("{answers:#?}"))
    })
}

fn wait_managers(lab: &Lab) {
    for host in lab.hosts() {
        wait(&format!("{} to answer", host.name()), TIMEOUT, || {
            let shown = host.sh_within(Duration::from_secs(5), "swarmctl node ls --consistency=linearizable");
            if shown.succeeded() { Ok(()) } else { Err(shown) }
        });
    }
}

/// Injects one fault after the other into the leader while `goes_on` is true, each until another manager
/// leads. Returns the number of faults.
fn inject_faults(lab: &Lab, goes_on: impl Fn() -> bool) -> usize {
    let mut faults = 0;
    for fault in [Fault::Kill, Fault::Freeze, Fault::Cut].into_iter().cycle() {
        if !goes_on() {
            return faults;
        }
        let all: Vec<&Host> = lab.hosts().iter().collect();
        let leader = wait_leader(lab, &all);
        let others: Vec<&Host> = all.into_iter().filter(|host| host.name() != leader.name()).collect();
        fault.inject(leader);
        wait("another leader", TIMEOUT, || {
            let now = wait_leader(lab, &others);
            if now.name() == leader.name() { Err("the same leads") } else { Ok(()) }
        });
        fault.recover(leader);
        faults += 1;
        wait_managers(lab);
    }
    faults
}

/// Runs all clients while faults are injected into `lab`, and then reads each name once more on each manager.
fn record(lab: &Lab, workload: &Workload) -> (History, usize) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let hosts: Vec<String> = lab.hosts().iter().map(Host::socket).collect();
    let (mut history, faults) = std::thread::scope(|scope| {
        let parts = scope.spawn(|| {
            let parts =
                (0..hosts.len() * CLIENTS_OF_A_HOST).map(|n| workload.run_client(n, &hosts[n % hosts.len()]));
            runtime.block_on(futures_util::future::join_all(parts))
        });
        let end_of_clients = EndOfClients(&workload.over);
        let faults = inject_faults(lab, || workload.goes_on());
        drop(end_of_clients);
        (merge(parts.join().unwrap()), faults)
    });
    let names: Vec<String> = history.keys().cloned().collect();
    let last = hosts.iter().enumerate().map(|(number, socket)| {
        let names = &names;
        async move {
            let mut client = Client::new(100 + number, socket, &workload.shared);
            for name in names {
                assert!(client.read(name).await, "{name} cannot be read at the end");
            }
            client.history
        }
    });
    let last = runtime.block_on(futures_util::future::join_all(last));
    for (name, mut calls) in merge(last) {
        history.entry(name).or_default().append(&mut calls);
    }
    (history, faults)
}

fn merge(histories: Vec<History>) -> History {
    let mut merged = History::new();
    for (name, mut calls) in histories.into_iter().flatten() {
        merged.entry(name).or_default().append(&mut calls);
    }
    merged
}

/// Counts the operations of each kind, with a separate count for those whose outcome is unknown.
fn tally(history: &History) -> BTreeMap<String, usize> {
    let mut tally = BTreeMap::new();
    for call in history.values().flatten() {
        let kind = match call.operation {
            Operation::Read(_) => "read",
            Operation::Create(_) => "create",
            Operation::Update { .. } => "update",
            Operation::Remove { .. } => "remove",
            Operation::CreateRefused | Operation::UpdateRefused(_) | Operation::RemoveRefused { .. } => {
                "refused"
            }
        };
        let unknown = if call.returned.is_none() { ", unknown" } else { "" };
        *tally.entry(format!("{kind}{unknown}")).or_default() += 1;
    }
    tally
}

#[test]
fn answers_are_linearizable_while_leaders_fail() {
    let lab = Lab::swarm("histories", 3, 0);
    wait_managers(&lab);
    let shared = Shared { start: Instant::now(), writes: AtomicU32::new(1), consistency: consistency() };
    let workload = Workload { shared, operations: AtomicUsize::new(0), over: AtomicBool::new(false) };
    let (history, faults) = record(&lab, &workload);
    let tally = tally(&history);
    println!("{faults} faults in leaders; {} names, {tally:?}", history.len());

    for (name, calls) in history {
        if let Err(violation) = check::<Registers>(calls) {
            let log = lab.folder().join("history.log");
            std::fs::write(log, &violation.explanation).unwrap();
            panic!("the history of {name} is not linearizable:\n{}", violation.explanation);
        }
    }
    assert!(faults >= 3, "only {faults} faults in leaders");
    for kind in ["read", "create", "update", "remove", "refused"] {
        let count = tally.get(kind).copied().unwrap_or_default();
        assert!(count >= 20, "too few operations: {tally:?}");
    }
}
