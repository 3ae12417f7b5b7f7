//! Derives the sandbox of a started container from its leases: interfaces, default routes, ports and names. Pure.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use ipnet::IpNet;
use netdriver::Transport;

use super::container::{Container, Endpoint, EndpointConfig, Lease, Leases};
use super::network::{BRIDGE, GATEWAY, HOST};
use super::options::DEFAULT_INTERFACE_PREFIX;
use super::overlay::Overlay;
use super::ports::PortBinding;
use super::state::{Entry, State};
use super::{Error, endpoint_rules, sysctls};
use crate::dns::{self, Member};
use crate::network_config::{
    Attachment, LocalAttachment, LocalDriver, LocalNetwork, LocalSandbox, NetworkConfig, PortForward,
    network_key,
};

/// The facts about a sandbox that the runtime and the container's files need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sandbox {
    /// None for the host's namespace.
    pub netns: Option<PathBuf>,
    pub addresses: Vec<IpAddr>,
    /// The servers for `/etc/resolv.conf`.
    pub nameservers: Vec<IpAddr>,
    /// The address by which the container reaches the host, of IPv4 if possible.
    pub host_address: Option<IpAddr>,
    pub default_bridge_address: Option<IpAddr>,
}

/// An endpoint that has a device on a network of this machine, or on one of the swarm with a node-local driver.
pub struct Interface<'a> {
    endpoint: &'a Endpoint,
    lease: &'a Lease,
    pub entry: &'a Entry,
    network: &'a Arc<LocalNetwork>,
}

pub struct Layout<'a> {
    container: &'a Container,
    leases: &'a Leases,
    interfaces: Vec<Interface<'a>>,
}

impl Interface<'_> {
    fn is_bridge(&self) -> bool {
        matches!(self.network.driver, LocalDriver::Bridge { .. })
    }

    fn is_user_defined(&self) -> bool {
        self.lease.overlay.is_none()
            && !self.entry.network.is_built_in()
            && self.entry.network.name() != GATEWAY
    }

    fn gateway(&self, is_ipv6: bool) -> Option<IpAddr> {
        self.lease.gateways.iter().copied().find(|gateway| gateway.is_ipv6() == is_ipv6)
    }

    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.lease.addresses.iter().map(IpNet::addr)
    }

    /// The host address of a binding, which may come from the network. `None` stands for all addresses.
    fn host_address(&self, binding: &PortBinding) -> Option<IpAddr> {
        binding.host_address.or(self.entry.settings.host_address)
    }

    /// Returns whether a port on this address of the host leads to the container. In a routed family none does.
    fn is_translated(&self, host_address: IpAddr) -> bool {
        let of_family = self.addresses().find(|address| address.is_ipv4() == host_address.is_ipv4());
        let target = of_family.or_else(|| self.addresses().next());
        !target.is_some_and(|target| self.network.routes_family_of(target))
    }

    /// The bindings that need a port of the host, each with its host address.
    pub fn host_bindings(&self, bindings: &[PortBinding]) -> Result<Vec<PortBinding>, Error> {
        let has_nat = self.addresses().any(|address| !self.network.routes_family_of(address));

        let mut translated = Vec::new();
        for binding in bindings {
            let host_address = self.host_address(binding);
            if host_address.map_or(has_nat, |address| self.is_translated(address)) {
                translated.push(PortBinding { host_address, ..binding.clone() });
            } else if let Some(address) = host_address.filter(|address| !address.is_unspecified()) {
                // Opening the port instead would admit more clients than the user has asked for.
                return Err(Error::Invalid(format!(
                    "cannot publish port {} on {address}, since network {} is routed: leave the host's address out",
                    binding.container_port, self.network.name
                )));
            }
        }
        Ok(translated)
    }

    /// The published ports at the container's own addresses in the routed families.
    fn open_ports(&self, bindings: &[PortBinding]) -> Vec<(Transport, SocketAddr)> {
        let mut open = Vec::new();
        for address in self.addresses().filter(|address| self.network.routes_family_of(*address)) {
            let is_all_of_family =
                |host: IpAddr| host.is_unspecified() && host.is_ipv4() == address.is_ipv4();
            let fitting =
                bindings.iter().filter(|binding| self.host_address(binding).is_none_or(is_all_of_family));
            open.extend(
                fitting.map(|binding| (binding.protocol, SocketAddr::new(address, binding.container_port))),
            );
        }
        open.sort_unstable();
        open.dedup();
        open
    }
}

impl<'a> Layout<'a> {
    pub fn new(state: &'a State, container: &'a Container, leases: &'a Leases) -> Self {
        // The gateway comes first, so that it keeps the default route when another network is connected.
        let interfaces = leases.gateway.iter().chain(&container.endpoints).filter_map(|endpoint| {
            let lease = leases.networks.get(endpoint.network())?;
            let entry = match lease.overlay {
                Some(_) => &state.instances.get(lease.joined_overlay()?.network.id.as_str())?.entry,
                None => state.networks.get(endpoint.network())?,
            };
            Some(Interface { endpoint, lease, entry, network: entry.kernel.as_ref()? })
        });
        Self { container, leases, interfaces: interfaces.collect() }
    }

