//! Follows the local networks that users keep without a sandbox. They need no manager, so their changes never wait for one.

use std::collections::BTreeSet;
use std::sync::Arc;

use netdriver::{LocalNetwork, Netns, NetworkKey, Subject};

use super::{Reconciler, Reply};
use crate::kernel::Outcome;
use crate::network::error::Error;
use crate::owner::Owner;

/// A caller that waits for the networks that it has added.
pub(super) struct Keeping {
    pub added: BTreeSet<NetworkKey>,
    reply: Reply,
}

impl Keeping {
    pub fn finish(self, outcome: &Outcome) {
        let is_added =
            |subject: &Subject| matches!(subject, Subject::Network(key) if self.added.contains(key));
        let error = outcome.errors.iter().find(|(subject, _)| is_added(subject));
        let _ = self.reply.send(error.map_or(Ok(()), |(_, text)| Err(Error::Kernel(text.clone()))));
    }
}

impl Reconciler {
    pub(super) fn keep(&mut self, networks: Vec<Arc<LocalNetwork>>, reply: Reply) {
        let networks = networks.into_iter().map(|network| (network.key(), network)).collect();
        let before = std::mem::replace(&mut self.desired.kept, networks);
        let added = self.desired.kept.keys().filter(|key| !before.contains_key(key)).cloned().collect();
        self.keeping.push(Keeping { added, reply });
        self.dirty.local_networks = true;
    }

    /// An audit needs a manager, which the devices of users must not wait for.
    pub(super) fn cover_users_without_manager(&mut self) {
        if !self.desired.is_complete() && self.desired.adopted.contains(&Owner::User) {
            self.cover_users();
        }
    }

    /// Covers all that users have, since the reconciliation of the whole node waits until a manager is reached.
    pub(super) fn cover_users(&mut self) {
        // The reconciliation of the whole node reports this error.
        let existing = self.kernel.existing_netns().unwrap_or_default().into_iter();
        let existing =
            existing.filter_map(|netns| if let Netns::Sandbox(key) = netns { Some(key) } else { None });
        let sandboxes = existing.chain(self.desired.sandboxes().cloned());
        self.dirty.sandboxes.extend(sandboxes.filter(|key| Owner::User.has(key.as_str())));
        self.dirty.local_networks = true;
    }
}
