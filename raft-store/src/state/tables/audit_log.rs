//! The newest entries of the audit log. They are not objects, and no decision depends on them, so managers of earlier releases
//! can skip them.

use imbl::Vector;
use prost::bytes::Bytes;
use proto::Payload as _;
use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;

const MAX_DONE: usize = 10_000;
const MAX_OTHERS: usize = 2000;

/// The entries are encoded, which takes less memory. The oldest comes first.
#[derive(Clone, Default)]
pub struct AuditLog {
    done: Vector<Bytes>,
    /// Anybody can cause a refusal, so these must not displace the changes.
    others: Vector<Bytes>,
}

impl AuditLog {
    /// The changes in the order of the log, followed by the failures and refusals.
    pub fn entries(&self) -> impl Iterator<Item = AuditEntry> {
        let encoded = self.done.iter().chain(&self.others);
        encoded.map(|entry| AuditEntry::from_bytes(entry.clone()).expect("this module has encoded it"))
    }

    pub(super) fn append(&mut self, entry: AuditEntry) {
        // The failure of a rollout must stay for as long as the change that has begun it.
        let is_change = entry.outcome() == Outcome::Done || !entry.rollout.is_empty();
        let (entries, limit) =
            if is_change { (&mut self.done, MAX_DONE) } else { (&mut self.others, MAX_OTHERS) };
        if entries.len() == limit {
            entries.pop_front();
        }
        entries.push_back(entry.into_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_bounded_and_refusals_displace_no_change() {
        let mut log = AuditLog::default();
        for outcome in [Outcome::Done, Outcome::Refused] {
            for number in 0..=MAX_DONE {
                let entry =
                    AuditEntry { target: number.to_string(), outcome: outcome.into(), ..Default::default() };
                log.append(entry);
            }
        }
        assert_eq!(log.entries().count(), MAX_DONE + MAX_OTHERS);
        let oldest = log.entries().next().unwrap();
        assert_eq!((oldest.outcome(), &*oldest.target), (Outcome::Done, "1"));
    }
}
