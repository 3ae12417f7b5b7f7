//! Converts published ports between the model of the swarm and the plain types of `netdriver`.

use netdriver::{HostPort, Restriction, Transport};
use proto::model::{Port, PortConfig, Protocol, TakenPort};

pub fn port(Port { protocol, number }: Port) -> netdriver::Port {
    netdriver::Port { number, transport: transport(protocol) }
}

pub(crate) fn transport(protocol: Protocol) -> Transport {
    match protocol {
        Protocol::Tcp => Transport::Tcp,
        Protocol::Udp => Transport::Udp,
        Protocol::Sctp => Transport::Sctp,
    }
}

pub(crate) fn restriction(config: &PortConfig) -> Restriction {
    Restriction { host_ip: config.host_ip, allow: config.allow.clone() }
}

/// None for a port of the mesh, and for one that was not chosen.
pub fn host_port(config: &PortConfig) -> Option<HostPort> {
    let published = config.port().filter(|_| !config.is_in_mesh())?;
    Some(HostPort { port: port(published), target: config.target, restriction: restriction(config) })
}

pub(crate) fn taken_port(taken: netdriver::TakenPort) -> TakenPort {
    let protocol = match taken.port.transport {
        Transport::Tcp => Protocol::Tcp,
        Transport::Udp => Protocol::Udp,
        Transport::Sctp => Protocol::Sctp,
    };
    let port = Port { protocol, number: taken.port.number };
    let netdriver::TakenPort { address, program, missing_address, .. } = taken;
    TakenPort { port, address, program: program.unwrap_or_default(), missing_address }
}
