//! Reads the state of network namespaces: the parts that a caller needs, and only objects of the driver.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use ethernet::Mac;
use netlink_packet_route::AddressFamily;
use nix::errno::Errno;

use crate::driver::gateway;
use crate::error::Error;
use crate::kernel::ethtool::Ethtool;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::state::{DefaultRoute, GatewayRoute, KernelState, Link, LinkKind, LinkRef, NetnsState};
use crate::kernel::{address, neigh, netns, route, routing_rule};
use crate::key::Netns;
use crate::name;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};

/// The part of a namespace that is read.
#[derive(Debug, Clone, Copy)]
pub enum Extent<'a> {
    /// All devices of the driver with everything that belongs to them.
    All,
    /// The named devices with everything but the checksum offload.
    Links(&'a [&'a str]),
    /// The named devices without the forwarding and neighbour tables, which can be long.
    LinksWithoutTables(&'a [&'a str]),
    /// One bridge port without addresses, and whether the bridge has this static FDB entry for it. The cost does not
    /// depend on the size of the network.
    BridgePort { name: &'a str, fdb_entry: Option<Mac> },
}

/// The state of one namespace.
#[derive(Debug)]
pub struct Observed {
    pub state: NetnsState,
    /// Devices of the host that have one of the requested names and were not created by this driver.
    pub foreign_links: Vec<String>,
    /// The index of each device, and that of the other end of a veth pair.
    indices: BTreeMap<String, (u32, Option<u32>)>,
}

impl Observed {
    /// Adds other devices of the same namespace.
    pub fn add_links(&mut self, other: Self) {
        self.state.links.extend(other.state.links);
        self.foreign_links.extend(other.foreign_links);
        self.indices.extend(other.indices);
    }
}

/// Reads a namespace; `None` if it does not exist.
pub async fn observe(
    handles: &mut NetnsHandles<'_>,
    netns: &Netns,
    extent: Extent<'_>,
) -> Result<Option<Observed>, Error> {
    let Some(handle) = handles.open(netns).await? else { return Ok(None) };
    Ok(Some(read(handle, netns, extent).await.map_err(Error::read(netns.to_string()))?))
}

/// Reads the host's namespace, which must exist.
pub async fn observe_host(handles: &mut NetnsHandles<'_>, extent: Extent<'_>) -> Result<Observed, Error> {
    let missing = Error::file("open namespace", handles.path(&Netns::Host), ErrorKind::NotFound);
    observe(handles, &Netns::Host, extent).await?.ok_or(missing)
}

async fn read(handle: &NetnsHandle, netns: &Netns, extent: Extent<'_>) -> Result<Observed, NetlinkError> {
    let mut links = read_links(handle, netns, extent).await?;
    // In the driver's own namespaces all devices are the driver's.
    let foreign_links = links.extract_if(.., |link| *netns == Netns::Host && !link.is_ours);
    let foreign_links = foreign_links.map(|link| link.name).collect();
    for link in &mut links {
        if let Some(master) = link.master_index {
            link.link.master = handle.name(master).await?;
        }
    }
    match extent {
        Extent::BridgePort { fdb_entry, .. } => read_fdb_entry(handle, &mut links, fdb_entry).await?,
        Extent::LinksWithoutTables(_) => read_addresses(handle, &mut links).await?,
        Extent::All | Extent::Links(_) => {
            read_addresses(handle, &mut links).await?;
            if matches!(netns, Netns::Network(_)) {
                read_tables(handle, &mut links).await?;
            }
            // The kernel never changes it by itself, so it is not read every time.
            if matches!((netns, extent), (Netns::Network(_), Extent::All)) {
                read_checksum_offload(handle, &mut links).await?;
            }
        }
    }
    let mut state = NetnsState::default();
    match netns {
        Netns::Sandbox(_) => read_routes(handle, &mut links, &mut state).await?,
        Netns::Host => read_host_routes(handle, &mut links).await?,
        Netns::Network(_) => {}
    }
    let indices = links.iter().map(|link| (link.name.clone(), (link.index, link.peer_index))).collect();
    state.links = links.into_iter().map(|link| (link.name, link.link)).collect();
    Ok(Observed { state, foreign_links, indices })
}

