//! Checks the subnets that a user has chosen, and chooses the others. Pure.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use netdriver::SubnetPool;

use super::Error;
use super::network::Pool;
use super::numbers::{from_number, host_numbers, is_host_address};

/// The addresses of Docker's default pools, each with the prefix length of its subnets. Only the first networks get a /16 as in
/// Docker, which has room for 31 in all. A /22 is about as large as a bridge can be, since that takes 1,023 devices.
const POOLS: [(Ipv4Net, u8); 5] = [
    (Ipv4Net::new_assert(Ipv4Addr::new(172, 17, 0, 0), 16), 16),
    (Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 15), 16),
    (Ipv4Net::new_assert(Ipv4Addr::new(172, 20, 0, 0), 14), 22),
    (Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 13), 22),
    (Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16), 22),
];

pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

/// The first subnet that overlaps none of `used`: of the operator's `pools`, or else of the default ones. Pools with a single
/// subnet are meant for the swarm's gateway bridge alone.
pub fn choose_ipv4(pools: &[SubnetPool], used: &[IpNet]) -> Option<IpNet> {
    let of_operator = || pools.iter().flat_map(SubnetPool::subnets).map(IpNet::V4);
    if of_operator().nth(1).is_some() {
        return first_free(of_operator(), used);
    }
    let subnets = POOLS.iter().flat_map(|(base, size)| base.subnets(*size).into_iter().flatten());
    first_free(subnets.map(IpNet::V4), used)
}

/// The first such /64 of the machine's unique local addresses (RFC 4193), whose global id is taken from `random`.
pub fn choose_ipv6(random: [u8; 32], used: &[IpNet]) -> Option<IpNet> {
    let mut octets = [0; 16];
    octets[0] = 0xfd;
    octets[1..6].copy_from_slice(&random[..5]);
    let prefix = Ipv6Net::new_assert(Ipv6Addr::from(octets), 48);
    // A route to all unique local addresses says nothing about this random prefix.
    let used = Vec::from_iter(used.iter().copied().filter(|net| net.prefix_len() >= prefix.prefix_len()));
    first_free(prefix.subnets(64).into_iter().flatten().map(IpNet::V6), &used)
}

fn first_free(mut subnets: impl Iterator<Item = IpNet>, used: &[IpNet]) -> Option<IpNet> {
    subnets.find(|subnet| !used.iter().any(|other| overlap(subnet, other)))
}

pub fn check(pools: &[Pool]) -> Result<(), Error> {
    for (index, pool) in pools.iter().enumerate() {
        let invalid = |reason| Error::Invalid(format!("invalid subnet {}: {reason}", pool.subnet));
        check_pool(pool).map_err(invalid)?;
        if let Some(other) = pools[..index].iter().find(|other| overlap(&other.subnet, &pool.subnet)) {
            return Err(invalid(format!("it overlaps {} of the same network", other.subnet)));
        }
    }
    Ok(())
}

fn check_pool(pool: &Pool) -> Result<(), String> {
    let (subnet, first) = (pool.subnet, pool.subnet.network());
    if subnet != subnet.trunc() {
        return Err(format!("it should be {}", subnet.trunc()));
    }
    if first.is_unspecified() || first.is_loopback() || first.is_multicast() || first != first.to_canonical()
    {
        return Err("its addresses are not for hosts".to_owned());
    }
    if subnet.prefix_len() == subnet.max_prefix_len() {
        return Err("it has no room for a gateway and a container".to_owned());
    }
    if let Some(range) = pool.range.filter(|range| !subnet.contains(range)) {
        return Err(format!("it does not contain the ip-range {range}"));
    }
    let gateway = pool.gateway.map(|address| ("gateway", address));
    let mut addresses =
        gateway.into_iter().chain(pool.reserved.values().map(|address| ("auxiliary address", *address)));
    match addresses.find(|(_, address)| !is_host_address(subnet, *address)) {
        Some((role, address)) => Err(format!("the {role} {address} is not one of its host addresses")),
        None => Ok(()),
    }
}

/// Gives a pool without a gateway its first address that is not reserved, within its range as in Docker.
pub fn with_gateway(pool: Pool) -> Result<Pool, Error> {
    let mut free = host_numbers(pool.subnet, pool.range).map(from_number);
    let gateway =
        pool.gateway.or_else(|| free.find(|address| !pool.reserved.values().any(|other| other == address)));
    match gateway {
        Some(_) => Ok(Pool { gateway, ..pool }),
        None => {
            Err(Error::Invalid(format!("invalid subnet {}: no address is left for the gateway", pool.subnet)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nets(text: &str) -> Vec<IpNet> {
        text.split_whitespace().map(|net| net.parse().unwrap()).collect()
    }

    #[test]
    fn chosen_subnets_avoid_those_in_use() {
        let choose = |used| choose_ipv4(&[], &nets(used)).map(|net| net.to_string());
        assert_eq!(choose("10.0.0.0/8").unwrap(), "172.17.0.0/16");
        assert_eq!(choose("172.17.0.0/16 172.18.3.4/32").unwrap(), "172.19.0.0/16");
        assert_eq!(choose("172.16.0.0/12 192.168.1.0/24").unwrap(), "192.168.4.0/22");
        assert_eq!(choose("172.16.0.0/12 192.168.0.0/16"), None);
        let chosen = choose_ipv6([1; 32], &nets("fc00::/7 fd01:101:101::/64")).unwrap();
        assert_eq!(chosen.to_string(), "fd01:101:101:1::/64");
    }

    #[test]
    fn there_is_room_for_hundreds_of_networks_unless_the_operator_sets_other_pools() {
        let all = |pool: &str| {
            let (pools, mut used) = (Vec::from_iter(SubnetPool::parse(pool)), Vec::new());
            while let Some(subnet) = choose_ipv4(&pools, &used).filter(|_| used.len() < 200) {
                used.push(subnet);
            }
            used
        };
        assert_eq!(all("").len(), 200);
        assert_eq!(all("base=10.7.0.0/23,size=24"), nets("10.7.0.0/24 10.7.1.0/24"));
        assert_eq!(all("base=10.7.0.0/24")[0], nets("172.17.0.0/16")[0]);
    }

    #[test]
    fn wrong_pools_are_named() {
        let pool = |subnet| Pool { subnet: nets(subnet)[0], ..Pool::default() };
        let with = |gateway: &str| Pool { gateway: gateway.parse().ok(), ..pool("10.1.0.0/24") };
        for (pools, reason) in [
            (vec![pool("10.1.0.7/24")], "it should be 10.1.0.0/24"),
            (vec![pool("127.0.0.0/8")], "not for hosts"),
            (vec![pool("10.1.0.0/32")], "no room"),
            (vec![pool("10.1.0.0/24"), pool("10.0.0.0/8")], "overlaps 10.1.0.0/24"),
            (vec![with("10.1.0.255")], "gateway 10.1.0.255"),
            (vec![with("::ffff:10.1.0.1")], "gateway ::ffff:10.1.0.1"),
            (vec![Pool { range: Some(nets("10.2.0.0/25")[0]), ..with("") }], "ip-range 10.2.0.0/25"),
        ] {
            assert!(check(&pools).unwrap_err().to_string().contains(reason), "{reason}");
        }
    }
}
