//! Finds the programs of the host that listen on published ports.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::desired::{Port, Restriction, TakenPort, Transport};
use crate::kernel::sockets::{self, Listener};

/// The programs that were found, by the inode of their socket. Finding one means reading all of `/proc`.
pub type KnownPrograms = BTreeMap<u64, Option<String>>;

/// The sockets that wait for clients in the namespace of the calling thread, each with its port.
pub fn listeners() -> Vec<(Port, Listener)> {
    let of = |transport| {
        let listeners = sockets::listeners(transport).into_iter();
        listeners.map(move |listener| (Port { number: listener.local.port(), transport }, listener))
    };
    [Transport::Tcp, Transport::Udp, Transport::Sctp].into_iter().flat_map(of).collect()
}

/// Returns whether the socket gets connections that a port with this restriction would take.
pub fn competes(listener: &Listener, restriction: &Restriction) -> bool {
    address(listener).zip(restriction.host_ip).is_none_or(|(address, net)| net.contains(&address))
}

/// None for all addresses.
pub fn address(listener: &Listener) -> Option<IpAddr> {
    Some(listener.local.ip().to_canonical()).filter(|address| !address.is_unspecified())
}

/// Names the programs of the sockets, and keeps only those in `known`.
pub fn name(listeners: &[(Port, Listener)], known: &mut KnownPrograms) -> BTreeMap<Port, Vec<TakenPort>> {
    let mut before = std::mem::take(known);
    let mut taken: BTreeMap<Port, Vec<TakenPort>> = BTreeMap::new();
    for (port, listener) in listeners {
        let program =
            before.remove(&listener.inode).unwrap_or_else(|| sockets::program_with_socket(listener.inode));
        known.insert(listener.inode, program.clone());
        let (of_port, address) = (taken.entry(*port).or_default(), address(listener));
        if of_port.iter().all(|other| other.address != address) {
            of_port.push(TakenPort { port: *port, address, program, missing_address: None });
        }
    }
    taken
}
