//! Writes and reads nftables over netlink.
//!
//! The numbers of messages and attributes are those of linux/netfilter/nf_tables.h, grouped by object. They lack the
//! header's prefixes: `chain::HOOK` is `NFTA_CHAIN_HOOK`.

pub mod builder;
mod messages;
mod reconcile;

pub use builder::{Rule, comment_for};
pub use messages::{
    Chain, ChainSummary, Hook, TableName, Value, has_foreign_filter, read_generation, table_names,
};
pub use reconcile::{Elements, Generation, Prepared, Table, reconcile};

use std::fs::File;

use super::netlink::NetlinkError;
use super::netns;
use super::nfnetlink::BlockingSocket;

/// `NFPROTO_INET`, the family of tables for IPv4 and IPv6.
pub const INET: u8 = 1;
/// `NFPROTO_NETDEV` and `NFPROTO_BRIDGE`, the families of tables for frames.
pub const NETDEV: u8 = 5;
pub const BRIDGE: u8 = 7;

/// Runs `work` with a socket to the packet filter of `namespace` (`None`: the process's own).
pub async fn with_socket<T: Send + 'static>(
    namespace: Option<&File>,
    work: impl FnOnce(&mut BlockingSocket) -> Result<T, NetlinkError> + Send + 'static,
) -> Result<T, NetlinkError> {
    netns::run_in(namespace, || work(&mut BlockingSocket::open_netfilter()?)).await?
}

/// The priorities of chains that `nft` has names for.
pub mod priority {
    /// Before connection tracking.
    pub const RAW: i32 = -300;
    pub const MANGLE: i32 = -150;
    pub const DESTINATION_NAT: i32 = -100;
    pub const FILTER: i32 = 0;
    pub const SOURCE_NAT: i32 = 100;
}

pub mod message {
    use crate::kernel::nfnetlink::NF_TABLES;

    pub const NEW_TABLE: u16 = NF_TABLES;
    pub const GET_TABLE: u16 = NF_TABLES | 1;
    pub const DELETE_TABLE: u16 = NF_TABLES | 2;
    pub const NEW_CHAIN: u16 = NF_TABLES | 3;
    pub const GET_CHAIN: u16 = NF_TABLES | 4;
    pub const DELETE_CHAIN: u16 = NF_TABLES | 5;
    pub const NEW_RULE: u16 = NF_TABLES | 6;
    pub const GET_RULE: u16 = NF_TABLES | 7;
    pub const DELETE_RULE: u16 = NF_TABLES | 8;
    pub const NEW_SET: u16 = NF_TABLES | 9;
    pub const GET_SET: u16 = NF_TABLES | 10;
    pub const DELETE_SET: u16 = NF_TABLES | 11;
    pub const NEW_ELEMENT: u16 = NF_TABLES | 12;
    pub const GET_ELEMENT: u16 = NF_TABLES | 13;
    pub const DELETE_ELEMENT: u16 = NF_TABLES | 14;
    pub const NEW_GENERATION: u16 = NF_TABLES | 15;
    pub const GET_GENERATION: u16 = NF_TABLES | 16;
}

pub mod generation {
    pub const ID: u16 = 1;
}

pub mod table {
    pub const NAME: u16 = 1;
}

pub mod chain {
    pub const TABLE: u16 = 1;
    pub const NAME: u16 = 3;
    pub const HOOK: u16 = 4;
    pub const POLICY: u16 = 5;
    /// The number of rules in the chain, plus that of jumps to it.
    pub const USE: u16 = 6;
    pub const TYPE: u16 = 7;
}

pub mod hook {
    pub const NUMBER: u16 = 1;
    pub const PRIORITY: u16 = 2;
    pub const DEVICE: u16 = 3;

    /// Values of [`NUMBER`]. The last two are of the family `netdev`.
    pub const PREROUTING: u32 = 0;
    pub const INPUT: u32 = 1;
    pub const FORWARD: u32 = 2;
    pub const OUTPUT: u32 = 3;
    pub const POSTROUTING: u32 = 4;
    pub const INGRESS: u32 = 0;
    pub const EGRESS: u32 = 1;
}

pub mod rule {
    pub const TABLE: u16 = 1;
    pub const CHAIN: u16 = 2;
    pub const EXPRESSIONS: u16 = 4;
    pub const USERDATA: u16 = 7;
}

pub mod set {
    pub const TABLE: u16 = 1;
    pub const NAME: u16 = 2;
    pub const FLAGS: u16 = 3;
    pub const KEY_TYPE: u16 = 4;
    pub const KEY_LENGTH: u16 = 5;
    pub const DATA_TYPE: u16 = 6;
    pub const DATA_LENGTH: u16 = 7;
    pub const ID: u16 = 10;
}

pub mod element_list {
    pub const TABLE: u16 = 1;
    pub const SET: u16 = 2;
    pub const ELEMENTS: u16 = 3;
}

pub mod element {
    pub const KEY: u16 = 1;
    pub const DATA: u16 = 2;
    pub const TIMEOUT: u16 = 4;
    pub const EXPRESSION: u16 = 7;
}

pub mod counter {
    pub const PACKETS: u16 = 2;
}

/// An entry of a list of expressions or elements.
pub const LIST_ENTRY: u16 = 1;

/// Data is either a value or a verdict.
pub mod data {
    pub const VALUE: u16 = 1;
    pub const VERDICT: u16 = 2;
}

pub mod verdict {
    pub const CODE: u16 = 1;
    pub const CHAIN: u16 = 2;

    /// Values of [`CODE`].
    pub const DROP: u32 = 0;
    pub const ACCEPT: u32 = 1;
    pub const GOTO: u32 = -4_i32 as u32;
}

pub mod expression {
    pub const NAME: u16 = 1;
    pub const DATA: u16 = 2;
}
