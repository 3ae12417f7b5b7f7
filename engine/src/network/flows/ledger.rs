//! Adds up the flows of one namespace by service. Pure.
//!
//! Invariant: the entry of a TCP connection stays in the kernel while both its addresses are in use.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use netdriver::{Flow, FlowKind, FlowSource};
use proto::model::{NodeId, Port, Protocol};
use proto::network as wire;
use tokio::time::Instant;

use crate::endpoints::{Endpoint, NameOwner, NetworkEndpoints};
use crate::network::directory::Departed;
use crate::network::published_ports::transport;

/// It covers a monthly job.
const RETENTION: Duration = Duration::from_secs(35 * 24 * 3600);
const MAX_ROWS: usize = 10_000;

/// Further ports of one pair, as in a scan, count together.
const MAX_PORTS: usize = 64;
const MANY_PORTS: &str = "many";

/// With more entries than this, the kernel's sets are emptied of all that replies do not need.
const MAX_KEPT_ENTRIES: usize = 10_000;

pub enum Names {
    Network {
        name: String,
        own: NodeId,
        endpoints: Box<NetworkEndpoints>,
        departed: Departed,
    },
    /// The services of the restricted sandboxes.
    Egress(BTreeMap<FlowSource, String>),
}

#[derive(Default)]
pub struct Ledger {
    /// Empty for egress.
    pub network: String,
    /// The counts that have been added, for the entries that are still in the kernel.
    counted: BTreeMap<Flow, u64>,
    /// By source and destination, and then by port. Each row has the time at which the kernel last had it.
    pairs: BTreeMap<[String; 2], BTreeMap<String, (wire::Flow, Instant)>>,
    rows: usize,
}

impl Ledger {
    /// Returns the entries that the caller must delete from the kernel.
    pub fn add(&mut self, counters: Vec<(Flow, u64)>, names: &Names, now: Instant) -> Vec<Flow> {
        if let Names::Network { name, .. } = names {
            self.network.clone_from(name);
        }
        let (earlier, mut finished) = (std::mem::take(&mut self.counted), Vec::new());
        let is_crowded = counters.len() > MAX_KEPT_ENTRIES;
        // The kernel may list an entry twice while its set grows.
        for (flow, count) in BTreeMap::from_iter(counters) {
            let added = earlier.get(&flow).and_then(|earlier| count.checked_sub(*earlier)).unwrap_or(count);
            if let Some(row) = names.pair(&flow).and_then(|pair| self.row(pair, port(&flow), now)) {
                match flow.kind {
                    FlowKind::Connections | FlowKind::Datagrams => row.connections += added,
                    FlowKind::Dropped => row.dropped_packets += added,
                    FlowKind::Audited => row.audited_packets += added,
                }
            }
            if names.are_in_use(&flow) && (flow.kind == FlowKind::Connections || !is_crowded) {
                self.counted.insert(flow, count);
            } else {
                finished.push(flow);
            }
        }
        finished
    }

    fn row(&mut self, pair: [String; 2], port: String, now: Instant) -> Option<&mut wire::Flow> {
        let ports = self.pairs.entry(pair.clone()).or_default();
        let port =
            if ports.len() < MAX_PORTS || ports.contains_key(&port) { port } else { MANY_PORTS.into() };
        if self.rows < MAX_ROWS && !ports.contains_key(&port) {
            let [source, destination] = pair;
            ports.insert(
                port.clone(),
                (wire::Flow { source, destination, port: port.clone(), ..Default::default() }, now),
            );
            self.rows += 1;
        }
        let (row, seen) = ports.get_mut(&port)?;
        *seen = now;
        Some(row)
    }

    /// Forgets old rows, and returns whether anything is left.
    pub fn expire(&mut self, now: Instant) -> bool {
        self.pairs.values_mut().for_each(|ports| ports.retain(|_, (_, seen)| now - *seen < RETENTION));
        self.pairs.retain(|_, ports| !ports.is_empty());
        self.rows = self.pairs.values().map(BTreeMap::len).sum();
        self.rows > 0
    }

    pub fn to_wire(&self) -> wire::Flows {
        let rows = self.pairs.values().flat_map(BTreeMap::values).map(|(row, _)| row);
        let flows = rows.filter(|row| row.connections + row.dropped_packets + row.audited_packets > 0);
        let gap = (self.rows == MAX_ROWS).then(|| format!("it keeps only {MAX_ROWS}"));
        wire::Flows { flows: flows.cloned().collect(), gaps: Vec::from_iter(gap) }
    }
}

impl Names {
    /// The source and the destination; `None` if another node reports the flow.
    fn pair(&self, flow: &Flow) -> Option<[String; 2]> {
        match (self, &flow.source) {
            (Self::Egress(services), source) => {
                Some([services.get(source)?.clone(), flow.destination.to_string()])
            }
            (Self::Network { own, endpoints, departed, .. }, FlowSource::Address(source)) => {
                let owner = |address| departed.get(&address).or_else(|| current_owner(endpoints, address));
                let service = |address| {
                    owner(address).map(|it| it.service_name.clone()).filter(|name| !name.is_empty())
                };
                // A drop happens only on the destination's node, also for a multicast address.
                let is_own = flow.kind >= FlowKind::Dropped || owner(flow.destination)?.node == *own;
                is_own.then(|| {
                    [*source, flow.destination]
                        .map(|address| service(address).unwrap_or_else(|| address.to_string()))
                })
            }
            (Self::Network { .. }, FlowSource::Port(_)) => None,
        }
    }

    fn are_in_use(&self, flow: &Flow) -> bool {
        match (self, &flow.source) {
            (Self::Egress(services), source) => services.contains_key(source),
            (Self::Network { endpoints, .. }, FlowSource::Address(source)) => [*source, flow.destination]
                .into_iter()
                .all(|address| current_owner(endpoints, address).is_some()),
            (Self::Network { .. }, FlowSource::Port(_)) => false,
        }
    }
}

fn current_owner(endpoints: &NetworkEndpoints, address: IpAddr) -> Option<&Arc<Endpoint>> {
    let NameOwner::Task(task) = endpoints.address_owner(address)? else { return None };
    endpoints.get(task)
}

fn port(flow: &Flow) -> String {
    const ICMP: [u8; 2] = [1, 58];
    match Protocol::ALL.into_iter().find(|protocol| transport(*protocol) as u8 == flow.protocol) {
        Some(protocol) => Port { protocol, number: flow.port }.to_string(),
        None if ICMP.contains(&flow.protocol) => "icmp".into(),
        None => format!("protocol {}", flow.protocol),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_is_counted_once_and_in_few_rows() {
        let (source, now) = (FlowSource::Port("port".into()), Instant::now());
        let flow = |port| Flow {
            kind: FlowKind::Dropped,
            source: source.clone(),
            destination: [192, 0, 2, 1].into(),
            protocol: 6,
            port,
        };
        let scan = |count| Vec::from_iter((1..=1000).map(|port| (flow(port), count)));
        let (mut ledger, names) = (Ledger::default(), Names::Egress([(source.clone(), "web".into())].into()));
        for count in [1, 3, 3] {
            assert_eq!(ledger.add(scan(count), &names, now), []);
        }
        assert_eq!(ledger.add(scan(3), &Names::Egress(BTreeMap::new()), now).len(), 1000);
        let rows = ledger.to_wire().flows;
        assert_eq!((rows.len(), rows.iter().map(|row| row.dropped_packets).sum()), (MAX_PORTS + 1, 3000));
        assert!(ledger.expire(now) && !ledger.expire(now + RETENTION));
    }
}
