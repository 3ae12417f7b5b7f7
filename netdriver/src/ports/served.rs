//! All published ports of the host: those of the mesh and those in host mode, less those that programs have. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ipnet::Ipv4Net;

use super::links;
use crate::desired::{Frontend, MeshPorts, Port, Sandbox, Subnet, TakenPort};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServedPorts {
    pub mesh: MeshPorts,
    /// The subnets and the MTU of the ingress network, if the host is attached to it.
    pub ingress: Option<(Vec<Subnet>, u32)>,
    /// Several sandboxes can have the same port, on different addresses of the host.
    pub host_mode: BTreeMap<Port, Vec<Frontend>>,
    pub taken: BTreeMap<Port, Vec<TakenPort>>,
    /// The subnet from which the host's own tasks connect.
    pub gateway: Option<Ipv4Net>,
}

impl ServedPorts {
    /// Adds the ports of a sandbox, whose link to the host has this number.
    pub fn add_sandbox(&mut self, sandbox: &Sandbox, link: u16) {
        let addresses = links::task_addresses(link);
        for host_port in &sandbox.host_ports {
            let backends =
                addresses.iter().map(|net| SocketAddr::new(net.addr(), host_port.target)).collect();
            let frontend = Frontend { restriction: host_port.restriction.clone(), backends };
            self.host_mode.entry(host_port.port).or_default().push(frontend);
        }
    }

    /// Returns whether the host needs no tables.
    pub fn is_empty(&self) -> bool {
        self.ingress.is_none() && self.host_mode.is_empty()
    }

    pub fn ports(&self) -> BTreeSet<Port> {
        self.mesh.iter().map(|(port, _)| port).chain(self.host_mode.keys().copied()).collect()
    }

    /// The frontends of a port, with those in host mode first.
    pub fn published(&self, port: Port) -> impl Iterator<Item = &Frontend> {
        let host_mode = self.host_mode.get(&port).into_iter().flatten();
        host_mode.chain(self.mesh.frontends(port))
    }

    /// The frontends that take connections: none if a program has the port on all addresses.
    pub fn frontends(&self, port: Port) -> impl Iterator<Item = &Frontend> {
        let is_free = self.taken.get(&port).into_iter().flatten().all(|taken| taken.address.is_some());
        self.published(port).filter(move |_| is_free)
    }

    /// The single addresses on which programs have the port. Clients of `localhost` try both loopback addresses, so a
    /// program that has one keeps both.
    pub fn taken_addresses(&self, port: Port) -> BTreeSet<IpAddr> {
        let localhost: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let taken = self.taken.get(&port).into_iter().flatten();
        let mut addresses: BTreeSet<IpAddr> = taken.filter_map(|taken| taken.address).collect();
        if localhost.iter().any(|address| addresses.contains(address)) {
            addresses.extend(localhost);
        }
        addresses
    }

    pub fn has_backend(&self, port: Port) -> bool {
        self.frontends(port).any(|frontend| !frontend.backends.is_empty())
    }

    /// The ports that differ from those in `before`. The cost does not depend on the number of ports in the mesh.
    pub fn changes_since(&self, before: &Self) -> BTreeSet<Port> {
        let others =
            differences(&before.host_mode, &self.host_mode).chain(differences(&before.taken, &self.taken));
        self.mesh.changes_since(&before.mesh).chain(others).collect()
    }
}

fn differences<'a, V: PartialEq>(
    a: &'a BTreeMap<Port, V>,
    b: &'a BTreeMap<Port, V>,
) -> impl Iterator<Item = Port> + 'a {
    a.keys().chain(b.keys()).copied().filter(move |port| a.get(port) != b.get(port))
}
