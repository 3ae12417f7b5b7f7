//! The operations of a transaction, and their encoding as messages to nf_tables.

use std::net::IpAddr;

use super::names::TABLE;
use super::rules;
use crate::family::Family;
use crate::kernel::address::octets;
use crate::kernel::netlink::attributes::Attributes;
use crate::kernel::nf_tables::{Chain, Value, message, set};
use crate::kernel::nfnetlink::Message;

/// `NFT_SET_MAP`
const IS_MAP: u32 = 8;
/// `NFT_DATA_VERDICT`, the data type of maps to verdicts.
const TYPE_VERDICT: u32 = 0xffff_ff00;
/// Data types by which `nft` prints keys and data: `ipv4_addr`, `ipv6_addr` and `mark`.
const TYPE_IPV4: u32 = 7;
const TYPE_IPV6: u32 = 8;
const TYPE_MARK: u32 = 19;
/// The type of a concatenation is that of its parts, six bits each.
const TYPE_BITS: u32 = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Deletes the table with all that is in it.
    DeleteTable,
    /// Adds the empty table.
    AddTable,
    /// Adds the chain that redirects to the resolver.
    AddResolver,
    /// Adds the maps and the set of a family, and the chains that look up its services.
    AddFamily(Family),
    /// Adds the chains that refuse connections to virtual addresses without backends.
    AddRefuseChain(Family),
    DeleteRefuseChain(Family),
    /// Adds the chain that chooses one of so many backends, at least one.
    AddBalanceChain(Family, u32),
    /// Adds a virtual address with so many backends, at least one.
    AddService(IpAddr, u32),
    DeleteService(IpAddr),
    /// Adds a virtual address without backends.
    AddRefused(IpAddr),
    DeleteRefused(IpAddr),
    /// Adds the backend with this number to a virtual address.
    AddBackend(IpAddr, u32, IpAddr),
    DeleteBackend(IpAddr, u32),
}

impl Operation {
    pub fn messages(&self) -> Vec<Message> {
        match self {
            Self::DeleteTable => vec![TABLE.delete()],
            Self::AddTable => vec![TABLE.add()],
            Self::AddResolver => TABLE.add_chain(&rules::resolver()),
            Self::AddFamily(family) => {
                let sets = [services_map(*family), backends_map(*family), refused_set(*family)];
                sets.into_iter().chain(add_chains(&rules::translate(*family))).collect()
            }
            Self::AddRefuseChain(family) => add_chains(&rules::refuse(*family)),
            Self::DeleteRefuseChain(family) => {
                rules::refuse(*family).map(|chain| TABLE.delete_chain(&chain.name)).into()
            }
            Self::AddBalanceChain(family, backends) => TABLE.add_chain(&rules::balance(*family, *backends)),
            Self::AddService(address, backends) => {
                let family = Family::of(address);
                let chain = Value::GoTo(family.balance_chain(*backends));
                vec![TABLE.add_element(&family.services_map(), &octets(address), &chain)]
            }
            Self::DeleteService(address) => {
                vec![TABLE.delete_element(&Family::of(address).services_map(), &octets(address))]
            }
            Self::AddRefused(address) => {
                vec![TABLE.add_element(&Family::of(address).refused_set(), &octets(address), &Value::None)]
            }
            Self::DeleteRefused(address) => {
                vec![TABLE.delete_element(&Family::of(address).refused_set(), &octets(address))]
            }
            Self::AddBackend(address, number, backend) => {
                let data = Value::Data(octets(backend));
                let map = Family::of(address).backends_map();
                vec![TABLE.add_element(&map, &backend_key(address, *number), &data)]
            }
            Self::DeleteBackend(address, number) => {
                vec![
                    TABLE.delete_element(&Family::of(address).backends_map(), &backend_key(address, *number)),
                ]
            }
        }
    }
}

fn add_chains(chains: &[Chain]) -> Vec<Message> {
    chains.iter().flat_map(|chain| TABLE.add_chain(chain)).collect()
}

/// A key of the map of backends. `numgen` generates numbers in the processor's byte order.
fn backend_key(address: &IpAddr, number: u32) -> Vec<u8> {
    [&octets(address)[..], &number.to_ne_bytes()].concat()
}

/// The data type of a family's addresses, and their length.
fn address_type(family: Family) -> (u32, u32) {
    match family {
        Family::V4 => (TYPE_IPV4, family.address_bytes()),
        Family::V6 => (TYPE_IPV6, family.address_bytes()),
    }
}

fn services_map(family: Family) -> Message {
    add_map(&family.services_map(), 1, address_type(family), (TYPE_VERDICT, 0))
}

fn backends_map(family: Family) -> Message {
    let (kind, bytes) = address_type(family);
    add_map(&family.backends_map(), 2, (kind << TYPE_BITS | TYPE_MARK, bytes + 4), (kind, bytes))
}

fn refused_set(family: Family) -> Message {
    let (kind, bytes) = address_type(family);
    let attributes = Attributes::default()
        .text(set::TABLE, TABLE.name)
        .text(set::NAME, &family.refused_set())
        .be32(set::FLAGS, 0)
        .be32(set::KEY_TYPE, kind)
        .be32(set::KEY_LENGTH, bytes)
        .be32(set::ID, 3);
    TABLE.add_object(message::NEW_SET, attributes)
}

/// Key and data are each a type and a length. `id` must differ between the maps and sets of a transaction.
fn add_map(name: &str, id: u32, key: (u32, u32), data: (u32, u32)) -> Message {
    let mut attributes = Attributes::default()
        .text(set::TABLE, TABLE.name)
        .text(set::NAME, name)
        .be32(set::FLAGS, IS_MAP)
        .be32(set::KEY_TYPE, key.0)
        .be32(set::KEY_LENGTH, key.1)
        .be32(set::DATA_TYPE, data.0)
        .be32(set::ID, id);
    if data.1 > 0 {
        attributes = attributes.be32(set::DATA_LENGTH, data.1);
    }
    TABLE.add_object(message::NEW_SET, attributes)
}
