//! Chooses the VXLAN network identifiers (VNI) and subnets of networks.
//!
//! A subnet from the swarm's pools overlaps neither another network nor the address block around a route that a node
//! has reported: a task must be able to reach through its node what the node reaches. A route to a whole pool
//! or more is ignored, as it does not show which part of the pool is in use. A subnet that a user has chosen is not
//! compared with routes.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use proto::capabilities::Capability;
use proto::model::{
    Cluster, ClusterId, DEFAULT_ADDRESS_POOL, DriverState, FLOATING_ADDRESSES, Family, Hosts,
    IPV6_SUBNET_SIZE, IpamConfig, MAX_IPV4_MASK, MAX_VNI, Network, NetworkState, Node, Subnet, VXLAN_ID_LIST,
    number,
};
use raft_store::Tables;

/// The first identifier that is allocated, as in SwarmKit: lower ones are often used by other programs.
const FIRST_VNI: u32 = 4097;

/// The mask length of a block of unique local addresses (RFC 4193, section 3.1).
const UNIQUE_LOCAL_MASK: u8 = 48;

/// The block around a route has the pool's prefix length plus these bits: /16 in the default pool.
const SURROUNDINGS_BITS: u8 = 8;

/// A part of the reserved range 240.0.0.0/4 (RFC 1112), which Linux can use but no router forwards.
const UNROUTED_POOL: IpNet = IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(248, 0, 0, 0)), 8);

/// Allocates networks during a plan: what it has allocated counts as in use.
pub(super) struct NetworkAllocator<'a> {
    view: &'a Tables,
    taken_vnis: HashSet<u32>,
    last_vni: u32,
    taken_subnets: Vec<IpNet>,
    /// The last subnet that this plan took from each pool: below it nothing is free.
    last_subnets: BTreeMap<IpNet, IpNet>,
}

impl<'a> NetworkAllocator<'a> {
    pub(super) fn new(view: &'a Tables) -> Self {
        Self {
            view,
            taken_vnis: HashSet::new(),
            last_vni: view.cursors().last_vni(),
            taken_subnets: Vec::new(),
            last_subnets: BTreeMap::new(),
        }
    }

    pub(super) fn allocate(&mut self, network: &Network) -> Result<NetworkState, String> {
        let with_name = |reason: String| format!("network {}: {reason}", network.name());
        let driver = match network.spec.is_node_local() {
            true => DriverState::NodeLocal,
            false => DriverState::Overlay { vni: self.choose_vni(network).map_err(with_name)? },
        };
        let mut subnets: Vec<Subnet> = network.spec.ipam.iter().map(subnet).collect();
        for family in families(network) {
            if subnets.iter().all(|subnet| Family::of_net(&subnet.net) != family) {
                let for_ingress =
                    (network.spec.ingress && family == Family::V4).then(|| self.subnet_for_ingress());
                let net = for_ingress
                    .flatten()
                    .map_or_else(|| self.subnet_from_pools(family), Ok)
                    .map_err(with_name)?;
                // IPv4 comes first: the bridge's MAC address is derived from the first subnet's gateway.
                let position = if family == Family::V4 { 0 } else { subnets.len() };
                subnets.insert(position, subnet(&default_config(net)));
            }
        }
        if let DriverState::Overlay { vni } = driver {
            self.taken_vnis.insert(vni);
            if !network.spec.driver.options.contains_key(VXLAN_ID_LIST) {
                self.last_vni = vni;
            }
        }
        self.taken_subnets.extend(subnets.iter().map(|subnet| subnet.net));

        let mut options = network.spec.driver.options.clone();
        let knows_floating =
            |node: &Node| node.can(Capability::FloatingAddresses) || !node.can(Capability::Multicast);
        if network.spec.has_multicast() && self.view.nodes().iter().all(|node| knows_floating(node)) {
            options.insert(FLOATING_ADDRESSES.into(), true.to_string());
        }
        Ok(NetworkState { driver, subnets, options })
    }

