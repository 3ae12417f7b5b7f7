//! Records the latest append request that each member has answered, so that a read can check its majority.
//!
//! openraft 0.10.0-alpha.37 counts an answer for all requests that end at the same entry, including later ones without
//! entries. So an answer that was delayed can confirm a leader which has been deposed meanwhile.
//!
//! Invariant: an answer counts only for the request that caused it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::ids::{RaftId, Term};

/// The term of an append request, and its position among all requests of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId {
    pub(crate) term: Term,
    pub(crate) serial: u64,
}

#[derive(Default)]
pub(crate) struct Acknowledgements {
    serial: AtomicU64,
    latest: Mutex<BTreeMap<RaftId, RequestId>>,
}

impl Acknowledgements {
    /// Returns a number that is greater than all earlier ones.
    pub(crate) fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::SeqCst)
    }

    /// Notes that the member followed this leader when it received the request.
    pub(super) fn record(&self, member: RaftId, request: RequestId) {
        self.latest
            .lock()
            .entry(member)
            .and_modify(|latest| *latest = request.max(*latest))
            .or_insert(request);
    }

    pub(super) fn retain(&self, is_member: impl Fn(RaftId) -> bool) {
        self.latest.lock().retain(|member, _| is_member(*member));
    }

    /// Returns whether a majority of each set of voters has answered a later request of the same term. The leader
    /// counts without an answer.
    pub(crate) fn has_quorum_after(
        &self,
        after: RequestId,
        leader: RaftId,
        configs: &[BTreeSet<RaftId>],
    ) -> bool {
        let latest = self.latest.lock();
        let is_later = |request: &RequestId| request.term == after.term && request.serial > after.serial;
        let confirms = |voter: &&RaftId| **voter == leader || latest.get(voter).is_some_and(is_later);
        configs.iter().all(|voters| voters.iter().filter(confirms).count() > voters.len() / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_needs_later_requests_of_the_same_term_in_each_set_of_voters() {
        let request = |term, serial| RequestId { term: Term(term), serial };
        let acknowledgements = Acknowledgements::default();
        for (member, term, serial) in [(2, 7, 11), (2, 7, 8), (3, 7, 9), (4, 8, 12)] {
            acknowledgements.record(member, request(term, serial));
        }
        let has_quorum =
            |configs: &[BTreeSet<RaftId>]| acknowledgements.has_quorum_after(request(7, 10), 1, configs);
        assert!(has_quorum(&[[1].into()]));
        assert!(has_quorum(&[[1, 2, 3].into()]));
        assert!(!has_quorum(&[[1, 2, 3, 4].into()]));
        assert!(!has_quorum(&[[1, 2, 3].into(), [1, 3, 5].into()]));
    }
}
