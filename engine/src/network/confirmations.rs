//! Notes which updates of the directory the kernel has applied, for managers that ask for a confirmation.
//!
//! Managers need a confirmation before they let a task stop: until then, nodes may send it new connections.
//!
//! Pure. Invariant: an update is confirmed only after a reconciliation that covered its network and did not fail for
//! it.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::NetworkId;
use tokio::sync::watch;

use super::directory::Directory;

/// The store index of the last update that the kernel has applied, for each network.
pub type AppliedUpdates = BTreeMap<NetworkId, u64>;

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The networks for which a manager waits.
    requested: BTreeSet<NetworkId>,
    applied: watch::Sender<AppliedUpdates>,
}

impl Confirmations {
    pub fn subscribe(&self) -> watch::Receiver<AppliedUpdates> {
        self.applied.subscribe()
    }

    pub fn clear(&mut self) {
        self.requested.clear();
        self.applied.send_modify(BTreeMap::clear);
    }

    /// A manager waits for the last update of the network.
    pub fn request(&mut self, network: NetworkId) {
        self.requested.insert(network);
    }

    /// Takes out the requests that a reconciliation fulfils that starts now, with the updates that it applies.
    pub fn start(&mut self, directory: &Directory, covers: impl Fn(&NetworkId) -> bool) -> AppliedUpdates {
        let covered = self.requested.extract_if(.., |network| covers(network));
        covered.filter_map(|network| directory.index(&network).map(|index| (network, index))).collect()
    }

    /// The reconciliation has ended. Requests for networks that failed are left to the next one.
    pub fn finish(
        &mut self,
        mut started: AppliedUpdates,
        directory: &Directory,
        has_failed: impl Fn(&NetworkId) -> bool,
    ) {
        let failed = started.extract_if(.., |network, _| has_failed(network));
        self.requested.extend(failed.map(|(network, _)| network));
        if started.is_empty() {
            return;
        }
        self.applied.send_modify(|applied| {
            applied.retain(|network, _| directory.is_received(network));
            applied.append(&mut started);
        });
    }
}
