//! The copy of the network directory in the local database.
//!
//! Pure; `writer` does the writing. With this copy a node that starts again resolves names before it reaches a manager,
//! and the first manager sends only what has changed. Only entries that differ from the database are written. Keys of
//! encrypted networks are never written, and networks that the managers no longer send are removed.

pub mod writer;

use std::collections::BTreeMap;

use prost::Message;
use proto::model::NetworkId;
use proto::network as wire;

use super::directory::{Directory, SavedEntry};
use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints, VirtualIp};

/// A key of the database with its new value; a key without a value is removed.
pub type Write = (String, Option<Vec<u8>>);

/// The networks that the database contains.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DirectoryCache {
    networks: BTreeMap<NetworkId, SavedEntry>,
}

/// The kinds of records, by the letter in their keys. A key is `<network id> <letter> <task or service id>`.
enum Record {
    /// Index and moment of the network; the third part of the key is empty.
    Network,
    Endpoint,
    VirtualIp,
    /// This node's attachment and the ports of the mesh.
    Mesh,
    /// The index at which the process stopped. Release 0.4 neither updates nor removes this record and the one above.
    Final,
}

impl Record {
    fn key(&self, network: &NetworkId, id: &str) -> String {
        let letter = match self {
            Self::Network => 'n',
            Self::Endpoint => 't',
            Self::VirtualIp => 's',
            Self::Mesh => 'm',
            Self::Final => 'z',
        };
        format!("{network} {letter} {id}")
    }

    fn parse_key(key: &str) -> Option<(&str, Self)> {
        let mut words = key.splitn(3, ' ');
        let (network, letter) = (words.next()?, words.next()?);
        let record = match letter {
            "n" => Self::Network,
            "t" => Self::Endpoint,
            "s" => Self::VirtualIp,
            "m" => Self::Mesh,
            "z" => Self::Final,
            _ => return None,
        };
        Some((network, record))
    }

    /// Reads the value of a record into the entry of its network; none if it is damaged.
    fn read_into(&self, entry: &mut SavedEntry, value: &[u8]) -> Option<()> {
        match self {
            Self::Network => {
                let response = wire::WatchResponse::decode(value).ok()?;
                entry.index = response.updates.first()?.index;
                entry.moment = response.moment;
            }
            Self::Endpoint => {
                let wire = wire::Endpoint::decode(value).ok()?;
                let task = wire.task_id.as_str().into();
                entry.endpoints.insert(task, Endpoint::from_wire(wire).ok()?);
            }
            Self::VirtualIp => {
                let wire = wire::VirtualIp::decode(value).ok()?;
                let service = wire.service_id.as_str().into();
                entry.endpoints.insert_virtual_ip(service, VirtualIp::from_wire(wire).ok()?);
            }
            Self::Mesh => entry.mesh = value.to_vec(),
            // The index has been read already, since its key sorts first.
            Self::Final => entry.is_final = value == entry.index.to_be_bytes(),
        }
        Some(())
    }
}

