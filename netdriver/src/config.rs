//! The settings of a [`Netdriver`](crate::Netdriver).

use std::net::IpAddr;
use std::path::PathBuf;

use crate::driver::gateway_subnet::{DEFAULT_POOLS, SubnetPool};
use crate::driver::metadata;
use crate::key::Netns;
use crate::name;

#[derive(Debug, Clone)]
pub struct Config {
    /// The directory of the network namespaces, `<exec-root>/netns`. It belongs to the driver, which creates it and
    /// makes it a mount point.
    pub netns_dir: PathBuf,
    /// The NAT bridge gets a subnet of these pools that the host does not use otherwise. The bridge has the first
    /// address, the tasks get the others.
    pub gateway_pools: Vec<SubnetPool>,
    /// Name of the NAT bridge, at most 15 bytes.
    pub gateway_bridge: String,
    /// The host's network namespace, with the underlay and the NAT bridge. `None`: the process's own.
    pub host_netns: Option<PathBuf>,
    /// True if VXLAN devices leave the checksums of inner packets to the network card. Some cards and hypervisors
    /// compute them wrongly; without the offload the kernel computes them, which costs throughput.
    pub vxlan_checksum_offload: bool,
    /// Bytes of the largest packet that reaches other machines. `None`: what the host's devices say.
    pub mtu: Option<u32>,
    /// The addresses of the clouds' metadata services, which a sandbox reaches through the NAT bridge only with a grant.
    pub metadata_addresses: Vec<IpAddr>,
}

impl Config {
    /// The defaults: subnet 172.18.0.0/16, or another private one, on `swarm_gwbridge` in the process's own namespace.
    pub fn new(netns_dir: impl Into<PathBuf>) -> Self {
        Self {
            netns_dir: netns_dir.into(),
            gateway_pools: DEFAULT_POOLS.to_vec(),
            gateway_bridge: "swarm_gwbridge".to_owned(),
            host_netns: None,
            vxlan_checksum_offload: true,
            mtu: None,
            metadata_addresses: metadata::DEFAULT_ADDRESSES.to_vec(),
        }
    }

    /// The file that holds a namespace; `None` for the process's own.
    pub(crate) fn netns_path(&self, netns: &Netns) -> Option<PathBuf> {
        match name::netns_file(netns) {
            Some(file) => Some(self.netns_dir.join(file)),
            None => self.host_netns.clone(),
        }
    }
}
