//! Reads the table of a namespace. Either it is exactly what `rules` and `operation` create, or it is foreign.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;

use super::names::TABLE;
use super::rules;
use super::table::{Found, NumberedBackends, Table};
use crate::desired::{Service, Services};
use crate::family::Family;
use crate::kernel::address::from_octets;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{Chain, ChainSummary, Value};
use crate::kernel::nfnetlink::BlockingSocket;

pub fn table(socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
    if !TABLE.exists(socket)? {
        return Ok(Found::Nothing);
    }
    let chains = TABLE.chains(socket)?;
    let sets = TABLE.sets(socket)?;
    let mut table = Table { resolver: chains.contains_key("resolver"), ..Table::default() };
    let mut backends = OrdMap::new();
    let has_any = |wanted: [Chain; 2]| wanted.iter().any(|chain| chains.contains_key(&chain.name));
    for family in Family::ALL {
        if !has_any(rules::translate(family)) {
            continue;
        }
        table.refuse_chains.extend(has_any(rules::refuse(family)).then_some(family));
        let sizes = chains.keys().filter_map(|name| family.parse_balance_chain(name));
        table.balance_chains.insert(family, sizes.collect());
        let needed = [family.services_map(), family.backends_map(), family.refused_set()];
        if needed.iter().any(|set| !sets.contains(set)) {
            return Ok(Found::Foreign);
        }
        let Some(of_family) = backends_of(socket, family)? else { return Ok(Found::Foreign) };
        backends.extend(of_family);
    }
    table.services = std::iter::once(services(&backends)).collect();
    table.refused = backends.iter().filter(|(_, of)| of.is_empty()).map(|(address, _)| *address).collect();
    table.backends = backends;
    Ok(if chains == expected_chains(&table) { Found::Table(table) } else { Found::Foreign })
}

fn expected_chains(table: &Table) -> BTreeMap<String, ChainSummary> {
    let resolver = table.resolver.then(rules::resolver);
    let families = table.balance_chains.iter().flat_map(|(family, sizes)| {
        let balance_chains = sizes.iter().map(|backends| rules::balance(*family, *backends));
        rules::translate(*family).into_iter().chain(balance_chains)
    });
    let chains = resolver
        .into_iter()
        .chain(families)
        .chain(table.refuse_chains.iter().copied().flat_map(rules::refuse));
    chains.map(|chain| (chain.name.clone(), ChainSummary::from(&chain))).collect()
}

/// The backends of each virtual address; `None` if the maps contradict each other.
fn backends_of(
    socket: &mut BlockingSocket,
    family: Family,
) -> Result<Option<NumberedBackends>, NetlinkError> {
    let mut counts = BTreeMap::new();
    for (key, value) in TABLE.elements(socket, &family.services_map())? {
        let Value::GoTo(chain) = value else { return Ok(None) };
        let count = family.parse_balance_chain(&chain);
        let (Some(address), Some(count)) = (from_octets(&key), count) else { return Ok(None) };
        counts.insert(address, count);
    }
    for (key, _) in TABLE.elements(socket, &family.refused_set())? {
        let Some(address) = from_octets(&key).filter(|address| !counts.contains_key(address)) else {
            return Ok(None);
        };
        counts.insert(address, 0);
    }
    let mut numbered = BTreeMap::new();
    for (key, value) in TABLE.elements(socket, &family.backends_map())? {
        let key = key
            .split_last_chunk()
            .and_then(|(address, number)| Some((from_octets(address)?, u32::from_ne_bytes(*number))));
        let Value::Data(backend) = value else { return Ok(None) };
        let (Some(key), Some(backend)) = (key, from_octets(&backend)) else { return Ok(None) };
        numbered.insert(key, backend);
    }
    Ok(join(&counts, numbered))
}

/// Joins the number of backends of each address with the backends. They must be numbered from 0 without gaps, and
/// differ.
fn join(
    counts: &BTreeMap<IpAddr, u32>,
    numbered: BTreeMap<(IpAddr, u32), IpAddr>,
) -> Option<NumberedBackends> {
    let mut joined: BTreeMap<IpAddr, Vec<IpAddr>> = counts.keys().map(|a| (*a, Vec::new())).collect();
    for ((address, number), backend) in numbered {
        match joined.get_mut(&address) {
            Some(backends) if backends.len() == number as usize => backends.push(backend),
            _ => return None,
        }
    }
    let is_complete = |(address, backends): (&IpAddr, &Vec<IpAddr>)| {
        let distinct: BTreeSet<_> = backends.iter().collect();
        distinct.len() == backends.len() && counts[address] as usize == backends.len()
    };
    joined
        .iter()
        .all(is_complete)
        .then(|| joined.into_iter().map(|(address, backends)| (address, Arc::new(backends))).collect())
}

fn services(backends: &NumberedBackends) -> Services {
    let service = |backends: &Arc<Vec<IpAddr>>| {
        let backends = backends.iter().copied().collect();
        Arc::new(Service { backends, ..Service::default() })
    };
    backends.iter().map(|(address, backends)| (*address, service(backends))).collect()
}
