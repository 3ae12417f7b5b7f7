//! The namespace of a container: loopback, an interface for each attachment, the one for outbound access, and those
//! for published ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ethernet::mac_for;
use ipnet::{IpNet, Ipv4Net};

use crate::desired::{Attachment, Desired, Network, Sandbox};
use crate::driver::gateway::{Gateway, ipv6};
use crate::driver::{eth, overlay};
use crate::error::Error;
use crate::kernel::route::MAIN_TABLE;
use crate::kernel::state::{DefaultRoute, KernelState, Link, LinkRef};
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::local::interfaces;
use crate::name;
use crate::ports::links;
use crate::ports::task_tables::Inbound;

/// The routing table of the first interface for published ports.
const FIRST_INBOUND_TABLE: u32 = 100;

/// The parts of the node that a sandbox is connected to.
pub struct Context<'a> {
    /// The MTUs of the networks that have devices.
    pub mtus: &'a BTreeMap<NetworkKey, u32>,
    pub gso_max_sizes: BTreeMap<NetworkKey, Option<u32>>,
    /// The MTU of the interfaces that lead through the host.
    pub host_mtu: u32,
    /// The gateway, and the sandbox's address on its bridge, if the sandbox has outbound access.
    pub outbound: Option<(Gateway<'a>, Ipv4Addr)>,
    pub outbound_ipv6: Option<IpAddr>,
    /// The number of the link to the host, if the sandbox has ports in host mode.
    pub host_link: Option<u16>,
    pub inbound: &'a Inbound,
}

/// The sandbox, with its bridge ports in the networks and in the host's namespace.
pub fn wanted(key: &SandboxKey, sandbox: &Sandbox, context: &Context<'_>) -> KernelState {
    let own = Netns::Sandbox(key.clone());
    let local = sandbox.local_attachments();
    let mut state = interfaces::wanted(key, local, context.host_mtu);
    for (interface, attachment) in interface_names(sandbox) {
        // The networks `host` and `none` have no devices, and so no MTU.
        if let Some(mtu) = context.mtus.get(&attachment.network) {
            let gso_max_size = context.gso_max_sizes.get(&attachment.network).copied().flatten();
            overlay::attach(&mut state, key, attachment, interface, *mtu, gso_max_size);
        }
    }
    let mut inside = state.remove(&own).unwrap_or_default();
    if let Some((gateway, address)) = context.outbound {
        let interface = name::interface(sandbox.attachments.len() + local.len());
        let peer = LinkRef { netns: Netns::Host, name: name::gateway_port(key) };
        let net = Ipv4Net::new_assert(address, gateway.subnet.prefix_len());
        let mtu = Some(context.host_mtu);
        let mut link = eth(peer, mac_for(address), mtu, BTreeSet::from([IpNet::V4(net)]));
        if let Some(address) = context.outbound_ipv6 {
            link.addresses.insert(address.into());
            inside.gateway_routes.insert(ipv6::default_route(&interface));
        }
        inside.links.insert(interface.clone(), link);
        inside.default_route = Some(DefaultRoute { via: gateway.address(), link: interface.clone() });
        let port = Link { mtu, ..gateway.port(key, address, interface) };
        state.entry(Netns::Host).or_default().links.insert(name::gateway_port(key), port);
    }
    if let Some(number) = context.host_link {
        let (host, task) = links::host_link(key, number, context.host_mtu);
        state.entry(Netns::Host).or_default().links.insert(name::host_link(number), host);
        inside.links.insert(name::HOST_INTERFACE.to_owned(), task);
    }
    for (table, interface) in (FIRST_INBOUND_TABLE..).zip(&context.inbound.interfaces) {
        interface.add_routes(table, &mut inside);
    }
    // The default routes over local networks are planned with their other routes.
    for gateway in local.iter().flat_map(|of| &of.gateways) {
        match gateway {
            IpAddr::V4(_) => inside.default_route = None,
            IpAddr::V6(_) => inside.gateway_routes.retain(|route| route.table != MAIN_TABLE),
        }
    }
    state.insert(own, inside);
    state
}

/// The caller has named the interfaces of a user's sandbox. A task's interfaces get the numbers that are free.
fn interface_names(sandbox: &Sandbox) -> Vec<(String, &Attachment)> {
    if let Some(local) = sandbox.local.as_ref().filter(|local| !local.is_of_task) {
        return sandbox
            .attachments
            .iter()
            .filter_map(|of| Some((local.overlays.get(&of.network)?.clone(), of)))
            .collect();
    }
    let is_free = |name: &String| sandbox.local_attachments().iter().all(|of| of.interface != *name);
    let numbered = (0..).map(name::interface).filter(is_free).zip(&sandbox.attachments);
    let ingress = sandbox.ingress.iter().map(|attachment| (name::MESH_INTERFACE.to_owned(), attachment));
    numbered.chain(ingress).collect()
}

/// Returns whether the container uses the host's namespace instead of a sandbox.
pub fn is_on_host(sandbox: &Sandbox, desired: &Desired) -> bool {
    sandbox
        .attachments
        .iter()
        .any(|attachment| matches!(desired.networks.get(&attachment.network), Some(Network::Host)))
}

pub fn validate(key: &SandboxKey, sandbox: &Sandbox, desired: &Desired) -> Result<(), Error> {
    let needs_namespace = sandbox.all_attachments().count() > 1
        || sandbox.outbound
        || sandbox.resolver
        || !sandbox.host_ports.is_empty();
    if needs_namespace && is_on_host(sandbox, desired) {
        let allowed =
            "on the host's network it can have no other network, no name server and no published port";
        return Err(Error::Invalid { field: "sandbox", value: key.to_string(), allowed });
    }
    let mut networks = BTreeSet::new();
    for attachment in sandbox.all_attachments() {
        if !networks.insert(&attachment.network) {
            return Err(Error::Invalid {
                field: "attachment",
                value: attachment.network.to_string(),
                allowed: "a sandbox attaches to a network once",
            });
        }
    }
    Ok(())
}