    /// Returns the identifier that the user has chosen. Without one, identifiers are allocated in turn, so that a
    /// released one is reused as late as possible.
    fn choose_vni(&self, network: &Network) -> Result<u32, String> {
        let is_free =
            |vni: &u32| self.view.networks().vni_owner(*vni).is_none() && !self.taken_vnis.contains(vni);
        let chosen = network.spec.driver.options.get(VXLAN_ID_LIST);
        if let Some(vni) = chosen.and_then(|list| list.split(',').next()?.trim().parse().ok()) {
            let refusal = || format!("VXLAN network identifier {vni} is already in use");
            return is_free(&vni).then_some(vni).ok_or_else(refusal);
        }
        let next = (self.last_vni + 1).max(FIRST_VNI);
        let mut in_turn = (next..=MAX_VNI).chain(FIRST_VNI..=MAX_VNI);
        in_turn.find(is_free).ok_or_else(|| "all VXLAN network identifiers are in use".into())
    }

    /// Takes the lowest free subnet of the swarm's pools.
    fn subnet_from_pools(&mut self, family: Family) -> Result<IpNet, String> {
        let cluster = self.view.cluster().ok_or("the swarm has no address pools")?;
        let pools = pools(cluster, family);
        let mask = |pool: &IpNet| match family {
            Family::V4 => cluster.subnet_size.clamp(pool.prefix_len(), MAX_IPV4_MASK.max(pool.prefix_len())),
            Family::V6 => IPV6_SUBNET_SIZE.max(pool.prefix_len()),
        };
        for pool in &pools {
            if let Some(net) = self.lowest_free(pool, mask(pool)) {
                self.last_subnets.insert(*pool, net);
                return Ok(net);
            }
        }
        let mask = pools.first().map_or(0, mask);
        let shown: Vec<String> = pools.iter().map(ToString::to_string).collect();
        let has_routes = pools.iter().any(|pool| self.routes_in(pool).next().is_some());
        let note = if has_routes { ", beside what networks and the nodes' own routes use" } else { "" };
        Err(format!("no free subnet of size /{mask} in {}{note}", shown.join(", ")))
    }

    /// Takes a sixteenth of a pool, /16 at most, since the tasks of all services with ports share it. Each node gets a route
    /// to it. So unless an admin has set pools aside, it comes from a range that no node can have reached before.
    fn subnet_for_ingress(&self) -> Option<IpNet> {
        let cluster = self.view.cluster()?;
        let overlaps = |a: &IpNet, b: &IpNet| a.contains(b) || b.contains(a);
        let mut pools = pools(cluster, Family::V4);
        if pools == [DEFAULT_ADDRESS_POOL] {
            pools = vec![UNROUTED_POOL];
        }

        pools.iter().rev().find_map(|pool| {
            let mask = (pool.prefix_len() + 4).max(16).min(cluster.subnet_size).max(pool.prefix_len());
            let mut used = self.taken_subnets.clone();
            used.extend(self.routes_in(pool));
            let is_free = |net: &IpNet| {
                self.view.networks().overlapping_subnet(net).is_none()
                    && !used.iter().any(|other| overlaps(net, other))
            };
            pool.subnets(mask).ok()?.filter(is_free).last()
        })
    }

    /// The routes to a part of the pool, each with its surroundings.
    fn routes_in<'b>(&'b self, pool: &'b IpNet) -> impl Iterator<Item = IpNet> {
        let routes = self.view.nodes().route_destinations();
        let inside = routes.filter(move |route| pool.contains(*route) && *route != pool);
        inside.map(move |route| with_surroundings(route, pool))
    }

    /// Finds the lowest free subnet in one pass over what is in use, which is in order.
    fn lowest_free(&self, pool: &IpNet, mask: u8) -> Option<IpNet> {
        let family = Family::of_net(pool);
        let size = 1u128 << (family.bits() - mask);
        let align = |address: u128| address.div_ceil(size) * size;
        let (pool_start, pool_end) = bounds(pool);
        let mut start = align(self.last_subnets.get(pool).map_or(pool_start, |last| bounds(last).1 + 1));
        let mut in_plan: Vec<(u128, u128)> =
            self.taken_subnets.iter().filter(is_of(family)).map(bounds).collect();
        in_plan.extend(self.routes_in(pool).map(|route| bounds(&route)));
        in_plan.sort_unstable();
        let in_view =
            self.view.networks().subnets_in_use().map(|(net, _)| net).filter(is_of(family)).map(bounds);
        for (first, last) in merge(in_view, in_plan.into_iter()) {
            if first >= start + size {
                break;
            }
            if last >= start {
                start = align(last + 1);
            }
        }
        let fits = start + (size - 1) <= pool_end;
        fits.then(|| IpNet::new(family.address(start), mask).ok())?
    }
}

