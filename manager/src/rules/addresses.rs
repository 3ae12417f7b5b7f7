//! Hands out the addresses of one network during a plan.
//!
//! Addresses are taken in turn, from the one after the last that was handed out, so that a released address is reused
//! as late as possible: caches and connections to its former owner have had time to expire. What the plan has handed
//! out counts as in use, and addresses that users have chosen for a service are kept for it.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{
    ContainerAttachment, Family, Hosts, NetworkId, NetworkState, Node, NodeState, Subnet, TaskId,
};
use raft_store::{AddressOwner, Tables};

use crate::rules::stale_addresses;
use crate::rules::tasks::slot_addresses;

pub(crate) struct AddressAllocator<'a> {
    view: &'a Tables,
    network: &'a NetworkId,
    name: &'a str,
    state: NetworkState,
    /// The addresses handed out in this plan, each with its holder as error messages name it.
    taken: HashMap<IpAddr, String>,
    /// The addresses that users have chosen for a service, or that a slot keeps: only their tasks get them.
    chosen: HashSet<IpAddr>,
    /// The addresses that a silent node still knows. They are taken only if no other one is free.
    stale: HashSet<IpAddr>,
    /// The address that was handed out last in each subnet.
    last: HashMap<IpNet, IpAddr>,
    full: HashSet<IpNet>,
}

impl<'a> AddressAllocator<'a> {
    pub(crate) fn new(view: &'a Tables, network: &'a NetworkId, name: &'a str, state: NetworkState) -> Self {
        let (taken, full) = (HashMap::new(), HashSet::new());
        let chosen =
            slot_addresses::chosen(view, network).chain(slot_addresses::reserved(view, network)).collect();
        let stale = stale_addresses::on_network(view, network).collect();
        Self { view, network, name, state, taken, chosen, stale, last: HashMap::new(), full }
    }

    pub(crate) fn subnets(&self, family: Family) -> impl Iterator<Item = &Subnet> {
        self.state.subnets.iter().filter(move |subnet| Family::of_net(&subnet.net) == family)
    }

    /// Takes one address of each family that the network has: the `chosen` ones, and any for the other families. Takes
    /// none if one of them is not free. The errors of other tasks that want one of the addresses name `holder`.
    pub(crate) fn take(&mut self, chosen: &[String], holder: &str) -> Result<Vec<IpNet>, String> {
        let mut taken = Vec::new();
        let outcome = self.take_into(&mut taken, chosen, holder);
        if outcome.is_err() {
            self.release(&taken);
        }
        outcome.map(|()| taken)
    }

    fn take_into(&mut self, taken: &mut Vec<IpNet>, chosen: &[String], holder: &str) -> Result<(), String> {
        for text in chosen {
            taken.push(self.take_chosen(text, holder)?);
        }
        for family in Family::ALL {
            if self.subnets(family).next().is_some() && !taken.iter().any(|net| Family::of_net(net) == family)
            {
                taken.push(self.take_any(family, holder)?);
            }
        }
        Ok(())
    }

    /// Takes a free address of the family. The result has the mask length of its subnet.
    pub(crate) fn take_any(&mut self, family: Family, holder: &str) -> Result<IpNet, String> {
        let subnets: Vec<Subnet> = self.subnets(family).cloned().collect();
        for subnet in &subnets {
            if let Some(address) = self.next_free(subnet) {
                self.taken.insert(address, holder.into());
                self.last.insert(subnet.net, address);
                return Ok(with_mask(address, subnet));
            }
        }
        let full = subnets.iter().map(|subnet| {
            let net = subnet.range.unwrap_or(subnet.net);
            let hosts = subnet.hosts().count();
            format!("{net} ({hosts} of {hosts} in use)")
        });
        Err(format!("network {}: no free address in {}", self.name, full.collect::<Vec<_>>().join(", ")))
    }

