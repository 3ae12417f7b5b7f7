//! Checks the invariants that must hold at every moment, whatever has failed.
//!
//! - At most one member leads in a term, and at most one is shown as its leader.
//! - The index and term of an entry determine its content and the entry before it, on every member and after every
//!   crash.
//! - The state at an index is the same on every member and after every crash.
//! - The view of a member only goes forward, and so does the version of each object.
//! - No two objects hold the same address.

use std::collections::BTreeMap;

use openraft::ServerState;

use super::World;
use super::clients::Answers;
use crate::{ObjectId, RaftId, Store, Term, View};

#[derive(Default)]
pub(crate) struct Checks {
    pub(super) answers: Answers,
    leaders: BTreeMap<u64, RaftId>,
    announced_leaders: BTreeMap<Term, RaftId>,
    /// For each index and term, the checksum of the entry and the term of the one before.
    entries: BTreeMap<(u64, u64), (Option<u32>, Option<u64>)>,
    states: BTreeMap<u64, u64>,
    /// The last state of each machine. It starts again with each process.
    seen: BTreeMap<usize, Observed>,
}

#[derive(Default)]
struct Observed {
    raft_id: RaftId,
    view: View,
    versions: BTreeMap<ObjectId, u64>,
    serial: u64,
}

impl Checks {
    /// Forgets the state of a machine whose process is new.
    pub(super) fn begin(&mut self, machine: usize) {
        self.seen.remove(&machine);
    }

    pub(super) fn look(&mut self, world: &World, machine: usize, store: &Store) {
        let Some(replicated) = store.replicated() else { return };
        let me = store.raft_id();
        self.seen.entry(machine).or_default().raft_id = me;
        let metrics = replicated.metrics();
        if metrics.state == ServerState::Leader && metrics.running_state.is_ok() {
            let term = metrics.vote.leader_id.term;
            let leader = *self.leaders.entry(term).or_insert(me);
            if leader != me {
                world.fail(format_args!("{leader:x} and {me:x} lead in term {term}"));
            }
        }
        if let Some(term) = store.leadership().borrow().leading {
            let leader = *self.announced_leaders.entry(term).or_insert(me);
            if leader != me {
                world.fail(format_args!("{leader:x} and {me:x} are both shown as the leader in {term:?}"));
            }
        }
        self.look_at_log(world, machine, replicated);
        self.look_at_state(world, machine, store.view());
    }

    fn look_at_log(&mut self, world: &World, machine: usize, member: &crate::raft::replicated::Replicated) {
        let seen = self.seen.entry(machine).or_default();
        for found in member.log.newer_than(seen.serial) {
            seen.serial = found.serial;
            let said = (found.checksum, found.term_before);
            let known = self.entries.entry((found.index, found.term)).or_insert(said);
            *known = (known.0.or(said.0), known.1.or(said.1));
            if (said.0.is_some() && known.0 != said.0) || (said.1.is_some() && known.1 != said.1) {
                let (index, term) = (found.index, found.term);
                world.fail(format_args!(
                    "m{machine}: entry {index} of term {term} says {said:?}, elsewhere {known:?}"
                ));
            }
        }
    }

    fn look_at_state(&mut self, world: &World, machine: usize, view: View) {
        let seen = self.seen.entry(machine).or_default();
        if view.index() == seen.view.index() {
            return;
        }
        if view.index() < seen.view.index() {
            world.fail(format_args!("m{machine} goes back from {} to {}", seen.view.index(), view.index()));
        }
        for flaw in crate::allocation_errors(&view) {
            world.fail(format_args!("m{machine} at {}: {flaw}", view.index()));
        }
        let mut versions = BTreeMap::new();
        for object in view.objects() {
            let (id, version) = (object.id(), object.meta().version);
            if seen.versions.get(&id).is_some_and(|before| *before > version) {
                world.fail(format_args!("m{machine}: the version of {id} goes down to {version}"));
            }
            versions.insert(id, version);
        }
        let mut digest = std::hash::DefaultHasher::new();
        for (id, version) in &versions {
            std::hash::Hash::hash(&(id.to_string(), version), &mut digest);
        }
        let digest = std::hash::Hasher::finish(&digest);
        let known = *self.states.entry(view.index()).or_insert(digest);
        if known != digest {
            world.fail(format_args!("m{machine} differs from another one at index {}", view.index()));
        }
        seen.versions = versions;
        seen.view = view;
    }
}
