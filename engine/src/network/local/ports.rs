//! The ports of the host that users' containers have. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use netdriver::{Port, Transport};
use serde::{Deserialize, Serialize};

use crate::network_config::PortForward;

/// Linux's default range of ephemeral ports, from which Docker chooses too. The swarm chooses below it.
const ANY_PORT: RangeInclusive<u16> = 32768..=60999;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortBinding {
    pub container_port: u16,
    #[serde(with = "StoredTransport")]
    pub protocol: Transport,
    /// None for all addresses of both families. An unspecified address means all of its family.
    pub host_address: Option<IpAddr>,
    /// The container gets one of these ports; none for any free port.
    pub host_ports: Option<RangeInclusive<u16>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundPort {
    pub container_port: u16,
    #[serde(with = "StoredTransport")]
    pub protocol: Transport,
    pub host_address: Option<IpAddr>,
    pub host_port: u16,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Transport", rename_all = "lowercase")]
enum StoredTransport {
    Tcp,
    Udp,
    Sctp,
}

/// The reason why a binding gets none of its ports, told for the last of them.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// With the id of the container.
    Container(SocketAddr, String),
    Program(SocketAddr, String),
}

#[derive(Debug, Default)]
pub struct HostPorts {
    /// The host address and the id of each container that has the port.
    holders: BTreeMap<Port, Vec<(Option<IpAddr>, String)>>,
    /// The search for any free port goes on from here, so that a port is not used again at once.
    last_chosen: u16,
}

impl BoundPort {
    fn port(&self) -> Port {
        Port { number: self.host_port, transport: self.protocol }
    }

    fn address(&self) -> SocketAddr {
        (self.host_address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), self.host_port).into()
    }

    /// One for each address family, unless the port has a host address.
    pub fn to_forwards(&self, has_ipv6: bool) -> impl Iterator<Item = PortForward> {
        let all =
            [Some(IpAddr::from(Ipv4Addr::UNSPECIFIED)), has_ipv6.then_some(Ipv6Addr::UNSPECIFIED.into())];
        let all = all.into_iter().flatten().filter(|_| self.host_address.is_none());
        all.chain(self.host_address).map(|host_address| PortForward {
            protocol: self.protocol,
            host_address,
            host_port: self.host_port,
            container_port: self.container_port,
        })
    }
}

impl HostPorts {
    /// Gives the container a port for each binding, or none at all. `programs` has the ports that programs of the host are known to
    /// listen on.
    pub fn bind(
        &mut self,
        container: &str,
        bindings: &[PortBinding],
        programs: &BTreeMap<Port, String>,
    ) -> Result<Vec<BoundPort>, Refusal> {
        let mut bindings = Vec::from_iter(bindings);
        // A binding with a choice must not take the only port of another one.
        bindings
            .sort_by_key(|binding| binding.host_ports.as_ref().map_or(usize::MAX, ExactSizeIterator::len));
        let mut bound = Vec::new();
        for binding in bindings {
            let port = self.choose(binding, programs).inspect_err(|_| self.release(container, &bound))?;
            self.take(container, std::slice::from_ref(&port));
            bound.push(port);
        }
        Ok(bound)
    }

    pub fn take(&mut self, container: &str, ports: &[BoundPort]) {
        for port in ports {
            self.holders.entry(port.port()).or_default().push((port.host_address, container.to_owned()));
        }
    }

    pub fn release(&mut self, container: &str, ports: &[BoundPort]) {
        for port in ports.iter().map(BoundPort::port) {
            let holders = self.holders.entry(port).or_default();
            holders.retain(|(_, holder)| holder != container);
            if holders.is_empty() {
                self.holders.remove(&port);
            }
        }
    }

    fn choose(
        &mut self,
        binding: &PortBinding,
        programs: &BTreeMap<Port, String>,
    ) -> Result<BoundPort, Refusal> {
        let PortBinding { container_port, protocol, host_address, ref host_ports } = *binding;
        let (first, last) = host_ports.clone().unwrap_or(ANY_PORT).into_inner();
        let is_going_on = host_ports.is_none() && (first..last).contains(&self.last_chosen);
        let start = if is_going_on { self.last_chosen + 1 } else { first };
        let mut port = BoundPort { container_port, protocol, host_address, host_port: start };
        while let Some(refusal) = self.refusal(&port, programs) {
            port.host_port = if port.host_port >= last { first } else { port.host_port + 1 };
            if port.host_port == start {
                return Err(refusal);
            }
        }
        if host_ports.is_none() {
            self.last_chosen = port.host_port;
        }
        Ok(port)
    }

    fn refusal(&self, port: &BoundPort, programs: &BTreeMap<Port, String>) -> Option<Refusal> {
        let mut holders = self.holders.get(&port.port()).into_iter().flatten();
        match holders.find(|(address, _)| compete(*address, port.host_address)) {
            Some((_, container)) => Some(Refusal::Container(port.address(), container.clone())),
            None => {
                programs.get(&port.port()).map(|program| Refusal::Program(port.address(), program.clone()))
            }
        }
    }
}

fn compete(one: Option<IpAddr>, other: Option<IpAddr>) -> bool {
    one.zip(other).is_none_or(|(one, other)| {
        one == other || one.is_ipv4() == other.is_ipv4() && (one.is_unspecified() || other.is_unspecified())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binding(address: &str, host_ports: Option<RangeInclusive<u16>>) -> PortBinding {
        PortBinding {
            container_port: 80,
            protocol: Transport::Tcp,
            host_address: address.parse().ok(),
            host_ports,
        }
    }

    #[test]
    fn each_port_has_one_holder_an_address() {
        let mut ports = HostPorts::default();
        let programs = [(Port { number: 32769, transport: Transport::Tcp }, "nginx".to_owned())].into();
        let mut bind = |container, bindings: &[PortBinding]| {
            let bound = ports.bind(container, bindings, &programs);
            bound.map(|bound| Vec::from_iter(bound.iter().map(|port| port.host_port)))
        };
        let (any, only) = (binding("", None), |address, port| binding(address, Some(port..=port)));
        assert_eq!(bind("a", &[binding("", Some(80..=81)), only("127.0.0.1", 80)]), Ok(vec![80, 81]));
        assert_eq!(bind("b", &[only("127.0.0.2", 80), only("::", 80)]), Ok(vec![80, 80]));
        assert_eq!(bind("c", &[any.clone(), any]), Ok(vec![32768, 32770]));
        let of_a = Refusal::Container(([0; 4], 80).into(), "a".to_owned());
        assert_eq!(bind("d", &[only("", 90), only("0.0.0.0", 80)]), Err(of_a));
        assert_eq!(bind("e", &[only("", 90)]), Ok(vec![90]), "a refusal leaves nothing");
        assert_eq!(
            bind("f", &[only("", 32769)]),
            Err(Refusal::Program(([0; 4], 32769).into(), "nginx".to_owned()))
        );
    }
}
