//! Decides which tracked connections of the host are deleted after a change of its published ports. Pure.
//!
//! The next packet of a deleted connection is translated anew: a datagram reaches another task, and a TCP client gets a
//! reset instead of waiting for a time-out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use imbl::OrdSet;
use imbl::ordset::DiffItem;
use ipnet::IpNet;

use super::links;
use super::served::ServedPorts;
use crate::desired::{Frontend, Transport};
use crate::kernel::conntrack::Connection;

#[derive(Debug)]
pub struct StaleConnections {
    /// The subnets in which backends are, before or after the change.
    subnets: Vec<IpNet>,
    mesh_tasks: OrdSet<IpAddr>,
    host_mode_tasks: BTreeSet<IpAddr>,
    /// UDP ports that have got their first backend on an address. A client that has kept sending would never reach it.
    opened: BTreeSet<u16>,
    /// UDP ports that have closed on an address, with the addresses that remain. Unlike a TCP connection, a flow would
    /// never end.
    closed: BTreeMap<u16, BTreeSet<Option<IpNet>>>,
}

impl StaleConnections {
    /// None if no connection can be stale, so that they need not be read. Without `before`, any can be.
    pub fn after_change(before: Option<&ServedPorts>, now: &ServedPorts) -> Option<Self> {
        let (is_known, nothing) = (before.is_some() || now.is_empty(), ServedPorts::default());
        let before = before.unwrap_or(&nothing);
        let changed = now.changes_since(before);
        let udp = || changed.iter().copied().filter(|port| port.transport == Transport::Udp);
        let open = |served: &ServedPorts, port| host_ips(served.frontends(port));
        let ready = |served: &ServedPorts, port| {
            host_ips(served.frontends(port).filter(|it| !it.backends.is_empty()))
        };
        let opened = udp().filter(|port| !ready(now, *port).is_subset(&ready(before, *port)));
        let closed = udp()
            .filter(|port| open(now, *port).is_empty() || !open(before, *port).is_subset(&open(now, *port)));
        let ingress = before.ingress.iter().chain(&now.ingress).flat_map(|(subnets, _)| subnets);
        let stale = Self {
            subnets: ingress.map(|subnet| subnet.net).chain(links::HOST_LINK_SUBNETS).collect(),
            mesh_tasks: now.mesh.tasks.clone(),
            host_mode_tasks: host_mode_tasks(now),
            opened: opened.map(|port| port.number).collect(),
            closed: closed.map(|port| (port.number, open(now, port))).collect(),
        };
        let has_lost_task =
            before.mesh.tasks.diff(&now.mesh.tasks).any(|item| matches!(item, DiffItem::Remove(_)))
                || !host_mode_tasks(before).is_subset(&stale.host_mode_tasks);
        (!is_known || has_lost_task || !stale.opened.is_empty() || !stale.closed.is_empty()).then_some(stale)
    }

    pub fn contains(&self, Connection { protocol, original, reply }: &Connection) -> bool {
        let udp_port = (*protocol == Transport::Udp.number()).then_some(original.destination.port());
        if original.destination == reply.source {
            let is_masqueraded = original.source != reply.destination;
            return !is_masqueraded && udp_port.is_some_and(|port| self.opened.contains(&port));
        }
        let backend = reply.source.ip();
        let is_gone = !self.mesh_tasks.contains(&backend) && !self.host_mode_tasks.contains(&backend);
        let covers =
            |host_ip: &Option<IpNet>| host_ip.is_none_or(|net| net.contains(&original.destination.ip()));
        let remaining = udp_port.and_then(|port| self.closed.get(&port));
        self.subnets.iter().any(|subnet| subnet.contains(&backend))
            && (is_gone || remaining.is_some_and(|addresses| !addresses.iter().any(covers)))
    }
}

fn host_ips<'a>(frontends: impl Iterator<Item = &'a Frontend>) -> BTreeSet<Option<IpNet>> {
    frontends.map(|frontend| frontend.restriction.host_ip).collect()
}