async fn read_links(
    handle: &NetnsHandle,
    netns: &Netns,
    extent: Extent<'_>,
) -> Result<Vec<ParsedLink>, NetlinkError> {
    let mut found = Vec::new();
    match extent {
        Extent::All => {
            for link in handle.netlink.dump(link::dump()).await?.iter().filter_map(link::parse) {
                handle.remember_index(&link);
                if is_managed(netns, &link) {
                    found.push(link);
                }
            }
        }
        Extent::Links(names) | Extent::LinksWithoutTables(names) => {
            for name in names {
                found.extend(handle.link(name).await?);
            }
        }
        Extent::BridgePort { name, .. } => found.extend(handle.link(name).await?),
    }
    Ok(found)
}

/// Returns whether the driver manages a device. Other devices of the host belong to the host, and a task that may
/// administer its network can create some of its own.
fn is_managed(netns: &Netns, link: &ParsedLink) -> bool {
    match netns {
        Netns::Host => name::is_gateway_port(&link.name),
        Netns::Network(_) => link.link.kind != LinkKind::Loopback,
        Netns::Sandbox(_) => match link.link.kind {
            LinkKind::Loopback => true,
            _ if link.is_ours => true,
            LinkKind::Veth(_) => name::is_interface(&link.name) || name::is_inbound_interface(&link.name),
            _ => false,
        },
    }
}

async fn read_addresses(handle: &NetnsHandle, links: &mut [ParsedLink]) -> Result<(), NetlinkError> {
    for (index, address) in handle.netlink.dump(address::dump()).await?.iter().filter_map(address::parse) {
        if let Some(link) = by_index(links, index).filter(|link| link.kind != LinkKind::Loopback) {
            link.addresses.insert(address);
        }
    }
    Ok(())
}

/// Leaves out a device whose kernel does not know the feature, since then there is nothing to set either.
async fn read_checksum_offload(handle: &NetnsHandle, links: &mut [ParsedLink]) -> Result<(), NetlinkError> {
    for link in links.iter_mut().filter(|link| link.link.vxlan().is_some()) {
        let device = link.name.clone();
        let read = move || Ethtool::open()?.checksum_offload(&device);
        link.link.checksum_offload = netns::run_in(handle.file.as_ref(), read).await?.ok();
    }
    Ok(())
}

async fn read_tables(handle: &NetnsHandle, links: &mut [ParsedLink]) -> Result<(), NetlinkError> {
    for family in [AddressFamily::Bridge, AddressFamily::Unspec] {
        for entry in handle.netlink.dump(neigh::dump(family)).await?.iter().filter_map(neigh::parse) {
            match entry {
                neigh::Entry::VxlanFdb { index, mac: neigh::FLOOD, vtep } => {
                    by_index(links, index).map(|link| link.flood_list.insert(vtep));
                }
                neigh::Entry::VxlanFdb { index, mac, vtep } => {
                    by_index(links, index).map(|link| link.vxlan_fdb.insert(mac, vtep));
                }
                neigh::Entry::BridgeFdb { index, mac } => {
                    by_index(links, index).map(|link| link.bridge_fdb.insert(mac));
                }
                neigh::Entry::Neighbour { index, address, mac } => {
                    by_index(links, index).map(|link| link.neighbours.insert(address, mac));
                }
            }
        }
    }
    Ok(())
}

async fn read_fdb_entry(
    handle: &NetnsHandle,
    links: &mut [ParsedLink],
    fdb_entry: Option<Mac>,
) -> Result<(), NetlinkError> {
    let (Some(port), Some(mac)) = (links.first_mut(), fdb_entry) else { return Ok(()) };
    let replies = match handle.netlink.get(neigh::get_bridge_fdb(port.index, mac)).await {
        // The bridge has no such entry, or the device is no port yet.
        Err(error) if matches!(error.errno(), Some(Errno::ENOENT | Errno::EINVAL)) => return Ok(()),
        replies => replies?,
    };
    let of_port = neigh::Entry::BridgeFdb { index: port.index, mac };
    if replies.iter().filter_map(neigh::parse).any(|entry| entry == of_port) {
        port.link.bridge_fdb.insert(mac);
    }
    Ok(())
}

