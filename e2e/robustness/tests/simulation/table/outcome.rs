//! Finds out what has become of a service's replicas and their data, from the containers and the disks alone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use robustness::WORKERS;
use robustness::disks::Writes;

use super::HOME;
use super::clients::Workload;
use super::happening::Happening;
use super::kind::Kind;
use crate::node::{self, Replica};
use crate::session::{Session, contents};
use crate::swarm::Simulation;

/// Shorter than the time that a container takes to stop.
const SAMPLING_PERIOD: Duration = Duration::from_millis(500);

/// The outcome of several replicas is the last of theirs in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Returns,
    Refused,
    Waits,
    Moves,
    StartsEmptyInPlace,
    /// The event has not reached the task, so the cell has proven nothing.
    Untouched,
    NeverRuns,
    RunsTwice,
    DataIsDeleted,
}

/// The state of a replica at one time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Absent,
    WithItsData,
    Elsewhere,
    EmptyInPlace,
}

/// Knows the first containers of one service.
pub struct Witness(Vec<Subject>);

struct Subject {
    first: Replica,
    writes: Writes,
    /// The state while the event lasted.
    during: State,
    is_untouched: bool,
}

/// The services of which one slot has had two containers on one directory.
#[derive(Clone, Default)]
pub struct Overlaps(Arc<Mutex<BTreeSet<String>>>);

impl Outcome {
    /// Takes a word of the table.
    pub fn is(self, expected: &str) -> bool {
        match expected {
            "returns" => self == Self::Returns,
            "waits" => self == Self::Waits,
            "refused" => self == Self::Refused,
            "stays" => matches!(self, Self::Waits | Self::Refused),
            "moves" => self == Self::Moves,
            "runs" => matches!(self, Self::Returns | Self::Moves | Self::StartsEmptyInPlace),
            _ => panic!("{expected:?} is no outcome"),
        }
    }
}

impl Witness {
    /// Lets each replica write.
    pub fn write(session: &mut Session, workload: &Workload) -> Self {
        let tasks = session.tasks(&workload.service());
        let at_home = tasks.iter().filter(|task| task.node == HOME).count();
        if (tasks.len(), at_home)
            != (workload.replicas, if workload.kind == Kind::Copies { 1 } else { tasks.len() })
        {
            session.run("task ls --no-trunc");
            panic!("{} has begun with {tasks:?}", workload.service());
        }

        for task in tasks.iter().filter(|_| workload.kind != Kind::Empty) {
            assert!(!session.write_as(task).is_empty());
        }
        let subject =
            |first| Subject { writes: contents(&first), first, during: State::Absent, is_untouched: false };
        Self(tasks.into_iter().map(subject).collect())
    }

    /// Looks at the replicas while the event lasts. The tasks of a node that is cut off serve nobody.
    pub fn observe(&mut self, session: &Session, workload: &Workload, happening: Happening) {
        let mut tasks = session.tasks(&workload.service());
        tasks.retain(|task| happening != Happening::Partition || task.node != HOME);

        for subject in &mut self.0 {
            let may_last = happening.may_spare_tasks() || workload.was_refused || subject.first.node != HOME;
            subject.during = subject.state(&tasks, workload.kind);
            subject.is_untouched = !may_last && tasks.contains(&subject.first);
        }
    }

    pub fn conclude(&self, session: &Session, workload: &Workload, overlaps: &Overlaps) -> Outcome {
        if workload.kind.holds_data() && overlaps.0.lock().contains(&workload.service()) {
            return Outcome::RunsTwice;
        }
        let tasks = session.tasks(&workload.service());
        self.0.iter().map(|subject| subject.outcome(&tasks, workload)).max().unwrap()
    }
}

impl Subject {
    fn state(&self, tasks: &[Replica], kind: Kind) -> State {
        let Some(task) = tasks.iter().find(|task| task.slot == self.first.slot) else { return State::Absent };
        let is_in_place = task.node == self.first.node;

        if (is_in_place || kind == Kind::Shared) && contents(task).is_superset(&self.writes) {
            State::WithItsData
        } else if is_in_place {
            State::EmptyInPlace
        } else {
            State::Elsewhere
        }
    }

    fn outcome(&self, tasks: &[Replica], workload: &Workload) -> Outcome {
        if workload.kind.holds_data() && !contents(&self.first).is_superset(&self.writes) {
            return Outcome::DataIsDeleted;
        }
        match (self.during, self.state(tasks, workload.kind)) {
            _ if self.is_untouched => Outcome::Untouched,
            (_, State::Absent) => Outcome::NeverRuns,
            (State::EmptyInPlace, _) | (State::Absent | State::WithItsData, State::EmptyInPlace) => {
                Outcome::StartsEmptyInPlace
            }
            (State::Elsewhere, _) | (_, State::Elsewhere) => Outcome::Moves,
            (State::Absent, State::WithItsData) => Outcome::Waits,
            (State::WithItsData, State::WithItsData) if workload.was_refused => Outcome::Refused,
            (State::WithItsData, State::WithItsData) => Outcome::Returns,
        }
    }
}

impl Overlaps {
    pub fn watch(swarm: &Simulation) -> Self {
        let overlaps = Self::default();
        let found = overlaps.clone();
        let runtimes = WORKERS.map(|node| (node, swarm.machine(node).runtime.clone()));

        swarm.spawn(async move {
            loop {
                let tasks = runtimes.iter().flat_map(|(node, runtime)| node::replicas(*node, runtime));
                found.note(&Vec::from_iter(tasks));
                tokio::time::sleep(SAMPLING_PERIOD).await;
            }
        });
        overlaps
    }

    fn note(&self, tasks: &[Replica]) {
        for (index, one) in tasks.iter().enumerate() {
            let is_rival = |other: &&Replica| other.slot == one.slot && other.mounts == one.mounts;
            for other in tasks[..index].iter().filter(is_rival) {
                self.0.lock().extend([one.service.clone(), other.service.clone()]);
            }
        }
    }
}
