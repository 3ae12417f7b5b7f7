//! The queries of the kinds that need no index: their id is derived from the key, or they are few.

use std::cmp::Reverse;
use std::sync::Arc;

use proto::model::{
    Backup, BackupTarget, Issuer, Keyring, KeyringId, NetworkId, NotifyTarget, Source, Stack, StackName,
};

use super::table::Table;

impl Table<Stack> {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Stack>> {
        self.get(&StackName::from(name))
    }
}

impl Table<Source> {
    pub fn by_stack(&self, name: &str) -> Option<&Arc<Source>> {
        self.as_map().get(name)
    }
}

impl Table<Keyring> {
    /// The keys of an encrypted network.
    pub fn by_network(&self, network: &NetworkId) -> Option<&Arc<Keyring>> {
        self.get(&KeyringId::of(network))
    }
}

impl Table<Issuer> {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Issuer>> {
        self.as_map().get(name)
    }
}

impl Table<NotifyTarget> {
    pub fn by_name(&self, name: &str) -> Option<&Arc<NotifyTarget>> {
        self.iter().find(|target| target.name.eq_ignore_ascii_case(name))
    }
}

impl Table<BackupTarget> {
    pub fn by_name(&self, name: &str) -> Option<&Arc<BackupTarget>> {
        self.iter().find(|target| target.name.eq_ignore_ascii_case(name))
    }
}

impl Table<Backup> {
    pub fn newest_first(&self) -> Vec<&Backup> {
        let mut backups = Vec::from_iter(self.iter().map(|backup| &**backup));
        backups.sort_by_key(|backup| Reverse(backup.started_at));
        backups
    }
}