    fn take_chosen(&mut self, text: &str, holder: &str) -> Result<IpNet, String> {
        let refuse = |reason: String| Err(format!("network {}: address {text} {reason}", self.name));
        let parsed = text.parse::<IpAddr>().or_else(|_| text.parse::<IpNet>().map(|net| net.addr()));
        let Ok(address) = parsed else { return refuse("is not an IP address".into()) };
        let Some(subnet) = self.state.subnets.iter().find(|subnet| subnet.net.contains(&address)).cloned()
        else {
            return refuse("is in none of its subnets".into());
        };
        if !Hosts::of_net(&subnet.net).contains(address) {
            return refuse(format!("belongs to the subnet {} itself", subnet.net));
        }
        if let Some(owner) = self.view.addresses().owner(self.network, address) {
            let container = describe_container(self.view, self.network, address, owner);
            return refuse(format!(
                "is in use by {}",
                container.unwrap_or_else(|| describe(self.view, owner))
            ));
        }
        if let Some(holder) = self.taken.get(&address) {
            return refuse(format!("is in use by {holder}"));
        }
        if self.is_used(&subnet, address) {
            return refuse("is in use".into());
        }
        // `last` stays: a chosen address does not change the turn.
        self.taken.insert(address, holder.into());
        Ok(with_mask(address, &subnet))
    }

    pub(crate) fn release(&mut self, addresses: &[IpNet]) {
        for address in addresses {
            self.taken.remove(&address.addr());
        }
        self.full.clear();
    }

    /// Looks at each address once at most. A subnet without a free one is searched only once in a plan.
    fn next_free(&mut self, subnet: &Subnet) -> Option<IpAddr> {
        if self.full.contains(&subnet.net) {
            return None;
        }
        let last = self
            .last
            .get(&subnet.net)
            .copied()
            .or_else(|| self.view.cursors().last_address(self.network, &subnet.net));
        let is_free = |address: &IpAddr| !self.chosen.contains(address) && !self.is_used(subnet, *address);
        let mut free = subnet.hosts().after(last).filter(is_free).peekable();
        let first = free.peek().copied();
        let free = free.find(|address| !self.stale.contains(address)).or(first);
        if free.is_none() {
            self.full.insert(subnet.net);
        }
        free
    }

    /// Also checks the gateway and the reserved addresses of the subnet itself: if the network is allocated in the same
    /// plan, the view does not have them yet.
    fn is_used(&self, subnet: &Subnet, address: IpAddr) -> bool {
        subnet.is_own(address)
            || self.taken.contains_key(&address)
            || self.view.addresses().owner(self.network, address).is_some()
    }
}

fn with_mask(address: IpAddr, subnet: &Subnet) -> IpNet {
    IpNet::new(address, subnet.net.prefix_len()).expect("the address is of the subnet's family")
}

/// Describes the owner of an address for users.
fn describe(view: &Tables, owner: &AddressOwner) -> String {
    match owner {
        AddressOwner::Task(id) => describe_task(view, id).unwrap_or_else(|| owner.to_string()),
        AddressOwner::Node(id) => {
            view.node(id).map_or_else(|| owner.to_string(), |node| format!("node {}", node.hostname()))
        }
        AddressOwner::Service(id) => view
            .service(id)
            .map_or_else(|| owner.to_string(), |service| format!("service {}", service.name())),
        AddressOwner::Gateway | AddressOwner::Reserved(_) => owner.to_string(),
    }
}

fn describe_container(
    view: &Tables,
    network: &NetworkId,
    address: IpAddr,
    owner: &AddressOwner,
) -> Option<String> {
    let AddressOwner::Node(node) = owner else { return None };
    let node = view.node(node)?;
    let container = node.containers.iter().find(|container| {
        container.network() == network
            && container.attachment.addresses.iter().any(|net| net.addr() == address)
    })?;
    Some(describe_attached(node, container))
}

/// A task keeps its addresses while its node is down. Then the node is named too, since the operator can repair it.
fn describe_task(view: &Tables, id: &TaskId) -> Option<String> {
    let task = view.task(id)?;
    let node = task.node.as_ref().and_then(|node| view.node(node));
    let down = node.filter(|node| node.status.state == NodeState::Down);
    let down = down.map(|node| format!(" on node {}, which is down", node.hostname())).unwrap_or_default();
    Some(format!("task {}{down}", task.annotations.name))
}

/// Describes the container for users. A node that is down is marked, since the operator can repair or remove it.
pub fn describe_attached(node: &Node, container: &ContainerAttachment) -> String {
    let down = if node.status.state == NodeState::Down { ", which is down" } else { "" };
    format!("container {} on node {}{down}", container.name, node.hostname())
}
