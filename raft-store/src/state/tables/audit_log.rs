//! The entries of the audit log. They are not objects, and no decision depends on them, so managers of earlier releases
//! can skip them.
//!
//! Invariant: a full list drops an entry only from the actor that has the most entries.

use std::cmp::Reverse;

use imbl::{OrdMap, Vector};
use prost::bytes::Bytes;
use proto::Payload as _;
use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;

const MAX_DONE: usize = 10_000;
const MAX_OTHERS: usize = 2000;

#[derive(Clone, Default)]
pub struct AuditLog {
    done: BoundedList,
    /// Anybody can cause a refusal, so these must not displace the changes.
    others: BoundedList,
}

#[derive(Clone, Default)]
struct BoundedList {
    /// The oldest entry of an actor comes first. No queue is empty.
    by_actor: OrdMap<String, Vector<Stored>>,
    len: usize,
    next_position: u64,
}

#[derive(Clone)]
struct Stored {
    position: u64,
    /// An encoded entry takes less memory.
    encoded: Bytes,
}

impl AuditLog {
    /// The changes in the order of the log, followed by the failures and refusals.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = AuditEntry> {
        let stored = self.done.in_order().into_iter().chain(self.others.in_order());
        stored.map(|it| AuditEntry::from_bytes(it.encoded.clone()).expect("this module has encoded it"))
    }

    pub(super) fn append(&mut self, entry: AuditEntry) {
        // The failure of a rollout must stay for as long as the change that has begun it.
        if entry.outcome() == Outcome::Done || !entry.rollout.is_empty() {
            self.done.append(entry, MAX_DONE);
        } else {
            self.others.append(entry, MAX_OTHERS);
        }
    }
}

impl BoundedList {
    fn in_order(&self) -> Vec<&Stored> {
        let mut entries = Vec::from_iter(self.by_actor.values().flatten());
        entries.sort_by_key(|entry| entry.position);
        entries
    }

    fn append(&mut self, entry: AuditEntry, limit: usize) {
        let queue = self.by_actor.entry(entry.who.clone()).or_default();
        queue.push_back(Stored { position: self.next_position, encoded: entry.into_bytes() });
        self.next_position += 1;
        self.len += 1;

        if self.len > limit {
            self.evict();
        }
    }

    /// Drops the oldest entry of the actor that has the most.
    fn evict(&mut self) {
        let busiest = self.by_actor.iter().max_by_key(|(_, queue)| (queue.len(), Reverse(queue[0].position)));
        let Some(actor) = busiest.map(|(actor, _)| actor.clone()) else { return };

        let queue = &mut self.by_actor[&actor];
        queue.pop_front();
        if queue.is_empty() {
            self.by_actor.remove(&actor);
        }
        self.len -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(log: &mut AuditLog, who: &str, outcome: Outcome, count: usize) {
        for number in 0..count {
            log.append(AuditEntry {
                who: who.into(),
                target: number.to_string(),
                outcome: outcome.into(),
                ..AuditEntry::default()
            });
        }
    }

    fn count(log: &AuditLog, who: &str) -> usize {
        log.entries().filter(|entry| entry.who == who).count()
    }

    #[test]
    fn the_log_is_bounded_and_refusals_displace_no_change() {
        let mut log = AuditLog::default();
        append(&mut log, "root", Outcome::Done, MAX_DONE + 1);
        append(&mut log, "root", Outcome::Refused, MAX_DONE);

        assert_eq!(log.entries().count(), MAX_DONE + MAX_OTHERS);
        let oldest = log.entries().next().unwrap();
        assert_eq!((oldest.outcome(), &*oldest.target), (Outcome::Done, "1"));
    }

    #[test]
    fn a_busy_actor_displaces_only_its_own_entries() {
        for (outcome, limit) in [(Outcome::Done, MAX_DONE), (Outcome::Refused, MAX_OTHERS)] {
            let mut log = AuditLog::default();
            append(&mut log, "token laptop", outcome, 100);
            append(&mut log, "token ci", outcome, 2 * limit);
            append(&mut log, "root", outcome, 1);

            assert_eq!(count(&log, "token laptop"), 100);
            assert_eq!(count(&log, "token ci"), limit - 101);
            assert_eq!(log.entries().next().unwrap().who, "token laptop");
            assert_eq!(log.entries().next_back().unwrap().who, "root");
        }
    }

    #[test]
    fn of_equally_busy_actors_the_oldest_entry_goes() {
        let mut log = AuditLog::default();
        for number in (0..=MAX_OTHERS).rev() {
            append(&mut log, &number.to_string(), Outcome::Refused, 1);
        }

        assert_eq!(log.entries().count(), MAX_OTHERS);
        assert_eq!(count(&log, &MAX_OTHERS.to_string()), 0);
    }
}
