//! The networks and containers in memory, with the indexes that follow from them. Pure.
//!
//! Endpoints and addresses refer to a network by its name. So a stopped container keeps its fixed address on a network that is removed
//! and created again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use super::Error;
use super::addresses::Addresses;
use super::container::{Container, EndpointConfig, Lease, Leases};
use super::network::{BRIDGE, Network};
use super::options::Settings;
use super::ports::HostPorts;
use crate::network_config::LocalNetwork;

pub struct Instance {
    pub entry: Entry,
    /// By the ids of their sandboxes.
    pub members: BTreeMap<String, NodeLocalMember>,
}

pub struct NodeLocalMember {
    pub lease: Lease,
    /// An earlier process has stored the member, and its owner has not adopted it.
    pub is_stray: bool,
}

#[derive(Default)]
pub struct State {
    /// By their names.
    pub networks: BTreeMap<String, Entry>,
    /// By their ids.
    pub containers: BTreeMap<String, Slot>,
    /// The networks of the swarm with a node-local driver, by their ids.
    pub instances: BTreeMap<String, Instance>,
    pub ports: HostPorts,
    /// The default bridge is in the kernel, so its subnet cannot change any more.
    pub is_bridge_in_use: bool,
    /// The ids of the containers with a lease, by the name of the network.
    members: BTreeMap<String, BTreeSet<String>>,
    addresses: BTreeMap<String, Addresses>,
}

/// A network with what follows from its spec.
#[derive(Debug, Clone)]
pub struct Entry {
    pub network: Arc<Network>,
    pub kernel: Option<Arc<LocalNetwork>>,
    pub settings: Settings,
}

#[derive(Clone, Default)]
pub struct Slot {
    pub container: Arc<Container>,
    /// None while the container is not started.
    pub leases: Option<Arc<Leases>>,
    /// The changes to one container are made one after the other.
    pub turn: Arc<tokio::sync::Mutex<()>>,
}

impl Entry {
    pub fn new(network: Network) -> Result<Self, Error> {
        let (kernel, settings) = network.to_kernel()?;
        Ok(Self { network: Arc::new(network), kernel: kernel.map(Arc::new), settings })
    }
}

impl State {
    /// Finds a network by its name, else by its id or the beginning of that.
    pub fn find(&self, wanted: &str) -> Result<&Entry, Error> {
        if let Some(entry) = self.networks.get(wanted) {
            return Ok(entry);
        }
        let mut found =
            self.networks.values().filter(|entry| !wanted.is_empty() && entry.network.id.starts_with(wanted));
        match (found.next(), found.count()) {
            (Some(entry), 0) => Ok(entry),
            (Some(_), more) => {
                Err(Error::Invalid(format!("network {wanted} is ambiguous ({} matches found)", more + 1)))
            }
            (None, _) => Err(Error::NoSuchNetwork(wanted.to_owned())),
        }
    }

    /// Like [`find`](Self::find), but a whole id wins over another network's name, as in Docker. Endpoints must not use this.
    pub fn find_by_id_first(&self, wanted: &str) -> Result<&Entry, Error> {
        self.networks.values().find(|entry| entry.network.id == wanted).map_or_else(|| self.find(wanted), Ok)
    }

    pub fn insert(&mut self, entry: Entry) {
        self.networks.insert(entry.network.name().to_owned(), entry);
    }

    /// The networks that the kernel is to have also without containers.
    pub fn kept(&self) -> Vec<Arc<LocalNetwork>> {
        let kept = self.networks.iter().filter(|(name, _)| *name != BRIDGE || self.is_bridge_in_use);
        let instances = self.instances.values().map(|instance| &instance.entry);
        kept.map(|(_, entry)| entry).chain(instances).filter_map(|entry| entry.kernel.clone()).collect()
    }

    /// The subnets that the built-in IPAM has given out, each with the name of its network.
    pub fn subnets(&self) -> impl Iterator<Item = (&str, IpNet)> {
        let specs = self.networks.values().map(|entry| &entry.network.spec);
        let specs = specs.filter(|spec| !spec.config_only && !spec.has_ipam_plugin());
        specs.flat_map(|spec| spec.pools.iter().map(|pool| (spec.name.as_str(), pool.subnet)))
    }

