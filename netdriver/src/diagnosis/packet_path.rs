//! Reads the kernel state that packets between a task of this node and another endpoint depend on.
//!
//! Reads device by device and table by table, and changes nothing. The caller knows what should be there and decides
//! what is wrong. Missing devices and entries are reported as missing, so a half-built sandbox can be read like any
//! other.

use std::net::{IpAddr, SocketAddr};

use ethernet::Mac;
use netlink_packet_route::RouteNetlinkMessage;
use ring::digest;

use crate::diagnosis::Diagnosis;
use crate::diagnosis::clues::{self, Clues, Loss, Tunnel};
use crate::driver::filter_match::Protocol;
use crate::driver::overlay;
use crate::error::Error;
use crate::esp::KeyMaterial;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::netns;
use crate::kernel::route::{self, ResolvedRoute};
use crate::kernel::sockets::tcp_listeners;
use crate::kernel::state::{Link, NetnsState};
use crate::kernel::xfrm::Xfrm;
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::load_balancer::{self, ServiceEntry};
use crate::name;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};
use crate::observe::{Extent, observe};
use crate::ports::relay::RELAY_PORT;

/// Separates fingerprints from everything else that is derived from keys.
const LABEL: &[u8] = b"swarmd association fingerprint 1";
const FINGERPRINT_BYTES: usize = 8;

/// A task of this node on one network, and the other end of the path.
#[derive(Debug, Clone)]
pub struct PathQuery {
    pub sandbox: SandboxKey,
    /// The number of the sandbox's interface on the network, from 0.
    pub interface: usize,
    pub network: NetworkKey,
    pub vni: u32,
    pub encrypted: bool,
    /// This node's VTEP.
    pub local: IpAddr,
    /// The task's MAC address on the network.
    pub mac: Mac,
    /// The task's IP addresses on the network.
    pub addresses: Vec<IpAddr>,
    /// The service address whose backends are read.
    pub virtual_ip: Option<IpAddr>,
    pub remote: Option<RemoteEndpoint>,
    /// Asks for [`PathState::clues`] too.
    pub loss: Option<Loss>,
}

/// The other end of the path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteEndpoint {
    pub address: IpAddr,
    pub mac: Mac,
    pub vtep: IpAddr,
}

/// The state of the kernel for one [`PathQuery`]. Devices are given with their names; `None`: there is no such device.
#[derive(Debug, Clone)]
pub struct PathState {
    /// The interface in the sandbox.
    pub interface: Option<(String, Link)>,
    /// The sandbox's port on the network's bridge.
    pub port: Option<(String, Link)>,
    pub bridge: Option<(String, Link)>,
    /// The network's VXLAN device.
    pub vxlan: Option<(String, Link)>,
    /// The interface has all addresses of the task.
    pub has_addresses: bool,
    /// The bridge has a static entry with the task's MAC address at its port.
    pub has_fdb_entry: bool,
    /// The neighbour entry of the VXLAN device for the remote address.
    pub neighbour: Option<Mac>,
    /// The VTEP in the VXLAN device's forwarding entry for the remote MAC address.
    pub vtep: Option<IpAddr>,
    /// `None`: the query has no virtual IP, or there is no sandbox.
    pub service: Option<ServiceEntry>,
    /// The host's route to the remote VTEP, or the reason why there is none. `None`: both ends are on this node.
    pub underlay: Option<Result<UnderlayRoute, String>>,
    /// `None`: the network is not encrypted, or both ends are on this node.
    pub ipsec: Option<IpsecState>,
    /// The TCP addresses on which the sandbox listens.
    pub listeners: Vec<SocketAddr>,
    /// `None`: the query names no loss.
    pub clues: Option<Clues>,
}

/// The host's route to the remote VTEP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnderlayRoute {
    pub device: String,
    pub mtu: u32,
    pub via: Option<IpAddr>,
    /// The source address of the packets.
    pub source: Option<IpAddr>,
    /// Bytes of the largest inner packet that fits.
    pub inner_bytes: u32,
}

/// The IPsec associations between the two VTEPs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IpsecState {
    /// The SPI of the policy for packets to the remote VTEP.
    pub sending: Option<u32>,
    pub associations: Vec<AssociationFingerprint>,
}

/// An association, with a hash by which the keys of two nodes can be compared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssociationFingerprint {
    pub outgoing: bool,
    pub spi: u32,
    pub fingerprint: [u8; FINGERPRINT_BYTES],
}