fn host_mode_tasks(served: &ServedPorts) -> BTreeSet<IpAddr> {
    let backends = served.host_mode.values().flatten().flat_map(|frontend| &frontend.backends);
    backends.map(|backend| backend.ip()).collect()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::desired::{Port, Restriction, Subnet};
    use crate::kernel::conntrack::Tuple;

    const DNS: Port = Port { number: 53, transport: Transport::Udp };

    /// Port 53/udp, with the tasks that get new connections and those that keep theirs.
    fn served(ready: &[u8], leaving: &[u8]) -> ServedPorts {
        let subnet = Subnet { net: "10.255.0.0/16".parse().unwrap(), gateway: [10, 255, 0, 1].into() };
        let mut served = ServedPorts { ingress: Some((vec![subnet], 1450)), ..ServedPorts::default() };
        let backends = ready.iter().map(|n| SocketAddr::from(([10, 255, 0, *n], 53))).collect();
        served.mesh.insert(DNS, Frontend { backends, ..Frontend::default() });
        served.mesh.tasks = ready.iter().chain(leaving).map(|n| IpAddr::from([10, 255, 0, *n])).collect();
        served
    }

    fn answered_by(backend: [u8; 4]) -> Connection {
        let (client, host) =
            (SocketAddr::from(([192, 0, 2, 9], 4000)), SocketAddr::from(([192, 0, 2, 1], 53)));
        let reply = Tuple { source: (backend, 53).into(), destination: client };
        Connection { protocol: 17, original: Tuple { source: client, destination: host }, reply }
    }

    #[test]
    fn only_connections_to_tasks_that_are_gone_are_stale() {
        assert!(StaleConnections::after_change(Some(&served(&[2, 3], &[])), &served(&[2], &[3])).is_none());
        let stale =
            StaleConnections::after_change(Some(&served(&[2], &[3, 4])), &served(&[2], &[3])).unwrap();
        let backends = [[10, 255, 0, 2], [10, 255, 0, 3], [10, 255, 0, 4], [172, 17, 0, 2], [192, 0, 2, 1]];
        assert_eq!(
            backends.map(|backend| stale.contains(&answered_by(backend))),
            [false, false, true, false, false]
        );
    }

    #[test]
    fn flows_follow_a_port_that_opens_or_closes() {
        let opened = StaleConnections::after_change(Some(&served(&[], &[])), &served(&[2], &[])).unwrap();
        assert!(opened.contains(&answered_by([192, 0, 2, 1])));
        let mut without_port = served(&[2], &[]);
        without_port.mesh.remove(DNS, None);
        let closed = StaleConnections::after_change(Some(&served(&[2], &[])), &without_port).unwrap();
        assert!(closed.contains(&answered_by([10, 255, 0, 2])));
    }

    #[test]
    fn flows_follow_the_addresses_of_a_port() {
        let on = |hosts: &[u8]| {
            let mut served = served(&[2], &[]);
            let frontend = served.mesh.frontends(DNS).next().unwrap().clone();
            served.mesh.remove(DNS, None);
            for host in hosts {
                let host_ip = Some(IpAddr::from([192, 0, 2, *host]).into());
                served.mesh.insert(
                    DNS,
                    Frontend { restriction: Restriction { host_ip, allow: Vec::new() }, ..frontend.clone() },
                );
            }
            served
        };
        let change =
            |before: &[u8], now: &[u8]| StaleConnections::after_change(Some(&on(before)), &on(now)).unwrap();
        assert!(change(&[2], &[1, 2]).contains(&answered_by([192, 0, 2, 1])));
        assert!(change(&[1, 2], &[2]).contains(&answered_by([10, 255, 0, 2])));
        assert!(!change(&[1, 2], &[1]).contains(&answered_by([10, 255, 0, 2])));
    }
}
