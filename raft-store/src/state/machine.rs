//! Applies proposals to the replicated state. Nothing else changes that state.
//!
//! The result depends only on the state and the entry, so it is the same on every replica and after every restart.
//! First the versions are checked, then the invariants; then either all changes are made or none. The time comes with
//! the proposal. Raft delivers the entries, and `watch` publishes the changes.
//!
//! Invariant: a proposal is applied at most once, and an object's version is the index of the entry that last
//! changed it.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};

use proto::model::Meta;

use super::change::Change;
use super::change_set::{Proposal, ProposalId, Write};
use super::object::ObjectId;
use super::tables::Tables;
use super::violation::Violation;
use super::{allocation_audit, rules};
use crate::ids::Term;

/// The number of answered proposals that are remembered. One that is sent again gets the same answer, and is not
/// applied again.
const MAX_REMEMBERED_PROPOSALS: usize = 8192;

/// In debug builds the allocations are audited once in so many entries. Checking after each one would take most of the
/// time of the tests.
const AUDIT_INTERVAL: u64 = 64;

/// The replicated state. A clone shares its tables, so it costs the same however many objects there are.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicatedState {
    pub(crate) tables: Tables,
    pub(crate) answered: AnsweredProposals,
}

/// The results of the latest proposals. Those up to the index `horizon` are no longer remembered.
#[derive(Clone, Debug, Default)]
pub(crate) struct AnsweredProposals {
    pub(crate) horizon: u64,
    /// With the index of each, in the order of the log.
    in_order: VecDeque<(u64, Answer)>,
    by_id: HashMap<ProposalId, (u64, Answer)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) id: ProposalId,
    pub(crate) applied: bool,
}

/// The position of an entry in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) index: u64,
    /// The term of the leader that wrote the entry.
    pub(crate) term: Term,
}

/// The answer to a proposal.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The change was applied at this index. The index is an earlier one if the proposal was sent again.
    Applied {
        index: u64,
    },
    /// An object has changed since it was read. The view to try again on must include this index.
    Conflict {
        index: u64,
    },
    Violated(Violation),
    /// The proposal was for another term than that of its entry.
    Deposed,
    /// The proposal was made from such an old view that it may have been applied before, and is no longer remembered.
    Forgotten {
        index: u64,
    },
}

impl ReplicatedState {
    pub(crate) fn apply(&mut self, proposal: Proposal, at: Position) -> (Outcome, Vec<Change>) {
        let refused = |outcome| (outcome, Vec::new());
        self.tables.set_index(at.index);
        if let Some((index, answer)) = self.answered.find(proposal.id) {
            // The reason of a refusal is not remembered. A conflict also means that nothing was or will be changed.
            let again = if answer.applied {
                Outcome::Applied { index }
            } else {
                Outcome::Conflict { index: at.index }
            };
            return refused(again);
        }
        if proposal.base < self.answered.horizon {
            return refused(Outcome::Forgotten { index: at.index });
        }
        let id = proposal.id;
        let (outcome, changes) = self.decide(proposal, at);
        let applied = matches!(outcome, Outcome::Applied { .. });
        if applied {
            self.tables.set_mark(mark_of(id));
        }
        self.answered.remember(at.index, Answer { id, applied });
        (outcome, changes)
    }

    fn decide(&mut self, mut proposal: Proposal, at: Position) -> (Outcome, Vec<Change>) {
        let refused = |outcome| (outcome, Vec::new());
        if proposal.term.is_some_and(|term| term != at.term) {
            return refused(Outcome::Deposed);
        }
        if !self.versions_hold(&proposal) {
            return refused(Outcome::Conflict { index: at.index });
        }
        let audit_entries = std::mem::take(&mut proposal.audit_entries);
        match change(&mut self.tables, proposal, at.index) {
            Ok(changes) => {
                audit_entries.into_iter().for_each(|entry| self.tables.append_audit_entry(entry));
                if cfg!(debug_assertions) && at.index.is_multiple_of(AUDIT_INTERVAL) {
                    allocation_audit::assert_sound(&self.tables);
                }
                (Outcome::Applied { index: at.index }, changes)
            }
            Err(violation) => refused(Outcome::Violated(violation)),
        }
    }

    fn versions_hold(&self, proposal: &Proposal) -> bool {
        let version = |id: &ObjectId| self.tables.get(id).map(|object| object.meta().version);
        let writes = proposal.writes.iter().all(|write| match write {
            // The id of a new object must be free, which the invariants check.
            Write::Create(_) => true,
            Write::Update(object) => version(&object.id()) == Some(object.meta().version),
            Write::Remove { id, version: read } => version(id) == Some(*read),
        });
        writes && proposal.expected.iter().all(|(id, read)| version(id).unwrap_or(0) == *read)
    }
}

