//! Address pools, subnet size and VXLAN port of a swarm: the defaults for networks that do not choose their own.

use ipnet::IpNet;
use proto::model::{DEFAULT_ADDRESS_POOL, DEFAULT_VXLAN_PORT, IPV6_SUBNET_SIZE};

use crate::error::Error;
use crate::rules::validate;

/// The mask length of IPv4 subnets, as in Docker.
const DEFAULT_SUBNET_SIZE: u8 = 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkDefaults {
    /// The pools from which subnets are taken. Without an IPv6 pool the swarm uses a block of its own.
    pub pools: Vec<IpNet>,
    /// The mask length of IPv4 subnets.
    pub subnet_size: u8,
    pub vxlan_port: u16,
}

impl Default for NetworkDefaults {
    fn default() -> Self {
        Self {
            pools: vec![DEFAULT_ADDRESS_POOL],
            subnet_size: DEFAULT_SUBNET_SIZE,
            vxlan_port: DEFAULT_VXLAN_PORT,
        }
    }
}

impl NetworkDefaults {
    /// Replaces the IPv4 pools if `pools` has any, and adds the IPv6 ones.
    #[must_use]
    pub fn with_pools(mut self, pools: Vec<IpNet>) -> Self {
        let has_v4 = pools.iter().any(|pool| pool.addr().is_ipv4());
        self.pools.retain(|_| !has_v4);
        self.pools.extend(pools);
        self
    }

    pub fn check(&self) -> Result<(), Error> {
        for (i, pool) in self.pools.iter().enumerate() {
            validate::subnet("default_addr_pool", *pool)?;
            let size = if pool.addr().is_ipv4() { self.subnet_size } else { IPV6_SUBNET_SIZE };
            if pool.prefix_len() > size {
                let remedy = format!("a subnet with a mask of {size} bits does not fit into it");
                return Err(Error::invalid("default_addr_pool", pool, remedy));
            }
            let overlaps = |other: &&IpNet| other.contains(pool) || pool.contains(*other);
            if let Some(other) = self.pools[..i].iter().find(overlaps) {
                return Err(Error::invalid("default_addr_pool", pool, format!("it overlaps {other}")));
            }
        }
        if !(8..=30).contains(&self.subnet_size) {
            let remedy = "8 to 30 bits are allowed";
            return Err(Error::invalid("default_addr_pool_mask_length", self.subnet_size, remedy));
        }
        // As in Docker: neither system ports nor those that the kernel assigns to outgoing connections.
        if !(1024..=49151).contains(&self.vxlan_port) {
            return Err(Error::invalid("data_path_port", self.vxlan_port, "1024 to 49151 are allowed"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(change: impl FnOnce(&mut NetworkDefaults)) -> String {
        let mut network = NetworkDefaults::default();
        change(&mut network);
        network.check().unwrap_err().to_string()
    }

    #[test]
    fn pools_are_subnets_that_hold_some() {
        NetworkDefaults::default().check().unwrap();
        assert!(refusal(|n| n.pools = vec!["10.0.0.0/26".parse().unwrap()]).contains("24 bits does not fit"));
        assert!(refusal(|n| n.pools.push("10.1.0.0/16".parse().unwrap())).contains("overlaps 10.0.0.0/8"));
        assert!(
            refusal(|n| n.pools = vec!["10.0.0.1/8".parse().unwrap()]).contains("the subnet is 10.0.0.0/8")
        );
        let v6 = |pool: &str| NetworkDefaults::default().with_pools(vec![pool.parse().unwrap()]);
        assert_eq!(v6("fd00:1::/48").pools.len(), 2, "beside the default one of IPv4");
        v6("fd00:1::/48").check().unwrap();
        assert!(v6("fd00:1::/72").check().unwrap_err().to_string().contains("64 bits does not fit"));
        assert_eq!(v6("192.168.0.0/16").pools.len(), 1);
        assert!(refusal(|n| n.subnet_size = 31).contains("8 to 30"));
        assert!(refusal(|n| n.vxlan_port = 80).contains("1024 to 49151"));
    }
}
