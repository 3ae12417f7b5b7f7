//! Caches of the kernel's state between two calls, so that a small change costs little.
//!
//! A new process starts with empty caches and reads the kernel. After an error, the cache of the network or sandbox is
//! cleared.
//!
//! Rules against deadlocks: a sandbox is locked before any network. A caller that locks several networks does so for
//! reading only, in the order of their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use lock_map::LockMapValue;
use tokio::sync::{Mutex, RwLock};

use crate::desired::{NetworkKey, SandboxKey};
use crate::driver::encryption_filter::EncryptedNetworks;
use crate::driver::filter_table::{FilterTable, Hook};
use crate::driver::vxlan_tables::VxlanTables;
use crate::family::Family;
use crate::load_balancer::AppliedTable;
use crate::local::{LocalInterfaces, transaction};
use crate::ports::programs::KnownPrograms;
use crate::ports::transaction::AppliedTables;

/// The state of one network.
#[derive(Debug, Default)]
pub struct NetworkCache {
    /// The network's MTU, once its bridge and VXLAN device are known to be in order.
    ///
    /// The lock is held for writing while they may change, and for reading while sandboxes are being attached.
    pub mtu: RwLock<Option<u32>>,
    /// The entries that the VXLAN device was given, if all of them were accepted.
    pub tables: Mutex<Option<VxlanTables>>,
}

impl LockMapValue for NetworkCache {
    fn is_empty(&self) -> bool {
        self.mtu.try_read().is_ok_and(|mtu| mtu.is_none())
    }
}

/// The nftables table that a sandbox was given.
pub type SandboxCache = Mutex<Option<AppliedTable>>;

#[derive(Debug, Default)]
pub struct GatewayCache {
    /// The subnet of the bridge; `None` if there is no gateway.
    pub subnet: Option<Ipv4Net>,
    /// The addresses in use, by the name of the sandbox's bridge port.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// True if the bridge and the nftables table are known to be in order.
    pub is_ready: bool,
    /// The table as `nft` printed it after it was set.
    pub listing: Option<String>,
}

/// The packets that the host forwards for the driver. Each level includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Forwarding {
    #[default]
    Nothing,
    /// Connections from sandboxes to the outside, over IPv4.
    Outbound,
    /// Connections to published ports, over IPv4.
    PortsOfIpv4,
    /// All of these over IPv6 too.
    Ports,
}

impl Forwarding {
    pub fn families(self) -> &'static [Family] {
        match self {
            Self::Nothing => &[],
            Self::Outbound | Self::PortsOfIpv4 => &[Family::V4],
            Self::Ports => &Family::ALL,
        }
    }
}

/// The host's part of published ports.
#[derive(Debug, Default)]
pub struct PortsCache {
    /// True if the host may have a link to an ingress network, in whatever state.
    pub has_mesh_link: bool,
    /// The network, the host's address and the MTU of that link, once it is known to be in order.
    pub mesh_link: Option<(NetworkKey, Ipv4Addr, u32)>,
    pub tables: Option<AppliedTables>,
    pub programs: KnownPrograms,
}

/// The host's part of local networks.
#[derive(Debug, Default)]
pub struct LocalCache {
    /// The devices that the driver has created, or has begun to.
    pub devices: BTreeSet<String>,
    /// True if `devices` includes those of earlier processes.
    pub knows_all_devices: bool,
    /// The bridges and the table that the last call has wanted.
    pub bridges: BTreeSet<String>,
    pub wanted: transaction::WantedTable,
    pub table: Option<transaction::AppliedTable>,
    /// The bridges whose exceptions in other packet filters were in order when `table` was.
    pub with_exceptions: BTreeSet<String>,
}

/// The interfaces on local networks that a sandbox was last given.
#[derive(Debug, Default)]
pub struct LocalSandboxCache {
    pub interfaces: LocalInterfaces,
    pub is_complete: bool,
}

/// The numbers of the links to sandboxes with ports in host mode.
#[derive(Debug, Default)]
pub struct HostLinks {
    pub numbers: BTreeMap<SandboxKey, u16>,
    /// The number that was taken last.
    pub last: u16,
}

/// The tables of other programs for each hook, with the nftables transaction as of which they were read.
pub type HostFilterCache = BTreeMap<Hook, (u32, Arc<Vec<FilterTable>>)>;

/// The table that drops cleartext packets of encrypted networks.
#[derive(Debug, Default)]
pub struct EncryptionFilterCache {
    /// `None`: not read from the kernel yet.
    pub networks: Option<EncryptedNetworks>,
    /// The table as `nft` printed it after it was set, without counters.
    pub listing: Option<String>,
    /// True if it was logged that a device cannot have the filter.
    pub is_device_reported: bool,
    /// True if the filter was removed that an earlier process may have left on devices.
    pub are_leftovers_removed: bool,
}
