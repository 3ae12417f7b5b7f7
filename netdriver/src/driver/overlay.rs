//! The namespace of a VXLAN network: a bridge, a VXLAN device, and a bridge port for each local sandbox.
//!
//! No device learns addresses, and no frame to an unknown address leaves the node, unless the network has multicast.
//!
//! - The bridge has a static entry for the MAC address of each local sandbox. Since ports do not learn, a task cannot
//!   take another's traffic, and no stale entry remains when an address moves. Frames to other addresses go to the
//!   VXLAN device.
//! - The VXLAN device answers ARP requests and neighbour solicitations from its permanent neighbours. It sends to the
//!   MAC addresses in its forwarding database and drops all other frames, or copies them to its flood list. With
//!   floating addresses it floods those requests too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ethernet::{Mac, mac_for};
use ipnet::IpNet;

use super::eth;
use crate::desired::{Attachment, Overlay, Peer, Subnet, mesh_link_local};
use crate::error::Error;
use crate::family::Family;
use crate::kernel::mangling;
use crate::kernel::state::{BridgePort, KernelState, Link, LinkKind, LinkRef, NetnsState, Vxlan};
use crate::key::{Netns, PeerKey, SandboxKey};
use crate::{esp, name};

/// Bytes of the headers around an inner IP packet (RFC 7348 section 5), without the outer Ethernet header.
const ETHERNET: u32 = 14;
const VXLAN: u32 = 8;
const UDP: u32 = 8;
const IPV4: u32 = 20;
const IPV6: u32 = 40;

/// The smallest MTU of IPv4 (RFC 791). The kernel switches IPv6 off on a device below 1280 (RFC 8200).
const MTU_MIN: u16 = 68;

/// Adds the veth pair between a sandbox and an overlay: the sandbox's `interface`, and its port on the network's bridge.
pub fn attach(
    state: &mut KernelState,
    sandbox: &SandboxKey,
    attachment: &Attachment,
    interface: String,
    mtu: u32,
    gso_max_size: Option<u32>,
) {
    let port =
        LinkRef { netns: Netns::Network(attachment.network.clone()), name: name::network_port(sandbox) };
    let addresses = attachment.addresses.iter().copied().collect();
    let routes = attachment.subnets.iter().map(IpNet::trunc).collect();
    let inside = Link { routes, gso_max_size, ..eth(port.clone(), attachment.mac, Some(mtu), addresses) };
    let peer = LinkRef { netns: Netns::Sandbox(sandbox.clone()), name: interface.clone() };
    let outside =
        Link { alias: Some(sandbox.to_string()), gso_max_size, ..bridge_port(peer, attachment.mac, mtu) };
    state.entry(Netns::Sandbox(sandbox.clone())).or_default().links.insert(interface, inside);
    state.entry(port.netns).or_default().links.insert(port.name, outside);
}

/// The namespace without the ports of sandboxes.
pub fn wanted(overlay: &Overlay, mtu: u32, checksum_offload: bool) -> NetnsState {
    let mut state = wanted_links(overlay, mtu, checksum_offload);
    if let Some(vxlan) = state.links.get_mut(name::VXLAN) {
        let remote = || overlay.peers.values().filter(|peer| is_remote(overlay.vtep(), peer));
        vxlan.vxlan_fdb = remote().map(|peer| (peer.mac, peer.vtep)).collect();
        if overlay.multicast {
            vxlan.flood_list = remote().map(|peer| peer.vtep).collect();
        }
        let neighbours = |peer: &Peer| resolved_addresses(peer).map(|address| (address, peer.mac)).collect();
        vxlan.neighbours = remote().flat_map(|peer| -> Vec<_> { neighbours(peer) }).collect();
    }
    state
}

/// The peer's addresses for which the VXLAN device answers. Where tasks cannot address their replies to a host
/// of the mesh themselves, they also ask for its IPv6 address.
pub fn resolved_addresses(peer: &Peer) -> impl Iterator<Item = IpAddr> {
    let of_mesh_host = peer.addresses.iter().filter_map(|address| match address {
        IpAddr::V4(host) if host.is_link_local() && mangling::is_forbidden() && Family::V6.is_supported() => {
            Some(mesh_link_local(*host).into())
        }
        _ => None,
    });
    peer.addresses.iter().copied().chain(of_mesh_host)
}

/// The bridge and the VXLAN device without the entries for peers, of which there may be many.
pub fn wanted_links(overlay: &Overlay, mtu: u32, checksum_offload: bool) -> NetnsState {
    let vxlan = Link { checksum_offload: Some(checksum_offload), ..vxlan(overlay, mtu) };
    let links = [(name::BRIDGE.to_owned(), bridge(overlay, mtu)), (name::VXLAN.to_owned(), vxlan)];
    NetnsState { links: BTreeMap::from(links), ..NetnsState::default() }
}