impl Diagnosis {
    /// Reads everything on this node that a packet of the task would meet.
    pub async fn read_path(&self, query: &PathQuery) -> Result<PathState, Error> {
        let mut handles = self.namespaces.handles().await;
        let interface = name::interface(query.interface);
        let port = name::network_port(&query.sandbox);
        let sandbox = links(&mut handles, &Netns::Sandbox(query.sandbox.clone()), &[&interface]).await?;
        let names = [name::BRIDGE, name::VXLAN, &port];
        let network = links(&mut handles, &Netns::Network(query.network.clone()), &names).await?;
        let named = |state: &NetnsState, name: &str| Some((name.to_owned(), state.links.get(name)?.clone()));
        let vxlan_and_remote = network.links.get(name::VXLAN).zip(query.remote.as_ref());
        let remote_vtep = query.remote.as_ref().map(|remote| remote.vtep).filter(|vtep| *vtep != query.local);
        let (service, listeners) = self.read_sandbox(&query.sandbox, query.virtual_ip).await?;
        Ok(PathState {
            interface: named(&sandbox, &interface),
            port: named(&network, &port),
            bridge: named(&network, name::BRIDGE),
            vxlan: named(&network, name::VXLAN),
            has_addresses: has_addresses(sandbox.links.get(&interface), &query.addresses),
            has_fdb_entry: network.links.get(&port).is_some_and(|link| link.bridge_fdb.contains(&query.mac)),
            neighbour: vxlan_and_remote
                .and_then(|(link, remote)| link.neighbours.get(&remote.address).copied()),
            vtep: vxlan_and_remote.and_then(|(link, remote)| link.vxlan_fdb.get(&remote.mac).copied()),
            service,
            underlay: match remote_vtep {
                Some(vtep) => Some(underlay(&mut handles, query, vtep).await?),
                None => None,
            },
            ipsec: match remote_vtep.filter(|_| query.encrypted) {
                Some(vtep) => Some(ipsec(&mut handles, query, vtep).await?),
                None => None,
            },
            listeners,
            clues: self.read_clues(&mut handles, query, network.links.get(name::VXLAN)).await?,
        })
    }

    async fn read_clues(
        &self,
        handles: &mut NetnsHandles<'_>,
        query: &PathQuery,
        device: Option<&Link>,
    ) -> Result<Option<Clues>, Error> {
        let (Some(loss), Some(remote)) = (query.loss, &query.remote) else { return Ok(None) };

        let mut found = Clues::default();
        if let Some(sandbox) = handles.open(&Netns::Sandbox(query.sandbox.clone())).await? {
            found.task = clues::of_task(sandbox, remote.address).await;
        }

        if remote.vtep != query.local
            && let Some(vxlan) = device.and_then(Link::vxlan)
            && let Some(host) = handles.open(&Netns::Host).await?
        {
            let protocol = if query.encrypted { Protocol::Esp } else { Protocol::Udp(vxlan.port) };
            let tunnel = Tunnel { local: query.local, remote: remote.vtep, protocol };
            found.host = clues::of_host(host, &self.firewall, &tunnel, loss).await;
        }
        Ok(Some(found))
    }

    /// The addresses on which TCP sockets listen in a sandbox.
    pub async fn tcp_listeners(&self, sandbox: &SandboxKey) -> Result<Vec<SocketAddr>, Error> {
        Ok(self.read_sandbox(sandbox, None).await?.1)
    }

    /// Reads what only a thread in the sandbox can read.
    async fn read_sandbox(
        &self,
        sandbox: &SandboxKey,
        virtual_ip: Option<IpAddr>,
    ) -> Result<(Option<ServiceEntry>, Vec<SocketAddr>), Error> {
        let path = self.namespaces.sandbox_path(sandbox);
        let failed = |cause| Error::file("open namespace", &path, cause);
        let Some(namespace) = netns::open(&path).map_err(failed)? else { return Ok((None, vec![])) };
        let read = move || {
            let mut listeners = tcp_listeners();
            listeners.retain(|local| local.port() != RELAY_PORT);
            (virtual_ip.map(load_balancer::inspect), listeners)
        };
        let (service, listeners) = netns::run_in(Some(&namespace), read).await.map_err(failed)?;
        let failed = |cause| Error::LoadBalancer { sandbox: sandbox.clone(), cause };
        Ok((service.transpose().map_err(failed)?, listeners))
    }
}

/// The named devices of a namespace; none of them if it does not exist.
async fn links(handles: &mut NetnsHandles<'_>, netns: &Netns, names: &[&str]) -> Result<NetnsState, Error> {
    let observed = observe(handles, netns, Extent::Links(names)).await?;
    Ok(observed.map(|observed| observed.state).unwrap_or_default())
}