    fn leased(&self) -> impl Iterator<Item = (&Endpoint, &Lease)> {
        let endpoints = self.container.endpoints.iter();
        endpoints.filter_map(|endpoint| Some((endpoint, self.leases.networks.get(endpoint.network())?)))
    }

    fn overlays(&self) -> impl Iterator<Item = (&Endpoint, &Lease, &Overlay)> {
        self.leased().filter_map(|(endpoint, lease)| Some((endpoint, lease, lease.joined_overlay()?)))
    }

    /// The endpoint on the gateway, which stands in for the overlays, and the plugins' networks without egress, that are
    /// not internal. It is needed unless a network of this machine
    /// leads out with at least their priority, and then stays until they are disconnected.
    pub fn wanted_gateway(&self) -> Option<Endpoint> {
        // A macvlan network is also internal on a node where it has no parent.
        let is_internal = |overlay: &Overlay| {
            let mut networks = self.interfaces.iter().map(|interface| interface.network);
            overlay.kernel.internal || networks.any(|it| it.internal && it.id == overlay.network.id.as_str())
        };
        let leads_out = |lease: &Lease| lease.overlay.as_ref().is_some_and(|overlay| !is_internal(overlay));
        let overlays = self.leased().filter(|(_, lease)| leads_out(lease));
        let of_plugins = self.interfaces.iter().filter(|it| it.lease.needs_gateway && !it.network.internal);
        let endpoints = overlays.map(|(endpoint, _)| endpoint).chain(of_plugins.map(|it| it.endpoint));
        let gw_priority = endpoints.map(|endpoint| endpoint.config.gw_priority).max()?;
        let is_outranked = self
            .best(|interface| !interface.lease.gateways.is_empty())
            .is_some_and(|best| best.endpoint.config.gw_priority >= gw_priority);
        let config = EndpointConfig { network: GATEWAY.to_owned(), gw_priority, ..EndpointConfig::default() };
        let interface = match &self.leases.gateway {
            _ if self.container.is_on(GATEWAY) => return None,
            Some(gateway) => gateway.interface.clone(),
            None if is_outranked => return None,
            None => endpoint_rules::interface(self.container, &config, DEFAULT_INTERFACE_PREFIX).ok()?,
        };
        Some(Endpoint { config, interface, since: SystemTime::UNIX_EPOCH })
    }

    /// Of the interfaces that lead out and fit, the first one with the highest priority. So a network that is connected later does not
    /// break connections, unless the user asks for it.
    fn best(&self, fits: impl Fn(&Interface<'_>) -> bool) -> Option<&Interface<'a>> {
        let candidates =
            self.interfaces.iter().filter(|interface| !interface.network.internal && fits(interface));
        candidates.min_by_key(|interface| Reverse(interface.endpoint.config.gw_priority))
    }

    /// The interface to which the published ports lead.
    pub fn publishing(&self) -> Option<&Interface<'a>> {
        self.best(|interface| interface.is_bridge())
    }

    fn forwards(&self) -> Vec<PortForward> {
        let has_ipv6 = !self.leases.ports.is_empty() && netdriver::has_ipv6();
        let publishing = self.publishing();

        let forwards = self.leases.ports.iter().flat_map(|port| port.to_forwards(has_ipv6));
        forwards.filter(|port| publishing.is_none_or(|it| it.is_translated(port.host_address))).collect()
    }

    /// The ports as users see them. As in Docker, an open port has no port of the host, which is 0 here.
    pub fn published_ports(&self) -> Vec<PortForward> {
        let open = self.publishing().map(|it| it.open_ports(&self.container.ports)).unwrap_or_default();
        let open = open.into_iter().map(|(protocol, address)| PortForward {
            protocol,
            host_address: if address.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            },
            host_port: 0,
            container_port: address.port(),
        });
        self.forwards().into_iter().chain(open).collect()
    }