/// Makes all changes of a proposal. First all objects release their names and addresses, then their new forms are added.
/// So the order of the writes does not matter, and an address can pass from one object to another.
///
/// On a violation, the changes are undone. Working on a copy of the tables would be simpler, but every change would
/// then copy the parts that it touches.
fn change(tables: &mut Tables, proposal: Proposal, index: u64) -> Result<Vec<Change>, Violation> {
    let cursors = tables.cursors().clone();
    let befores = proposal.writes.iter().map(|write| match write {
        Write::Update(object) => tables.begin_update(object),
        Write::Create(_) | Write::Remove { .. } => tables.remove(&write.id()),
    });
    let mut changes: Vec<Change> = befores.map(|before| Change { before, after: None }).collect();
    let admitted = put(tables, proposal, index, &mut changes).and_then(|()| check_all(tables, &changes));
    if let Err(violation) = admitted {
        for object in changes.iter().filter_map(|change| change.after.as_ref().or(change.before.as_ref())) {
            tables.remove(&object.id());
        }
        for before in changes.into_iter().filter_map(|change| change.before) {
            tables.insert(before.clone(), Some(&before));
        }
        *tables.cursors_mut() = cursors;
        return Err(violation);
    }
    Ok(changes)
}

/// Adds the new forms of the objects. After a violation, `changes` shows which of them were added.
fn put(tables: &mut Tables, proposal: Proposal, index: u64, changes: &mut [Change]) -> Result<(), Violation> {
    for (write, Change { before, after: place }) in proposal.writes.into_iter().zip(changes) {
        let after = match (write, &before) {
            (Write::Create(object), Some(_)) => return Err(Violation::Exists { id: object.id() }),
            (Write::Create(object), None) => {
                object.with_meta(Meta { version: index, created_at: proposal.at, updated_at: proposal.at })
            }
            (Write::Update(object), Some(before)) => {
                let object = object.with_data_of(before);
                object.rules().check_transition(before)?;
                let created_at = before.meta().created_at;
                object.with_meta(Meta { version: index, created_at, updated_at: proposal.at })
            }
            (Write::Update(_), None) => {
                unreachable!("its version was found to hold, and no object is written twice")
            }
            (Write::Remove { .. }, _) => continue,
        };
        let after = tables.with_shared_spec(after, before.as_ref());
        after.rules().check_unique(tables)?;
        rules::check_addresses(&after, tables)?;
        tables.insert(after.clone(), before.as_ref());
        *place = Some(after);
    }
    Ok(())
}

/// Checks the invariants that depend on several objects, once all of them are in their new form.
fn check_all(tables: &mut Tables, changes: &[Change]) -> Result<(), Violation> {
    for change in changes {
        match (&change.before, &change.after) {
            (before, Some(after)) => {
                if before.is_none() {
                    rules::check_limit(after, tables)?;
                }
                after.rules().check_references(before.as_ref(), tables)?;
            }
            (Some(before), None) => {
                before.rules().check_removal(tables)?;
                if let ObjectId::Network(network) = before.id() {
                    tables.cursors_mut().remove_network(&network);
                }
            }
            (None, None) => {}
        }
    }
    Ok(())
}

/// Derives the mark of a moment from the id of its proposal, which is random.
fn mark_of(id: ProposalId) -> u64 {
    (id >> 64) as u64 ^ id as u64
}

impl AnsweredProposals {
    /// Returns the mark of the last change, or zero if it is no longer remembered.
    pub(crate) fn mark(&self) -> u64 {
        let last = self.in_order.iter().rfind(|(_, answer)| answer.applied);
        last.map_or(0, |(_, answer)| mark_of(answer.id))
    }

    fn find(&self, id: ProposalId) -> Option<(u64, Answer)> {
        self.by_id.get(&id).copied()
    }

    /// Returns the answers in the order of the log.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, Answer)> {
        self.in_order.iter().copied()
    }

    /// Answers must be added in the order of the log.
    pub(crate) fn remember(&mut self, index: u64, answer: Answer) {
        if self.in_order.len() == MAX_REMEMBERED_PROPOSALS
            && let Some((index, oldest)) = self.in_order.pop_front()
        {
            self.by_id.remove(&oldest.id);
            self.horizon = index;
        }
        self.in_order.push_back((index, answer));
        self.by_id.insert(answer.id, (index, answer));
    }
}