/// Reads the routes of a sandbox. Those without a gateway are added to their devices.
async fn read_routes(
    handle: &NetnsHandle,
    links: &mut [ParsedLink],
    state: &mut NetnsState,
) -> Result<(), NetlinkError> {
    let routes = handle.netlink.dump(route::dump()).await?;
    for route in routes.iter().filter_map(route::parse) {
        let Some(index) = route.index else { continue };
        if let Some(via) = route.default_via() {
            let link = handle.name(index).await?.unwrap_or_default();
            state.default_route.get_or_insert(DefaultRoute { via, link });
        } else if route.via.is_none() {
            by_index(links, index).map(|link| link.routes.insert(route.destination));
        }
    }
    let gateway_route = |(route, table): (route::Route, u32)| {
        let link = links.iter().find(|link| Some(link.index) == route.index)?;
        let via = route.via.filter(|via| via.is_ipv6() || table != route::MAIN_TABLE)?;
        Some(GatewayRoute { table, via, link: link.name.clone() })
    };
    state.gateway_routes = routes.iter().filter_map(route::parse_default).filter_map(gateway_route).collect();
    if links.iter().any(|link| name::is_inbound_interface(&link.name)) {
        let rules = handle.netlink.dump(routing_rule::dump()).await?;
        state.routing_rules = rules.iter().filter_map(routing_rule::parse).collect();
    }
    Ok(())
}

/// Only a few devices have routes of the driver, and the host may have very many of its own.
async fn read_host_routes(handle: &NetnsHandle, links: &mut [ParsedLink]) -> Result<(), NetlinkError> {
    if links.iter().any(|link| name::has_host_routes(&link.name) || gateway::is_bridge(&link.link)) {
        for route in handle.netlink.dump(route::dump()).await?.iter().filter_map(route::parse_host_route) {
            route
                .index
                .and_then(|index| by_index(links, index))
                .map(|link| link.routes.insert(route.destination));
        }
    }
    Ok(())
}

fn by_index(links: &mut [ParsedLink], index: u32) -> Option<&mut Link> {
    links.iter_mut().find(|link| link.index == index).map(|link| &mut link.link)
}

/// Joins the states of several namespaces, and matches the ends of veth pairs.
///
/// The kernel names the other end by an index, which is unique only within one namespace. A wanted pair exists if its
/// two ends have each other's index. The other end of any other veth is unknown.
pub fn join(observed: BTreeMap<Netns, Observed>, wanted: &KernelState) -> KernelState {
    let mut pairs: Vec<(LinkRef, LinkRef)> = Vec::new();
    for (netns, state) in wanted {
        for (name, link) in &state.links {
            let Some(peer) = link.veth_peer() else { continue };
            let end = LinkRef { netns: netns.clone(), name: name.clone() };
            if is_pair(&observed, &end, peer) {
                pairs.push((end, peer.clone()));
            }
        }
    }
    let mut joined: KernelState =
        observed.into_iter().map(|(netns, observed)| (netns, observed.state)).collect();
    for (end, peer) in pairs {
        let link = joined.get_mut(&end.netns).and_then(|state| state.links.get_mut(&end.name));
        if let Some(link) = link.filter(|link| matches!(link.kind, LinkKind::Veth(_))) {
            link.kind = LinkKind::Veth(Some(peer));
        }
    }
    joined
}

fn is_pair(observed: &BTreeMap<Netns, Observed>, one: &LinkRef, other: &LinkRef) -> bool {
    let indices = |end: &LinkRef| {
        observed.get(&end.netns).and_then(|observed| observed.indices.get(&end.name)).copied()
    };
    match (indices(one), indices(other)) {
        (Some((one, peer_of_one)), Some((other, peer_of_other))) => {
            peer_of_one == Some(other) && peer_of_other == Some(one)
        }
        _ => false,
    }
}