    pub fn members(&self, network: &str) -> impl Iterator<Item = &String> {
        self.members.get(network).into_iter().flatten()
    }

    pub fn name_of<'a>(&'a self, container: &'a str) -> &'a str {
        self.containers.get(container).map_or(container, |slot| &slot.container.name)
    }

    /// Adds or changes a container, and with it its claims to addresses.
    pub fn set_container(&mut self, id: &str, container: Arc<Container>) {
        let slot = self.containers.entry(id.to_owned()).or_default();
        let old = std::mem::replace(&mut slot.container, container.clone());
        for (container, change) in
            [(old, Addresses::unclaim as fn(&mut _, _, &_, _)), (container, Addresses::claim)]
        {
            for endpoint in &container.endpoints {
                for address in endpoint.config.fixed_addresses() {
                    self.change_addresses(endpoint.network(), |all| change(all, address, id, endpoint.since));
                }
            }
        }
    }

    pub fn remove_container(&mut self, id: &str) {
        self.set_container(id, Arc::default());
        self.containers.remove(id);
    }

    /// Takes over what an earlier process has given to a container.
    pub fn restore_leases(&mut self, id: &str, leases: Leases) {
        let local = leases.networks.iter().filter(|(_, lease)| lease.overlay.is_none());
        local.for_each(|(network, lease)| self.join(id, network, lease));
        self.ports.take(id, &leases.ports);
        self.is_bridge_in_use |= leases.networks.contains_key(BRIDGE);
        self.containers.entry(id.to_owned()).or_default().leases = Some(Arc::new(leases));
    }

    /// The addresses that the built-in IPAM has for an endpoint, one of each family of the network.
    pub fn choose_addresses(&self, config: &EndpointConfig, network: &Network) -> Result<Vec<IpNet>, Error> {
        let none = Addresses::default();
        let addresses = self.addresses.get(network.name()).unwrap_or(&none);
        let choose = |is_ipv6| {
            let mut pools = network.spec.pools.iter().filter(|pool| pool.is_ipv6() == is_ipv6);
            let chosen = match config.fixed_address(is_ipv6) {
                Some(fixed) => network.pool_of(fixed).map(|pool| pool.with_prefix(fixed)),
                None => pools.find_map(|pool| Some(pool.with_prefix(addresses.first_free(pool)?))),
            };
            let family = if is_ipv6 { "IPv6" } else { "IPv4" };
            chosen.ok_or_else(|| Error::NoAddressLeft { family, network: network.name().to_owned() })
        };
        network.spec.families().map(choose).collect()
    }

    /// Fails if the address belongs to another container.
    pub fn check_free(&self, id: &str, network: &str, address: IpAddr) -> Result<(), Error> {
        let holder = self.addresses.get(network).and_then(|addresses| addresses.holder(address));
        holder.filter(|holder| *holder != id).map_or(Ok(()), |holder| {
            let holder = format!("container {}", self.name_of(holder));
            Err(Error::AddressInUse { address, network: network.to_owned(), holder })
        })
    }

    /// From now on, the network cannot be removed and the addresses of the lease are in use.
    pub fn join(&mut self, id: &str, network: &str, lease: &Lease) {
        self.members.entry(network.to_owned()).or_default().insert(id.to_owned());
        self.change_addresses(network, |all| lease.addresses.iter().for_each(|net| all.take(net.addr(), id)));
    }

    pub fn leave(&mut self, id: &str, network: &str, lease: &Lease) {
        if self.members.get_mut(network).is_some_and(|members| members.remove(id) && members.is_empty()) {
            self.members.remove(network);
        }
        self.change_addresses(network, |all| {
            lease.addresses.iter().for_each(|net| all.release(net.addr(), id));
        });
    }

    fn change_addresses(&mut self, network: &str, change: impl FnOnce(&mut Addresses)) {
        let addresses = self.addresses.entry(network.to_owned()).or_default();
        change(addresses);
        if addresses.is_empty() {
            self.addresses.remove(network);
        }
    }
}
