//! Chooses the subnet of the gateway bridge, so that the node and its tasks reach all other networks as before.
//!
//! Pure. A subnet that is in use stays as long as it can, since another one interrupts the outbound connections of
//! tasks.

use std::fmt;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

/// The longest prefix of a subnet: it has room for the bridge and five tasks.
const MAX_PREFIX: u8 = 29;

/// A part of the IPv4 address space that is divided into subnets of one size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubnetPool {
    base: Ipv4Net,
    /// The prefix length of the subnets.
    size: u8,
}

/// The first subnet is the one that earlier versions always used. The others begin in the middle, since Docker gives
/// its networks the lowest ones that are free.
pub const DEFAULT_POOLS: [SubnetPool; 4] = [
    SubnetPool { base: Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 16), size: 16 },
    SubnetPool { base: Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 13), size: 16 },
    SubnetPool { base: Ipv4Net::new_assert(Ipv4Addr::new(172, 20, 0, 0), 14), size: 16 },
    SubnetPool { base: Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16), size: 20 },
];

impl SubnetPool {
    /// `size` is the prefix length of the subnets, at most 29. `None` if the pool has no such subnet, or if its
    /// addresses are not for hosts.
    pub fn new(base: Ipv4Net, size: u8) -> Option<Self> {
        let first = base.network();
        let is_special = first.is_loopback()
            || first.is_link_local()
            || first.octets()[0] == 0
            || first.octets()[0] >= 224;
        let is_valid = !is_special && (base.prefix_len()..=MAX_PREFIX).contains(&size);
        is_valid.then_some(Self { base: base.trunc(), size })
    }

    /// Reads a pool as Docker writes it, `base=<subnet>,size=<prefix length>`. Without a size, the pool is one subnet.
    pub fn parse(text: &str) -> Option<Self> {
        let (mut base, mut size) = (None, None);
        for part in text.split(',') {
            match part.trim().split_once('=')? {
                ("base", net) => base = Some(net.parse::<Ipv4Net>().ok()?),
                ("size", bits) => size = Some(bits.parse::<u8>().ok()?),
                _ => return None,
            }
        }
        let base = base?;
        Self::new(base, size.unwrap_or(base.prefix_len()))
    }

    pub fn subnets(&self) -> impl Iterator<Item = Ipv4Net> + use<> {
        self.base.subnets(self.size).into_iter().flatten()
    }
}

impl fmt::Display for SubnetPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.base.fmt(f)
    }
}

/// A network that the node reaches without the gateway bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OtherNetwork {
    pub net: Ipv4Net,
    /// The node is in the network, and does not reach it through a router.
    pub is_direct: bool,
}

/// The part of another network that cannot be reached while the gateway has a subnet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Nothing,
    /// A part of what is behind a router. Many hosts have a route to all private addresses, and use few of them.
    BehindRouter,
    /// Neighbours of the node, or all of a network.
    Network,
}

fn loss(subnet: &Ipv4Net, other: &OtherNetwork) -> Loss {
    let is_part = other.net.contains(subnet);
    if subnet.contains(&other.net) || is_part && other.is_direct {
        Loss::Network
    } else if is_part {
        Loss::BehindRouter
    } else {
        Loss::Nothing
    }
}

/// The subnet for the gateway: `current` as long as it is one of the pools' and no network needs its addresses, else
/// the first free one. `None` if there is none.
pub fn choose(pools: &[SubnetPool], current: Option<Ipv4Net>, others: &[OtherNetwork]) -> Option<Ipv4Net> {
    let candidates = || pools.iter().flat_map(SubnetPool::subnets);
    let at_most = |most: Loss| move |subnet: &Ipv4Net| others.iter().all(|other| loss(subnet, other) <= most);
    let current = current.filter(|current| candidates().any(|subnet| subnet == *current));
    let current = current.filter(at_most(Loss::BehindRouter));
    let free = || candidates().find(at_most(Loss::Nothing));
    current.or_else(free).or_else(|| candidates().find(at_most(Loss::BehindRouter)))
}