    pub fn to_config(&self) -> NetworkConfig {
        let ways_out = [false, true]
            .map(|is_ipv6| (is_ipv6, self.best(|interface| interface.gateway(is_ipv6).is_some())));
        let publishing = self.publishing();
        let attachments = self.interfaces.iter().filter_map(|interface| {
            let is_this = |other: Option<&Interface<'_>>| {
                other.is_some_and(|other| other.network.id == interface.network.id)
            };
            let gateways = ways_out.iter().filter(|(_, way_out)| is_this(*way_out));
            Some(LocalAttachment {
                network: interface.network.clone(),
                interface: interface.endpoint.interface.clone(),
                mac: interface.lease.mac?,
                addresses: (interface.lease.addresses.iter().copied())
                    .chain(interface.endpoint.config.link_local_nets())
                    .collect(),
                gateways: gateways.filter_map(|(is_ipv6, _)| interface.gateway(*is_ipv6)).collect(),
                ports: if is_this(publishing) { self.forwards() } else { Vec::new() },
                open_ports: if is_this(publishing) {
                    interface.open_ports(&self.container.ports)
                } else {
                    Vec::new()
                },
                // They were checked when the endpoint got its lease.
                sysctls: sysctls::read(&interface.endpoint.config).unwrap_or_default(),
                device: interface.lease.device.clone(),
                routes: interface.lease.routes.clone(),
            })
        });
        let on_overlays = self.overlays().map(|(endpoint, lease, overlay)| {
            let attachment =
                Attachment { network: overlay.kernel.clone(), addresses: lease.addresses.clone() };
            (attachment, (network_key(&overlay.kernel.id), endpoint.interface.clone()))
        });
        let (on_overlays, overlay_interfaces) = on_overlays.unzip();
        NetworkConfig {
            attachments: on_overlays,
            nameservers: self.container.nameservers.clone(),
            resolver: self.container.resolver.clone(),
            local: Some(LocalSandbox {
                attachments: attachments.collect(),
                overlay_interfaces,
                has_resolver: self.leases.has_resolver,
            }),
            ..NetworkConfig::default()
        }
    }

    /// The servers for `/etc/resolv.conf`, and whether that is the node's own name server. `of_node` are the servers of the node's file.
    pub fn nameservers(&self, of_node: &[IpAddr]) -> (Vec<IpAddr>, bool) {
        let is_on_host = self.container.is_on(HOST);
        let has_ipv6 = self.addresses().any(|address| address.is_ipv6());
        let is_reachable = |server: &IpAddr| match server {
            _ if is_on_host => true,
            IpAddr::V4(v4) => !v4.is_loopback() && !v4.is_unspecified(),
            IpAddr::V6(v6) => has_ipv6 && !v6.is_loopback() && !v6.is_unicast_link_local(),
        };
        let direct = match &self.container.nameservers[..] {
            [] => of_node.iter().copied().filter(is_reachable).collect(),
            own => own.to_vec(),
        };
        let has_names =
            self.interfaces.iter().any(Interface::is_user_defined) || self.overlays().next().is_some();
        // A resolver on the node's loopback, such as systemd-resolved, is reached only through the node's own name server.
        let needs_relay = direct.is_empty() && !self.interfaces.is_empty();
        if self.leases.has_resolver || has_names || needs_relay {
            (vec![dns::ADDRESS.into()], true)
        } else {
            (direct, false)
        }
    }

    /// The container on each of its user-defined networks.
    pub fn members(&self, id: &str) -> Vec<Member> {
        let interfaces = self.interfaces.iter().filter(|interface| interface.is_user_defined());
        let member = |Interface { endpoint, lease, network, .. }: &Interface<'_>| Member {
            network: network.name.clone(),
            subnets: network
                .subnets
                .iter()
                .map(|subnet| subnet.net)
                .filter(|_| is_exclusive(network))
                .collect(),
            addresses: lease.addresses.iter().map(IpNet::addr).collect(),
            names: self.container.dns_names(id, &endpoint.config),
            links: links(endpoint),
        };
        // The directory has the names on an overlay, but not the links.
        let on_overlays = self.overlays().map(|(endpoint, lease, overlay)| Member {
            network: overlay.kernel.id.to_string(),
            addresses: lease.addresses.iter().map(IpNet::addr).collect(),
            links: links(endpoint),
            ..Member::default()
        });
        interfaces.map(member).chain(on_overlays).collect()
    }

    pub fn to_sandbox(&self, netns: Option<PathBuf>) -> Sandbox {
        let bridge =
            self.publishing().or_else(|| self.interfaces.iter().find(|interface| interface.is_bridge()));
        let gateway = bridge.and_then(|bridge| bridge.gateway(false).or_else(|| bridge.gateway(true)));
        Sandbox {
            host_address: if netns.is_none() { Some(Ipv4Addr::LOCALHOST.into()) } else { gateway },
            netns,
            addresses: self.addresses().collect(),
            nameservers: self.leases.nameservers.clone(),
            default_bridge_address: self
                .leases
                .networks
                .get(BRIDGE)
                .and_then(|lease| lease.addresses.first())
                .map(IpNet::addr),
        }
    }

    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.leased().flat_map(|(_, lease)| &lease.addresses).map(IpNet::addr)
    }
}

fn links(endpoint: &Endpoint) -> Vec<(String, String)> {
    endpoint.config.links.iter().map(|link| (link.alias.clone(), link.container.clone())).collect()
}

/// Other networks share their subnets with machines whose names only other servers know.
fn is_exclusive(network: &LocalNetwork) -> bool {
    matches!(network.driver, LocalDriver::Bridge { .. })
}