impl DirectoryCache {
    /// Reads the records of the database. Damaged records are left out, and managers have to send their networks
    /// completely.
    pub fn read<'a>(records: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        let mut cache = Self::default();
        let mut damaged = Vec::new();
        for (key, value) in records {
            let Some((network, record)) = Record::parse_key(key) else { continue };
            let network = NetworkId::from(network);
            let entry = cache.networks.entry(network.clone()).or_insert_with(empty_entry);
            if record.read_into(entry, value).is_none() {
                damaged.push(network);
            }
        }
        for network in damaged {
            tracing::warn!(%network, "the local database has a damaged record of the network directory");
            cache.networks.entry(network).and_modify(|entry| {
                entry.moment = None;
                entry.is_final = false;
            });
        }
        cache
    }

    pub fn networks(&self) -> impl Iterator<Item = (&NetworkId, &SavedEntry)> {
        self.networks.iter()
    }

    /// The writes that bring the database to `directory`, and its contents after them.
    pub fn plan(&self, directory: &Directory, is_stopping: bool) -> (Vec<Write>, Self) {
        let next: BTreeMap<_, _> =
            directory.to_save(is_stopping).map(|(id, entry)| (id.clone(), entry)).collect();
        let empty = empty_entry();
        let mut writes = Vec::new();
        for (network, before) in &self.networks {
            if !next.contains_key(network) {
                write_changes(network, before, &empty, &mut writes);
                writes.push((Record::Network.key(network, ""), None));
            }
        }
        for (network, after) in &next {
            let before = self.networks.get(network);
            write_changes(network, before.unwrap_or(&empty), after, &mut writes);
            if before.is_none_or(|before| (before.index, before.moment) != (after.index, after.moment)) {
                let response = wire::WatchResponse {
                    updates: vec![wire::NetworkUpdate { index: after.index, ..Default::default() }],
                    moment: after.moment,
                };
                writes.push((Record::Network.key(network, ""), Some(response.encode_to_vec())));
            }
        }
        (writes, Self { networks: next })
    }
}

fn empty_entry() -> SavedEntry {
    SavedEntry {
        index: 0,
        moment: None,
        endpoints: NetworkEndpoints::default(),
        mesh: Vec::new(),
        is_final: false,
    }
}