/// The subnet that the gateway has in the kernel: that of the bridge's `address`, or else the one of the pools in which
/// the sandboxes have their addresses.
pub fn in_use(pools: &[SubnetPool], address: Option<Ipv4Net>, sandboxes: &[Ipv4Addr]) -> Option<Ipv4Net> {
    let of_sandboxes = || {
        let first = sandboxes.first()?;
        pools.iter().flat_map(SubnetPool::subnets).find(|subnet| subnet.contains(first))
    };
    address.map(|address| address.trunc()).or_else(of_sandboxes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    fn direct(text: &str) -> OtherNetwork {
        OtherNetwork { net: net(text), is_direct: true }
    }

    fn routed(text: &str) -> OtherNetwork {
        OtherNetwork { net: net(text), is_direct: false }
    }

    fn chosen(current: Option<&str>, others: &[OtherNetwork]) -> String {
        choose(&DEFAULT_POOLS, current.map(net), others).unwrap().to_string()
    }

    #[test]
    fn a_subnet_that_the_host_uses_is_left_alone() {
        assert_eq!(chosen(None, &[direct("192.168.77.0/24")]), "172.18.0.0/16");
        for taken in ["172.18.0.0/16", "172.18.5.0/24", "172.18.5.7/32"] {
            assert_eq!(chosen(None, &[routed(taken)]), "172.24.0.0/16", "{taken}");
            assert_eq!(chosen(Some("172.18.0.0/16"), &[routed(taken)]), "172.24.0.0/16", "{taken}");
        }
        assert_eq!(chosen(None, &[direct("172.16.0.0/12"), direct("192.168.0.0/24")]), "192.168.16.0/20");
    }

    #[test]
    fn a_subnet_in_use_moves_only_if_it_must() {
        assert_eq!(chosen(Some("172.25.0.0/16"), &[direct("172.24.0.0/16")]), "172.25.0.0/16");
        assert_eq!(chosen(Some("172.18.0.0/16"), &[routed("172.16.0.0/12")]), "172.18.0.0/16");
        assert_eq!(chosen(Some("172.18.0.0/16"), &[direct("172.16.0.0/12")]), "192.168.0.0/20");
        assert_eq!(chosen(Some("10.9.0.0/16"), &[]), "172.18.0.0/16", "the operator has set other pools");
    }

    #[test]
    fn behind_a_router_to_all_private_addresses_there_is_still_a_subnet() {
        let everything = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"].map(routed);
        assert_eq!(chosen(None, &everything), "172.18.0.0/16");
        let pool = SubnetPool::new(net("10.7.0.0/24"), 24).unwrap();
        assert_eq!(choose(&[pool], None, &[direct("10.7.0.128/25")]), None);
    }

    #[test]
    fn the_subnet_in_use_is_found_without_the_bridge() {
        let sandbox = [Ipv4Addr::new(172, 25, 0, 2)];
        assert_eq!(in_use(&DEFAULT_POOLS, Some(net("172.18.0.1/16")), &sandbox), Some(net("172.18.0.0/16")));
        assert_eq!(in_use(&DEFAULT_POOLS, None, &sandbox), Some(net("172.25.0.0/16")));
        assert_eq!(in_use(&DEFAULT_POOLS, None, &[]), None);
    }

    #[test]
    fn pools_have_subnets_for_hosts() {
        for (base, size) in [
            ("10.0.0.0/24", 23),
            ("10.0.0.0/24", 30),
            ("127.0.0.0/8", 16),
            ("224.0.0.0/4", 16),
            ("0.0.0.0/0", 16),
        ] {
            assert_eq!(SubnetPool::new(net(base), size), None, "{base} {size}");
        }
        assert!(SubnetPool::new(net("10.0.0.0/29"), 29).is_some());
    }

    #[test]
    fn pools_are_written_as_in_docker() {
        let pool = SubnetPool::new(net("172.30.0.0/16"), 24);
        assert_eq!(SubnetPool::parse("base=172.30.0.0/16,size=24"), pool);
        assert_eq!(SubnetPool::parse("size=24, base=172.30.0.0/16"), pool);
        assert_eq!(SubnetPool::parse("base=172.30.0.0/24"), SubnetPool::new(net("172.30.0.0/24"), 24));
        for wrong in [
            "",
            "172.30.0.0/16",
            "size=24",
            "base=172.30.0.0/16,size=8",
            "base=fd00::/48,size=64",
            "base=10.0.0.0/8,mask=9",
        ] {
            assert_eq!(SubnetPool::parse(wrong), None, "{wrong}");
        }
    }

    prop_compose! {
        fn any_other()(address in any::<[u8; 2]>(), prefix in 8..=32_u8, is_direct in any::<bool>()) -> OtherNetwork {
            let first = if address[0] % 2 == 0 { [172, 16 + address[0] % 16] } else { [192, 168] };
            let address = Ipv4Addr::new(first[0], first[1], address[1], 0);
            OtherNetwork { net: Ipv4Net::new_assert(address, prefix).trunc(), is_direct }
        }
    }

    proptest! {
        #[test]
        fn a_choice_takes_no_network_and_stays(others in prop::collection::vec(any_other(), 0..40)) {
            if let Some(subnet) = choose(&DEFAULT_POOLS, None, &others) {
                prop_assert!(others.iter().all(|other| loss(&subnet, other) < Loss::Network));
                prop_assert_eq!(choose(&DEFAULT_POOLS, Some(subnet), &others), Some(subnet));
            }
        }
    }
}
