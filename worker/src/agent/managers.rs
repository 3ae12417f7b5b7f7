//! The managers that this node knows, and the order in which it calls them.
//!
//! Pure; randomness comes in. A manager that runs on this node comes first. The others are chosen at random by their
//! weights, but none is chosen twice before each was chosen once.

use std::collections::BTreeSet;

use proto::model::NodeId;
use proto::wire::{Peer, WeightedPeer};

#[derive(Debug, Clone)]
pub struct ManagerList {
    /// The id of this node.
    own: NodeId,
    managers: Vec<WeightedPeer>,
    /// Addresses of the managers that were chosen in this round.
    tried: BTreeSet<String>,
}

impl ManagerList {
    /// The managers `saved` from earlier sessions, and those at the `configured` addresses.
    pub fn new(own: NodeId, saved: Vec<WeightedPeer>, configured: &[String]) -> Self {
        let mut managers = saved;
        for addr in configured {
            if !managers.iter().any(|manager| address(manager) == addr) {
                let peer = Peer { addr: addr.clone(), ..Default::default() };
                managers.push(WeightedPeer { peer: Some(peer), weight: 1 });
            }
        }
        Self { own, managers, tried: BTreeSet::new() }
    }

    /// Takes over the list that a manager sent, and returns whether it differs. An empty list cannot be right and is
    /// ignored.
    pub fn replace(&mut self, managers: Vec<WeightedPeer>) -> bool {
        let managers = managers.into_iter().filter(|manager| !address(manager).is_empty());
        let managers: Vec<_> = managers.collect();
        let differs = !managers.is_empty() && managers != self.managers;
        if differs {
            self.managers = managers;
        }
        differs
    }

    pub fn all(&self) -> &[WeightedPeer] {
        &self.managers
    }

    /// The addresses of the managers on other nodes.
    pub fn other_addresses(&self) -> Vec<String> {
        let others = self.managers.iter().filter(|manager| !self.is_local(manager));
        others.map(|manager| address(manager).to_owned()).collect()
    }

    /// Adds the manager on this node, unless the list has it, even at an earlier address.
    pub fn add_local(&mut self, addr: &str) {
        if !self.managers.iter().any(|manager| self.is_local(manager)) {
            let peer = Peer { node_id: self.own.to_string(), addr: addr.to_owned() };
            self.managers.push(WeightedPeer { peer: Some(peer), weight: 1 });
        }
    }

    /// Returns whether the list has the manager on this node at `addr`.
    pub fn is_local_at(&self, addr: &str) -> bool {
        self.managers.iter().any(|manager| self.is_local(manager) && address(manager) == addr)
    }

    /// The address of the manager to call next; `random` is in 0..1.
    pub fn choose(&mut self, random: f64) -> Option<String> {
        if self.managers.iter().all(|manager| self.tried.contains(address(manager))) {
            self.tried.clear();
        }
        let untried = || self.managers.iter().filter(|manager| !self.tried.contains(address(manager)));
        let local = untried().find(|manager| self.is_local(manager));
        let chosen = local.or_else(|| {
            let total: i64 = untried().map(weight).sum();
            let mut left = (random * total as f64) as i64;
            untried().find(|manager| {
                left -= weight(manager);
                left < 0
            })
        });
        let chosen = address(chosen?).to_owned();
        self.tried.insert(chosen.clone());
        Some(chosen)
    }

    /// The manager at `addr` accepted a session. Once that ends, every other manager may be chosen before it.
    pub fn mark_reachable(&mut self, addr: &str) {
        self.tried.retain(|tried| tried == addr);
    }

    fn is_local(&self, manager: &WeightedPeer) -> bool {
        manager.peer.as_ref().is_some_and(|peer| peer.node_id == self.own.as_str())
    }
}

fn address(manager: &WeightedPeer) -> &str {
    manager.peer.as_ref().map_or("", |peer| &peer.addr)
}

/// Bounded, so that the sum of all weights cannot overflow.
fn weight(manager: &WeightedPeer) -> i64 {
    manager.weight.clamp(1, 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager(node: &str, addr: &str, weight: i64) -> WeightedPeer {
        let peer = Peer { node_id: node.into(), addr: addr.into() };
        WeightedPeer { peer: Some(peer), weight }
    }

    #[test]
    fn the_local_manager_comes_first_and_the_others_once_each() {
        let mut managers = ManagerList::new("n2".into(), vec![], &["seed:1".into()]);
        assert_eq!(managers.choose(0.9).as_deref(), Some("seed:1"));
        let list = vec![manager("n1", "a:1", 1), manager("n2", "b:1", 1), manager("n3", "c:1", 8)];
        assert!(managers.replace(list.clone()) && !managers.replace(list) && !managers.replace(vec![]));
        let chosen: Vec<_> = [0.0, 0.5, 0.0, 0.0].map(|random| managers.choose(random).unwrap()).into();
        assert_eq!(chosen, ["b:1", "c:1", "a:1", "b:1"]);
    }

    #[test]
    fn the_local_manager_is_recognised_at_an_earlier_address() {
        let saved = vec![manager("n1", "a:1", 1), manager("n2", "old:1", 1)];
        let mut managers = ManagerList::new("n2".into(), saved, &[]);
        managers.add_local("new:1");
        assert_eq!(managers.choose(0.0).as_deref(), Some("old:1"));
        assert!(managers.is_local_at("old:1") && !managers.is_local_at("a:1"));
        assert_eq!(managers.other_addresses(), ["a:1"]);
    }

    #[test]
    fn the_manager_of_the_last_session_comes_last() {
        let mut managers = ManagerList::new("n9".into(), vec![], &["a:1".into(), "b:1".into()]);
        assert_eq!(managers.choose(0.0).as_deref(), Some("a:1"));
        managers.mark_reachable("a:1");
        assert_eq!(managers.choose(0.0).as_deref(), Some("b:1"));
        assert_eq!(ManagerList::new("n9".into(), vec![], &[]).choose(0.5), None);
    }
}
