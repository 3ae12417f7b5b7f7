//! Reads the host's own addresses, and tells by which of them other machines reach the host.
//!
//! Container engines and hypervisors give a host further addresses, on bridges that only lead to their containers and
//! virtual machines.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::error::Error;
use crate::host::Host;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::state::LinkKind;
use crate::kernel::{address, route};
use crate::key::Netns;

/// An address of the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAddress {
    pub device: String,
    pub address: IpAddr,
    pub prefix_len: u8,
    pub reach: Reach,
}

/// The machines that reach the host by an address. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Other machines.
    Others,
    /// Other machines, but perhaps not always: a further address of a subnet may move to another machine, a temporary
    /// IPv6 address ends, and an address of a loopback or dummy device needs routes on the other machines.
    Uncertain,
    /// Only containers and virtual machines of this host, or nobody.
    Inside,
}

impl Host {
    /// The addresses of all devices of the host.
    pub async fn host_addresses(&self) -> Result<Vec<HostAddress>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let failed = |cause| Error::Read { what: "the host's addresses".to_owned(), cause };
        let links = host.netlink.dump(link::dump()).await.map_err(failed)?;
        let links: Vec<ParsedLink> = links.iter().filter_map(link::parse).collect();
        let routes = host.netlink.dump(route::dump()).await.map_err(failed)?;
        let routes = routes.iter().filter_map(route::parse).filter(|route| route.via.is_some());
        let with_gateway: BTreeSet<u32> = routes.filter_map(|route| route.index).collect();
        let addresses = host.netlink.dump(address::dump()).await.map_err(failed)?;
        let addresses = addresses.iter().filter_map(|message| {
            let (index, net) = address::parse(message)?;
            let device = links.iter().find(|link| link.index == index)?;
            let reach = match reach(device, &links, &with_gateway) {
                Reach::Others if !address::is_lasting(message) => Reach::Uncertain,
                reach => reach,
            };
            Some(HostAddress {
                device: device.name.clone(),
                address: net.addr(),
                prefix_len: net.prefix_len(),
                reach,
            })
        });
        Ok(addresses.collect())
    }
}

/// Returns which machines reach the addresses of a device. `with_gateway` are the indices of the devices that lead to a router.
fn reach(device: &ParsedLink, links: &[ParsedLink], with_gateway: &BTreeSet<u32>) -> Reach {
    let mut ports = links.iter().filter(|port| port.master_index == Some(device.index));
    match &device.link.kind {
        _ if !device.link.up || !device.has_carrier => Reach::Inside,
        // The network of a container engine. Its tunnels have another address of the host.
        LinkKind::Vxlan(_) => Reach::Inside,
        LinkKind::Loopback => Reach::Uncertain,
        LinkKind::Other(kind) if kind == "dummy" => Reach::Uncertain,
        LinkKind::Bridge if !with_gateway.contains(&device.index) && ports.all(leads_inside) => Reach::Inside,
        _ => Reach::Others,
    }
}

/// Returns whether a bridge port leads to a container (veth), to a virtual machine (tun) or into a container network.
fn leads_inside(port: &ParsedLink) -> bool {
    match &port.link.kind {
        LinkKind::Veth(_) | LinkKind::Vxlan(_) => true,
        LinkKind::Other(kind) => kind == "tun",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::state::Link;

    fn device(index: u32, kind: LinkKind, master_index: Option<u32>) -> ParsedLink {
        let link = Link { up: true, ..Link::new(kind) };
        let name = format!("dev{index}");
        ParsedLink {
            gso_ipv6_max_size: None,
            tso_max_size: None,
            index,
            name,
            peer_index: None,
            master_index,
            is_ours: false,
            has_carrier: true,
            is_running: true,
            link,
        }
    }

    fn other(kind: &str) -> LinkKind {
        LinkKind::Other(kind.to_owned())
    }

    #[test]
    fn bridges_of_containers_and_virtual_machines_lead_nowhere_else() {
        let links = [
            device(1, LinkKind::Loopback, None),
            device(2, other(""), None),
            device(3, LinkKind::Bridge, None),
            device(4, LinkKind::Veth(None), Some(3)),
            device(5, other("tun"), Some(3)),
            device(6, LinkKind::Bridge, None),
            device(7, other("bond"), Some(6)),
            device(8, LinkKind::Veth(None), Some(6)),
            device(9, LinkKind::Bridge, None),
            device(10, LinkKind::Veth(None), Some(9)),
            device(11, other("dummy"), None),
            ParsedLink { has_carrier: false, ..device(12, other(""), None) },
            device(13, LinkKind::Veth(None), None),
        ];
        let with_gateway = BTreeSet::from([2, 9]);
        let found = links.iter().map(|device| (device.index, reach(device, &links, &with_gateway)));
        let found: Vec<_> = found.filter(|(index, _)| ![4, 5, 7, 8, 10].contains(index)).collect();
        assert_eq!(
            found,
            [
                (1, Reach::Uncertain),
                (2, Reach::Others),
                (3, Reach::Inside),
                (6, Reach::Others),
                // A container's own bridge, whose port is the container's interface.
                (9, Reach::Others),
                (11, Reach::Uncertain),
                (12, Reach::Inside),
                (13, Reach::Others),
            ]
        );
    }
}