fn has_addresses(interface: Option<&Link>, addresses: &[IpAddr]) -> bool {
    let found: Vec<IpAddr> =
        interface.into_iter().flat_map(|link| &link.addresses).map(|net| net.addr()).collect();
    addresses.iter().all(|address| found.contains(address))
}

async fn underlay(
    handles: &mut NetnsHandles<'_>,
    query: &PathQuery,
    vtep: IpAddr,
) -> Result<Result<UnderlayRoute, String>, Error> {
    let Some(host) = handles.open(&Netns::Host).await? else {
        return Ok(Err("the host has no network namespace".to_owned()));
    };
    let has_local_address = match resolve_route(host, route::resolve(query.local)).await {
        Ok(route) => route.is_some_and(|route| route.is_local),
        Err(error) => return Ok(Err(error.to_string())),
    };
    if !has_local_address {
        return Ok(Err(format!("no device of this host has the address {}", query.local)));
    }
    if vtep.is_ipv6() != query.local.is_ipv6() {
        return Ok(Err(format!("this node's tunnel address {} is of another family", query.local)));
    }

    // Routing rules may depend on the source address.
    let route = match resolve_route(host, route::resolve_from(query.local, vtep, None)).await {
        Ok(Some(route)) => route,
        Ok(None) => return Ok(Err("the host refuses to send to it".to_owned())),
        Err(error) => return Ok(Err(error.to_string())),
    };
    let failed = |cause| Error::Read { what: "the device below the VXLAN tunnel".to_owned(), cause };
    let device = match route.index {
        Some(index) => host.name(index).await.map_err(failed)?.unwrap_or_default(),
        None => String::new(),
    };
    let Some(link) = host.link(&device).await.map_err(failed)?.map(|parsed| parsed.link) else {
        return Ok(Err("its device was just deleted".to_owned()));
    };
    if !link.up {
        return Ok(Err(format!("{device} is down")));
    }
    let mtu = route.mtu.or(link.mtu).unwrap_or_default();
    let inner_bytes = overlay::inner_mtu(mtu, query.local, query.encrypted);
    Ok(Ok(UnderlayRoute { device, mtu, via: route.via, source: Some(query.local), inner_bytes }))
}

/// The route by which the host sends to an address; `None` if it refuses to.
async fn resolve_route(
    host: &NetnsHandle,
    lookup: RouteNetlinkMessage,
) -> Result<Option<ResolvedRoute>, NetlinkError> {
    let replies = host.netlink.get(lookup).await?;
    Ok(replies.iter().find_map(route::parse_resolved))
}

async fn ipsec(handles: &mut NetnsHandles<'_>, query: &PathQuery, vtep: IpAddr) -> Result<IpsecState, Error> {
    let host = handles.open(&Netns::Host).await?;
    let failed = |cause| Error::Read { what: "the host's IPsec associations".to_owned(), cause };
    let xfrm = Xfrm::open(host.and_then(|host| host.file.as_ref())).await;
    let xfrm = xfrm.map_err(|cause| failed(cause.into()))?;
    let (associations, policies) = xfrm.read().await.map_err(failed)?;
    let policy = policies.iter().find(|policy| policy.vni == query.vni && policy.destination == vtep);
    let of_network = associations.iter().filter(|association| association.vni == query.vni);
    let associations = of_network.filter_map(|association| {
        let outgoing = match (association.source, association.id.destination) {
            (from, to) if from == query.local && to == vtep => true,
            (from, to) if from == vtep && to == query.local => false,
            _ => return None,
        };
        let fingerprint = fingerprint(association.material.as_ref()?);
        Some(AssociationFingerprint { outgoing, spi: association.id.spi, fingerprint })
    });
    Ok(IpsecState { sending: policy.map(|policy| policy.spi), associations: associations.collect() })
}

/// Shows whether two nodes have the same key, and nothing else about it.
fn fingerprint(material: &KeyMaterial) -> [u8; FINGERPRINT_BYTES] {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(LABEL);
    context.update(material.expose());
    let digest = context.finish();
    std::array::from_fn(|i| digest.as_ref()[i])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::esp::MATERIAL_BYTES;

    #[test]
    fn equal_keys_have_equal_fingerprints() {
        let material = |byte| KeyMaterial::parse(&[byte; MATERIAL_BYTES]).unwrap();
        assert_ne!(fingerprint(&material(1)), fingerprint(&material(2)));
        assert_eq!(fingerprint(&material(1)), fingerprint(&material(1)));
    }
}