/// A node in a cloud reaches the other subnets of its VPC by its default route, and they are usually in the same /16. In a
/// smaller pool the block is smaller, so that a few routes cannot use the pool up.
fn with_surroundings(route: &IpNet, pool: &IpNet) -> IpNet {
    let mask = route.prefix_len().min(pool.prefix_len() + SURROUNDINGS_BITS);
    IpNet::new_assert(route.addr(), mask).trunc()
}

/// Every network has IPv4, as in SwarmKit.
fn families(network: &Network) -> impl Iterator<Item = Family> {
    let ipv6 = network.spec.ipv6;
    Family::ALL.into_iter().filter(move |family| ipv6 || *family == Family::V4)
}

/// The swarm's pools of the family. Without an IPv6 pool it is a block of unique local addresses that is derived from
/// the cluster's id, so that each swarm has its own block and all its managers agree on it.
fn pools(cluster: &Cluster, family: Family) -> Vec<IpNet> {
    let pools: Vec<IpNet> = cluster.default_address_pools.iter().filter(is_of(family)).copied().collect();
    if pools.is_empty() && family == Family::V6 { vec![unique_local(&cluster.id)] } else { pools }
}

/// The prefix `fd` and 40 bits that are as good as random (RFC 4193, section 3.2.2).
fn unique_local(cluster: &ClusterId) -> IpNet {
    let digest = ring::digest::digest(&ring::digest::SHA256, cluster.as_str().as_bytes());
    let mut octets = [0; 16];
    octets[0] = 0xfd;
    octets[1..6].copy_from_slice(&digest.as_ref()[..5]);
    Ipv6Net::new_assert(Ipv6Addr::from(octets), UNIQUE_LOCAL_MASK).into()
}

fn is_of(family: Family) -> impl Fn(&&IpNet) -> bool {
    move |net| Family::of_net(net) == family
}

/// The first and the last address of the subnet.
fn bounds(net: &IpNet) -> (u128, u128) {
    (number(net.network()), number(net.broadcast()))
}

/// Merges two ordered sequences into one.
fn merge<T: Ord>(a: impl Iterator<Item = T>, b: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let (mut a, mut b) = (a.peekable(), b.peekable());
    std::iter::from_fn(move || match (a.peek(), b.peek()) {
        (Some(x), Some(y)) if x > y => b.next(),
        (None, _) => b.next(),
        _ => a.next(),
    })
}

fn default_config(subnet: IpNet) -> IpamConfig {
    IpamConfig { subnet, range: None, gateway: None, reserved: BTreeMap::new() }
}

/// The gateway is the first address that is not reserved, unless the user has chosen one.
fn subnet(config: &IpamConfig) -> Subnet {
    let net = config.subnet.trunc();
    let is_reserved = |address: &IpAddr| config.reserved.values().any(|reserved| reserved == address);
    let first = || Hosts::of_net(&net).iter().find(|address| !is_reserved(address)).unwrap_or(net.addr());
    let gateway = config.gateway.unwrap_or_else(first);
    Subnet { net, range: config.range, gateway, reserved: config.reserved.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_swarm_has_a_block_of_its_own() {
        let (one, other) = (unique_local(&"one".into()), unique_local(&"other".into()));
        assert_eq!(one, unique_local(&"one".into()));
        assert_ne!(one, other);
        for block in [one, other] {
            assert_eq!(block, block.trunc());
            assert!(block.prefix_len() == 48 && block.to_string().starts_with("fd"), "{block}");
        }
    }
}
