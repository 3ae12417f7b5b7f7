//! Converts endpoints and virtual IPs from and to the messages of the network directory.

use std::net::IpAddr;
use std::sync::Arc;

use ethernet::Mac;
use netdriver::Peer;
use proto::model::{NetworkId, PortConfig};
use proto::network as wire;

use super::{Endpoint, EndpointChange, NetworkEndpoints, VirtualIp};

impl Endpoint {
    pub fn from_wire(wire: wire::Endpoint) -> Result<Self, String> {
        let earlier = wire.earlier_ports.into_iter().filter_map(|config| PortConfig::try_from(config).ok());
        Ok(Self {
            earlier_ports: earlier.collect(),
            peer: Arc::new(peer_from_wire(&wire.vtep, &wire.sources, &wire.mac, &wire.addresses)?),
            node: wire.node_id.into(),
            service: wire.service_id.into(),
            service_name: wire.service_name,
            stack: wire.stack,
            task_name: wire.task_name,
            aliases: wire.aliases,
            hostname: wire.hostname,
            ready: wire.ready,
            starting: wire.starting,
            lost: wire.lost,
        })
    }

    /// The endpoint of the task with the id `task`.
    pub fn to_wire(&self, task: &str) -> wire::Endpoint {
        wire::Endpoint {
            earlier_ports: self.earlier_ports.iter().map(Into::into).collect(),
            task_id: task.into(),
            node_id: self.node.to_string(),
            vtep: self.peer.vtep.to_string(),
            sources: self.peer.sources.iter().map(ToString::to_string).collect(),
            mac: self.peer.mac.0.to_vec(),
            addresses: self.peer.addresses.iter().map(ToString::to_string).collect(),
            service_id: self.service.to_string(),
            service_name: self.service_name.clone(),
            stack: self.stack.clone(),
            task_name: self.task_name.clone(),
            aliases: self.aliases.clone(),
            ready: self.ready,
            starting: self.starting,
            lost: self.lost,
            hostname: self.hostname.clone(),
        }
    }
}

impl VirtualIp {
    pub fn from_wire(wire: wire::VirtualIp) -> Result<Self, String> {
        let addresses = parse_addresses(&wire.addresses)?;
        Ok(Self {
            service_name: wire.service_name,
            stack: wire.stack,
            addresses,
            aliases: wire.aliases,
            prefer_local: wire.prefer_local,
        })
    }

    /// The virtual IP of the service with the id `service`.
    pub fn to_wire(&self, service: &str) -> wire::VirtualIp {
        wire::VirtualIp {
            service_id: service.into(),
            service_name: self.service_name.clone(),
            stack: self.stack.clone(),
            addresses: self.addresses.iter().map(ToString::to_string).collect(),
            aliases: self.aliases.clone(),
            prefer_local: self.prefer_local,
        }
    }
}

impl NetworkEndpoints {
    /// Applies a change to the endpoints of `network`.
    ///
    /// Entries are removed first, since an address that one task lost may be given to another in the same change. An
    /// entry that cannot be read is skipped and logged, so that it does not cost the node all others. The entry that it
    /// would replace is removed.
    pub fn change(&mut self, network: &NetworkId, difference: wire::NetworkDifference) {
        let set = difference.set_endpoints.iter().map(|endpoint| &endpoint.task_id);
        for task in difference.removed_endpoints.iter().chain(set) {
            self.remove(&task.as_str().into());
        }
        let set = difference.set_virtual_ips.iter().map(|virtual_ip| &virtual_ip.service_id);
        for service in difference.removed_virtual_ips.iter().chain(set) {
            self.remove_virtual_ip(&service.as_str().into());
        }
        for wire in difference.set_endpoints {
            let task = wire.task_id.as_str().into();
            match Endpoint::from_wire(wire) {
                Ok(endpoint) => self.insert(task, endpoint),
                Err(reason) => {
                    tracing::warn!(%network, %task, reason, "skipped an invalid endpoint of the directory");
                }
            }
        }
        for wire in difference.set_virtual_ips {
            let service = wire.service_id.as_str().into();
            match VirtualIp::from_wire(wire) {
                Ok(virtual_ip) => self.insert_virtual_ip(service, virtual_ip),
                Err(reason) => {
                    tracing::warn!(%network, %service, reason, "skipped an invalid virtual IP of the directory");
                }
            }
        }
    }

    /// The change that leads from `before` to these endpoints.
    pub fn difference_since(&self, before: &Self) -> wire::NetworkDifference {
        let mut difference = wire::NetworkDifference::default();
        for EndpointChange { task, new, .. } in self.changes_since(before) {
            match new {
                Some(endpoint) => difference.set_endpoints.push(endpoint.to_wire(task.as_str())),
                None => difference.removed_endpoints.push(task.to_string()),
            }
        }
        for service in self.virtual_ip_changes_since(before) {
            match self.virtual_ip(service) {
                Some(virtual_ip) => difference.set_virtual_ips.push(virtual_ip.to_wire(service.as_str())),
                None => difference.removed_virtual_ips.push(service.to_string()),
            }
        }
        difference
    }
}

pub fn peer_from_wire(
    vtep: &str,
    sources: &[String],
    mac: &[u8],
    addresses: &[String],
) -> Result<Peer, String> {
    let vtep = vtep.parse().map_err(|_| format!("vtep {vtep:?} is not an IP address"))?;
    let mac = Mac(mac.try_into().map_err(|_| format!("mac has {} bytes, not 6", mac.len()))?);
    Ok(Peer { mac, addresses: parse_addresses(addresses)?, vtep, sources: parse_addresses(sources)? })
}

fn parse_addresses(texts: &[String]) -> Result<Vec<IpAddr>, String> {
    let parse = |text: &String| text.parse().map_err(|_| format!("address {text:?} is not an IP address"));
    texts.iter().map(parse).collect()
}
