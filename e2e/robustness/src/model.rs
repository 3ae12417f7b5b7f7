//! The writes of one workload, and the operator's expectations of them.
//!
//! The model knows nothing of placements, epochs or copies. It has three rules:
//!
//! 1. A task finds the *current* writes, unless the operator has agreed to go back to other data.
//! 2. A current write is kept. One that an accident or a command has displaced is kept for a stated time.
//! 3. A command that deletes a copy may take displaced writes along, but no current ones.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::disks::Writes;

/// The time for which the swarm keeps replaced data, and the history of a standby.
pub const RETENTION: Duration = Duration::from_hours(24);

#[derive(Default)]
pub struct Model {
    pub current: Writes,
    /// The operator has agreed to go back, and no task has shown the result yet.
    pub is_going_back: bool,
    /// The operator has deleted a copy that may be on a node which is still away, and so all that is written to it.
    pub has_forsaken_absent_copy: bool,
    /// All writes that were ever made.
    pub written: Writes,
    /// The writes that must be somewhere, each with the end of that promise, if it has one.
    promises: BTreeMap<u32, Option<SystemTime>>,
    /// Each state that a task could see, with the time at which it was first seen.
    states: Vec<(SystemTime, Writes)>,
}

impl Model {
    /// Records that a task has had `state`, and that it is the current data from now on.
    pub fn adopt(&mut self, state: Writes, now: SystemTime) {
        self.promises.extend(state.iter().map(|write| (*write, None)));
        self.note(state.clone(), now);
        self.current = state;
    }

    /// Records a state of the data, which need not be the current one.
    pub fn note(&mut self, state: Writes, now: SystemTime) {
        self.written.extend(&state);
        if self.states.last().is_none_or(|(_, last)| *last != state) {
            self.states.push((now, state));
        }
    }

    /// Promises to keep writes until `end`, or for good.
    pub fn keep(&mut self, writes: &Writes, end: Option<SystemTime>) {
        self.promises.extend(writes.iter().map(|write| (*write, end)));
    }

    /// Ends the promises for these writes at `end`, unless they end sooner.
    pub fn limit(&mut self, writes: &Writes, end: SystemTime) {
        for (_, own) in self.promises.iter_mut().filter(|(write, _)| writes.contains(write)) {
            *own = Some(own.map_or(end, |own| own.min(end)));
        }
    }

    pub fn give_up(&mut self, writes: &Writes) {
        self.promises.retain(|write, _| !writes.contains(write));
    }

    /// The operator deletes some copy on purpose.
    pub fn give_up_displaced(&mut self) {
        // After going back, any write may be a displaced one.
        self.promises.retain(|write, _| self.current.contains(write) && !self.is_going_back);
    }

    pub fn give_up_all(&mut self) {
        self.current.clear();
        self.promises.clear();
    }

    pub fn promised(&self, now: SystemTime) -> Writes {
        let promises = self.promises.iter().filter(|(_, end)| end.is_none_or(|end| now < end));
        promises.map(|(write, _)| *write).collect()
    }

    /// Returns whether the data had exactly `writes` at some instant up to `time`, as far as the writes in `scope` go.
    /// A swarm that runs while the operator writes may also catch a change half-way, unless `is_exact`.
    pub fn has_been(&self, writes: &Writes, scope: &Writes, time: SystemTime, is_exact: bool) -> bool {
        let mut before = Writes::new();
        for state in self.states.iter().take_while(|(at, _)| *at <= time).map(|(_, state)| state & scope) {
            let is_between = writes.is_superset(&(&before & &state)) && writes.is_subset(&(&before | &state));
            if *writes == state || (is_between && !is_exact) {
                return true;
            }
            before = state;
        }
        writes.is_empty()
    }
}