fn bridge(overlay: &Overlay, mtu: u32) -> Link {
    let gateways = |subnet: &Subnet| IpNet::new(subnet.gateway, subnet.net.prefix_len()).ok();
    Link {
        mac: overlay.subnets.first().map(|subnet| mac_for(subnet.gateway)),
        mtu: Some(mtu),
        no_ipv6_autoconf: true,
        up: true,
        addresses: match overlay.internal && !overlay.ingress {
            true => BTreeSet::new(),
            false => overlay.subnets.iter().filter_map(gateways).collect(),
        },
        ..Link::new(LinkKind::Bridge)
    }
}

fn vxlan(overlay: &Overlay, mtu: u32) -> Link {
    let device = Vxlan {
        vni: overlay.vni,
        port: overlay.port,
        local: Some(overlay.local),
        learning: false,
        proxy: !overlay.floating_addresses,
    };
    Link {
        mtu: Some(mtu),
        master: Some(name::BRIDGE.to_owned()),
        bridge_port: Some(BridgePort { learning: false, ..BridgePort::KERNEL_DEFAULT }),
        no_ipv6_autoconf: true,
        up: true,
        ..Link::new(LinkKind::Vxlan(device))
    }
}

/// The bridge port that leads to the interface with this MAC address.
pub fn bridge_port(peer: LinkRef, mac: Mac, mtu: u32) -> Link {
    Link {
        mtu: Some(mtu),
        master: Some(name::BRIDGE.to_owned()),
        bridge_port: Some(BridgePort { learning: false, flood: false, ..BridgePort::KERNEL_DEFAULT }),
        no_ipv6_autoconf: true,
        up: true,
        bridge_fdb: BTreeSet::from([mac]),
        ..Link::new(LinkKind::Veth(Some(peer)))
    }
}

/// The MTU of the inner network over an underlay device with this MTU.
pub fn inner_mtu(underlay: u32, local: IpAddr, encrypted: bool) -> u32 {
    let ip_header = if local.is_ipv4() { IPV4 } else { IPV6 };
    let room = underlay.saturating_sub(ip_header);
    let payload = if encrypted { esp::largest_payload(room) } else { room };
    payload.saturating_sub(UDP + VXLAN + ETHERNET)
}

pub fn validate(overlay: &Overlay) -> Result<(), Error> {
    let refuse = |field, value: String, allowed| Err(Error::Invalid { field, value, allowed });
    if !(1..1 << 24).contains(&overlay.vni) {
        return refuse("vni", overlay.vni.to_string(), "1 to 16777215 is allowed");
    }
    if overlay.port == 0 {
        return refuse("port", overlay.port.to_string(), "1 to 65535 is allowed");
    }
    if overlay.local.is_unspecified() || overlay.local.is_multicast() {
        return refuse("local", overlay.local.to_string(), "give an address of this host");
    }
    if let Some(mtu) = overlay.mtu.filter(|mtu| *mtu < MTU_MIN) {
        return refuse("mtu", mtu.to_string(), "68 to 65535 is allowed");
    }
    if let Some(subnet) = overlay.subnets.iter().find(|subnet| !subnet.net.contains(&subnet.gateway)) {
        return refuse("gateway", subnet.gateway.to_string(), "give an address of the subnet");
    }
    if let Some(encryption) = &overlay.encryption
        && !encryption.keys.contains_key(&encryption.sending)
    {
        return refuse("sending", encryption.sending.to_string(), "it must be one of the keys");
    }
    Ok(())
}

/// Returns whether the VXLAN device needs entries for the peer: it is on another node, and can be reached.
pub fn is_remote(own_vtep: IpAddr, peer: &Peer) -> bool {
    peer.vtep != own_vtep && !is_of_other_family(own_vtep, peer)
}

/// The addresses from which the packets of the network's other nodes may arrive.
pub fn senders(overlay: &Overlay) -> BTreeSet<IpAddr> {
    let remote = overlay.peers.values().filter(|peer| is_remote(overlay.vtep(), peer));
    remote.flat_map(|peer| peer.senders()).collect()
}

/// Such a peer cannot be reached, since a VXLAN device sends over one address family.
pub fn is_of_other_family(local: IpAddr, peer: &Peer) -> bool {
    peer.vtep.is_ipv4() != local.is_ipv4()
}

/// The peers that cannot be reached, with their VTEPs. The network works without them.
pub fn unreachable_peers(overlay: &Overlay) -> impl Iterator<Item = (&PeerKey, IpAddr)> {
    let foreign = overlay.peers.iter().filter(|(_, peer)| is_of_other_family(overlay.local, peer));
    foreign.map(|(key, peer)| (key, peer.vtep))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inner_mtu_excludes_the_headers() {
        let [v4, v6]: [IpAddr; 2] = ["192.0.2.1", "2001:db8::1"].map(|addr| addr.parse().unwrap());
        let mtu = |local, encrypted| inner_mtu(1500, local, encrypted);
        assert_eq!([mtu(v4, false), mtu(v6, false), mtu(v4, true), mtu(v6, true)], [1450, 1430, 1416, 1396]);
        assert_eq!(inner_mtu(60, v6, true), 0);
    }
}