fn write_changes(network: &NetworkId, before: &SavedEntry, after: &SavedEntry, writes: &mut Vec<Write>) {
    for EndpointChange { task, new, .. } in after.endpoints.changes_since(&before.endpoints) {
        let value = new.map(|endpoint| endpoint.to_wire(task.as_str()).encode_to_vec());
        writes.push((Record::Endpoint.key(network, task.as_str()), value));
    }
    for service in after.endpoints.virtual_ip_changes_since(&before.endpoints) {
        let virtual_ip = after.endpoints.virtual_ip(service);
        let value = virtual_ip.map(|virtual_ip| virtual_ip.to_wire(service.as_str()).encode_to_vec());
        writes.push((Record::VirtualIp.key(network, service.as_str()), value));
    }
    if before.mesh != after.mesh {
        writes
            .push((Record::Mesh.key(network, ""), Some(after.mesh.clone()).filter(|mesh| !mesh.is_empty())));
    }
    if before.is_final || after.is_final {
        writes.push((
            Record::Final.key(network, ""),
            after.is_final.then(|| after.index.to_be_bytes().to_vec()),
        ));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::network::network_update::Kind;
    use proto::network::{Encryption, Gone, Moment, NetworkDirectory, NetworkKey, NetworkUpdate};

    use super::*;

    /// The records of a database.
    type Records = BTreeMap<String, Vec<u8>>;

    /// Writes the directory and returns the number of writes.
    fn write(records: &mut Records, cache: &mut DirectoryCache, directory: &Directory) -> usize {
        let (writes, next) = cache.plan(directory, false);
        *cache = next;
        let count = writes.len();
        for (key, value) in writes {
            match value {
                Some(value) => _ = records.insert(key, value),
                None => assert!(records.remove(&key).is_some(), "{key}"),
            }
        }
        count
    }

    fn read(records: &Records) -> DirectoryCache {
        DirectoryCache::read(records.iter().map(|(key, value)| (key.as_str(), value.as_slice())))
    }

    fn complete(network: u8, tasks: &[u8], services: &[u8], encrypted: bool) -> Kind {
        let endpoint = |number: &u8| wire::Endpoint {
            task_id: format!("t{number}"),
            node_id: "n2".into(),
            vtep: "192.0.2.2".into(),
            mac: vec![2, 0x42, 10, 0, network, *number],
            addresses: vec![format!("10.0.{network}.{number}")],
            service_id: "s1".into(),
            service_name: "web".into(),
            aliases: vec!["front".into()],
            ready: number.is_multiple_of(2),
            ..Default::default()
        };
        let virtual_ip = |number: &u8| wire::VirtualIp {
            service_id: format!("s{number}"),
            service_name: "web".into(),
            addresses: vec![format!("10.0.{network}.{}", 100 + number)],
            ..Default::default()
        };
        let secret = wire::NetworkKey { generation: 1, secret: vec![b'k'; 32] };
        let keys = |secret: NetworkKey| Encryption {
            keys: vec![secret],
            sending: 1,
            epoch: 1,
            ..Default::default()
        };
        Kind::Complete(NetworkDirectory {
            endpoints: tasks.iter().map(endpoint).collect(),
            virtual_ips: services.iter().map(virtual_ip).collect(),
            encryption: encrypted.then(|| keys(secret)),
            network: None,
            nodes: Vec::new(),
            ports: Vec::new(),
            proxy_settings: None,
            default_policy: Default::default(),
            policies: Default::default(),
        })
    }

    fn any_update() -> impl Strategy<Value = (u8, Kind)> {
        let numbers = || prop::sample::subsequence(vec![1u8, 2, 3, 4], 0..4);
        (1..4u8, numbers(), numbers(), any::<bool>(), prop::bool::weighted(0.2)).prop_map(
            |(network, tasks, services, encrypted, gone)| match gone {
                true => (network, Kind::Gone(Gone {})),
                false => (network, complete(network, &tasks, &services, encrypted)),
            },
        )
    }

    fn apply(directory: &mut Directory, index: u64, network: u8, kind: Kind) {
        let network_id = format!("net{network}");
        let update = NetworkUpdate { network_id, index, kind: Some(kind), ..Default::default() };
        directory.apply(update).unwrap();
        directory.advance(Some(Moment { index, mark: index * 3 }));
    }

    proptest! {
        /// After any history, reading gives the directory as it was at the last write.
        #[test]
        fn the_saved_directory_is_read_back(
            history in prop::collection::vec((any_update(), any::<bool>()), 0..20),
        ) {
            let mut directory = Directory::new("n1".into());
            let (mut records, mut cache) = (Records::new(), DirectoryCache::default());
            for (index, ((network, kind), written)) in (1..).zip(history) {
                apply(&mut directory, index, network, kind);
                if written {
                    write(&mut records, &mut cache, &directory);
                    prop_assert_eq!(&read(&records), &cache);
                    prop_assert_eq!(write(&mut records, &mut cache, &directory), 0);
                }
            }
        }
    }

    #[test]
    fn neither_keys_nor_moments_of_encrypted_networks_are_written() {
        let mut directory = Directory::new("n1".into());
        apply(&mut directory, 5, 1, complete(1, &[1], &[], true));
        apply(&mut directory, 6, 2, complete(2, &[1], &[], false));
        let (mut records, mut cache) = (Records::new(), DirectoryCache::default());
        write(&mut records, &mut cache, &directory);
        let bytes: Vec<u8> = records.values().flatten().copied().collect();
        assert!(!bytes.windows(5).any(|window| window == b"kkkkk"));
        let cache = read(&records);
        let moments: Vec<_> = cache.networks().map(|(_, entry)| entry.moment).collect();
        assert_eq!(moments, [None, Some(Moment { index: 6, mark: 18 })]);
    }

    #[test]
    fn damaged_records_are_skipped_and_their_network_is_not_continued() {
        let mut directory = Directory::new("n1".into());
        apply(&mut directory, 5, 1, complete(1, &[1, 2], &[1], false));
        let (mut records, mut cache) = (Records::new(), DirectoryCache::default());
        write(&mut records, &mut cache, &directory);
        records.insert("net1 t t1".into(), vec![0xff]);
        let cache = read(&records);
        let (_, entry) = cache.networks().next().unwrap();
        assert_eq!((entry.endpoints.iter().count(), entry.moment), (1, None));
    }
}
