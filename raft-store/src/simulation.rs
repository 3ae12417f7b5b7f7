//! Simulates whole groups of managers in one thread, with all randomness taken from a seed. The code of the store and
//! of openraft is the real one; machines, disks and the network are simulated, and fail in all ways that real ones do.
//! docs/internals/testing.md has the details.
//!
//! The time is tokio's paused clock, which jumps to the next timer when no task can run. All events are added to a
//! digest, so that two runs of a seed can be compared.
//!
//! Invariant: a run depends on its seed alone.

mod checks;
mod clients;
mod disk;
mod faults;
pub(crate) mod files;
pub(crate) mod host;
mod machine;
mod membership_changes;
mod network;
mod run;
mod runtime;
mod scenarios;
mod tests;

use std::cell::RefCell;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

pub(crate) use self::machine::LogTask;
use self::machine::Machine;
use self::network::Network;

thread_local! {
    static WORLD: RefCell<Option<Arc<World>>> = const { RefCell::new(None) };
}

/// Returns the simulation that runs on this thread, if there is one.
pub(crate) fn world() -> Option<Arc<World>> {
    WORLD.with_borrow(Clone::clone)
}

pub(crate) struct World {
    pub(crate) machines: Vec<Machine>,
    /// The number of clients on each machine.
    clients: usize,
    pub(crate) network: Network,
    pub(crate) checks: Mutex<checks::Checks>,
    started: Instant,
    chance: Mutex<SmallRng>,
    record: Mutex<Record>,
    quiet: AtomicBool,
}

/// The events of a run.
#[derive(Default)]
struct Record {
    digest: DefaultHasher,
    events: u64,
    loud: bool,
    /// The first error that was found.
    failure: Option<String>,
}

/// Ends the simulation on this thread when it is dropped.
struct WorldGuard;

impl Drop for WorldGuard {
    fn drop(&mut self) {
        WORLD.with_borrow_mut(Option::take);
    }
}

impl World {
    /// Returns a function that makes the world, to be called inside of the runtime.
    fn plan(seed: u64, count: usize, clients: usize, loud: bool) -> impl FnOnce() -> Arc<Self> {
        move || {
            let mut chance = SmallRng::seed_from_u64(seed);
            // The clock of the first machine is right.
            let skews = std::iter::once(0).chain(std::iter::repeat_with(|| chance.random_range(0..8)));
            let machines = (0..count).zip(skews).map(|(index, skew)| Machine::new(index, skew)).collect();
            Arc::new(Self {
                machines,
                clients,
                network: Network::new(count),
                checks: Mutex::default(),
                started: Instant::now(),
                chance: Mutex::new(chance),
                record: Mutex::new(Record { loud, ..Record::default() }),
                quiet: AtomicBool::new(false),
            })
        }
    }

    fn enter(self: &Arc<Self>) -> WorldGuard {
        WORLD.set(Some(self.clone()));
        WorldGuard
    }

    /// Stops the clients: they begin no further writes.
    fn set_quiet(&self) {
        self.quiet.store(true, Ordering::Relaxed);
    }

    fn is_quiet(&self) -> bool {
        self.quiet.load(Ordering::Relaxed)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn draw<T>(&self, draw: impl FnOnce(&mut SmallRng) -> T) -> T {
        draw(&mut self.chance.lock())
    }

    pub(crate) fn happens(&self, probability: f64) -> bool {
        self.draw(|chance| chance.random_bool(probability))
    }

    pub(crate) fn millis(&self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.draw(|chance| chance.random_range(range)))
    }

    /// Adds an event to the record.
    pub(crate) fn note(&self, event: impl fmt::Display) {
        let at = self.elapsed().as_millis();
        let event = event.to_string();
        let mut record = self.record.lock();
        (at, &event).hash(&mut record.digest);
        record.events += 1;
        if record.loud {
            println!("{at:>6} {event}");
        }
    }

    /// Reports an error, which ends the run.
    pub(crate) fn fail(&self, flaw: impl fmt::Display) {
        self.note(format_args!("FAILURE {flaw}"));
        self.record.lock().failure.get_or_insert_with(|| flaw.to_string());
    }

    fn failure(&self) -> Option<String> {
        self.record.lock().failure.clone()
    }

    fn digest(&self) -> (u64, u64) {
        let record = self.record.lock();
        (record.digest.finish(), record.events)
    }
}
