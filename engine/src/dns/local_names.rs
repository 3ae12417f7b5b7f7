//! The names of users' containers on the networks of this machine.
//!
//! Only running containers are listed. A container finds the names of its own networks, which are searched in the order of its
//! interfaces, and the aliases of its own links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::IpNet;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::lookup::{Names, ReverseName};

/// A container on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub network: String,
    pub subnets: Vec<IpNet>,
    pub addresses: Vec<IpAddr>,
    /// The first one is the container's name.
    pub names: Vec<String>,
    /// Each alias that only this container sees, with the id or the name of the container that it means.
    pub links: Vec<(String, String)>,
}

/// A handle; all clones share the same names.
#[derive(Debug, Clone, Default)]
pub struct LocalNames {
    index: Arc<RwLock<Index>>,
    /// A copy of the index's members.
    containers: watch::Sender<Containers>,
}

/// The networks of each running container, by its id.
pub(super) type Containers = OrdMap<String, Vec<Member>>;

#[derive(Debug, Default)]
struct Index {
    members: Containers,
    /// The ids of containers, by network and by name in lower case.
    by_name: BTreeMap<(String, String), BTreeSet<String>>,
    /// The names of containers, by network and address.
    by_address: BTreeMap<(String, IpAddr), String>,
}

/// The names as one container sees them.
pub struct LocalLookup<'a> {
    pub names: &'a LocalNames,
    pub container: &'a str,
}

impl LocalNames {
    /// Replaces all names of the container with this id.
    pub fn publish(&self, container: &str, members: Vec<Member>) {
        let mut index = self.index.write();
        index.remove(container);
        index.insert(container, members);
        self.containers.send_replace(index.members.clone());
    }

    pub fn remove(&self, container: &str) {
        let mut index = self.index.write();
        index.remove(container);
        self.containers.send_replace(index.members.clone());
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Containers> {
        self.containers.subscribe()
    }
}

impl Member {
    fn keys(&self) -> impl Iterator<Item = (String, String)> {
        self.names.iter().map(|name| (self.network.clone(), name.to_ascii_lowercase()))
    }
}

impl Index {
    fn insert(&mut self, container: &str, members: Vec<Member>) {
        for member in &members {
            for key in member.keys() {
                self.by_name.entry(key).or_default().insert(container.to_owned());
            }
            for (address, name) in member.addresses.iter().zip(member.names.iter().take(1).cycle()) {
                self.by_address.insert((member.network.clone(), *address), name.clone());
            }
        }
        self.members.insert(container.to_owned(), members);
    }

    fn remove(&mut self, container: &str) {
        for member in self.members.remove(container).unwrap_or_default() {
            for key in member.keys() {
                if self.by_name.get_mut(&key).is_some_and(|ids| ids.remove(container) && ids.is_empty()) {
                    self.by_name.remove(&key);
                }
            }
            for address in &member.addresses {
                self.by_address.remove(&(member.network.clone(), *address));
            }
        }
    }

    fn members(&self, container: &str) -> &[Member] {
        self.members.get(container).map_or(&[], Vec::as_slice)
    }

    fn addresses_of(&self, network: &str, container: &str) -> Option<&[IpAddr]> {
        let member = self.members(container).iter().find(|member| member.network == network)?;
        Some(&member.addresses)
    }

    fn named(&self, network: &str, name: &str) -> Option<Vec<IpAddr>> {
        let ids = self.by_name.get(&(network.to_owned(), name.to_ascii_lowercase()))?;
        Some(ids.iter().filter_map(|id| self.addresses_of(network, id)).flatten().copied().collect())
    }

    /// Looks on the network of `own`.
    fn find(&self, own: &Member, name: &str) -> Option<Vec<IpAddr>> {
        let links = own.links.iter().filter(|(alias, _)| alias.eq_ignore_ascii_case(name));
        let mut linked = links.filter_map(|(_, target)| {
            let by_id = self.addresses_of(&own.network, target).map(<[IpAddr]>::to_vec);
            by_id.or_else(|| self.named(&own.network, target))
        });
        linked.next().or_else(|| self.named(&own.network, name))
    }
}

impl Names for LocalLookup<'_> {
    fn addresses(&self, name: &str) -> Option<Vec<IpAddr>> {
        let index = self.names.index.read();
        let own = index.members(self.container);
        let qualified = |own: &Member| {
            index.find(own, name.strip_suffix(&own.network.to_ascii_lowercase())?.strip_suffix('.')?)
        };
        own.iter().find_map(|own| index.find(own, name)).or_else(|| own.iter().find_map(qualified))
    }

    fn reverse_name(&self, address: IpAddr) -> ReverseName {
        let index = self.names.index.read();
        let own = index.members(self.container);
        let found = own.iter().find_map(|Member { network, .. }| {
            Some(format!("{}.{network}", index.by_address.get(&(network.clone(), address))?))
        });
        match found {
            Some(name) => ReverseName::Found(name),
            None if own.iter().flat_map(|own| &own.subnets).any(|net| net.contains(&address)) => {
                ReverseName::Unassigned
            }
            None => ReverseName::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(network: &str, last: u8, names: &[&str]) -> Member {
        Member {
            network: network.to_owned(),
            subnets: vec!["10.1.0.0/24".parse().unwrap()],
            addresses: vec![[10, 1, 0, last].into()],
            names: names.iter().map(|&name| name.to_owned()).collect(),
            links: Vec::new(),
        }
    }

    #[test]
    fn a_container_sees_its_networks_and_its_own_links() {
        let names = LocalNames::default();
        let links = vec![("DB".to_owned(), "b".to_owned()), ("later".to_owned(), "cache".to_owned())];
        names.publish("a", vec![Member { links, ..member("Front", 2, &["app", "pool"]) }]);
        names.publish("b", vec![member("Front", 3, &["Postgres", "pool"])]);
        names.publish("c", vec![member("back", 4, &["other"])]);
        let find = |container, name| LocalLookup { names: &names, container }.addresses(name);
        let at = |last: &[u8]| Some(Vec::from_iter(last.iter().map(|last| IpAddr::from([10, 1, 0, *last]))));

        assert_eq!(
            ["postgres", "postgres.front", "db"].map(|name| find("a", name)),
            [3; 3].map(|n| at(&[n]))
        );
        assert_eq!(find("a", "pool"), at(&[2, 3]));
        assert_eq!([find("b", "db"), find("a", "other"), find("a", "later")], [None, None, None]);
        names.publish("c", vec![member("Front", 4, &["cache"])]);
        assert_eq!(find("a", "later"), at(&[4]));

        let reverse =
            |address: [u8; 4]| LocalLookup { names: &names, container: "a" }.reverse_name(address.into());
        assert_eq!(reverse([10, 1, 0, 3]), ReverseName::Found("Postgres.Front".to_owned()));
        names.remove("b");
        assert_eq!([find("a", "db"), find("a", "pool")], [None, at(&[2])]);
        assert_eq!(
            [[10, 1, 0, 3], [10, 2, 0, 3]].map(reverse),
            [ReverseName::Unassigned, ReverseName::Foreign]
        );
    }
}
