//! Converts the questions of managers to the types of `netdriver`, and its observations to answers. Pure.

use std::net::IpAddr;

use crate::task_network::sandbox_key;
use engine::endpoints::NameOwner;
use engine::network::{NetworkState, SandboxState};
use engine::network_config::{Attachment, network_key};
use ethernet::interface_mac;
use netdriver::{
    CapturedPackets, Clues, ConnectResult, IpsecState, Link, Loss, PathQuery, PathState, PingResult,
    ProbeResult, RemoteEndpoint, SeenPackets, ServiceEntry, UnderlayRoute,
};
use proto::model::{NetworkId, TaskId};
use proto::network as wire;

/// Most backends of a service in one answer.
const MAX_BACKENDS: usize = 4096;
pub const NO_TUNNEL_ADDRESS: &str = "it has no address for its tunnels yet";

/// The task's attachment to the network, and the number of its interface.
pub fn attachment<'a>(
    state: &'a SandboxState,
    network: &NetworkId,
) -> Result<(usize, &'a Attachment), String> {
    let mut attachments = state.network.attachments.iter().enumerate();
    let found = attachments.find(|(_, attachment)| attachment.network.id == *network);
    found.ok_or_else(|| "it has the task, but not on that network".to_owned())
}

pub fn parse_address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| format!("{text:?} is not an IP address"))
}

/// The path through the kernel that the question is about.
pub fn path_query(
    task: &TaskId,
    network: &NetworkId,
    state: &SandboxState,
    look: &wire::Look,
) -> Result<PathQuery, String> {
    let (interface, attachment) = attachment(state, network)?;
    let underlay = state.underlay.ok_or(NO_TUNNEL_ADDRESS)?;
    let addresses: Vec<_> = attachment.addresses.iter().map(|net| net.addr()).collect();
    let mac = interface_mac(addresses.iter().copied());
    let remote = look.far.as_ref().map(|far| {
        let mac = <[u8; 6]>::try_from(far.mac.as_slice());
        let mac = mac.map_err(|_| "a MAC address has 6 bytes".to_owned())?;
        let (address, vtep) = (parse_address(&far.address)?, parse_address(&far.vtep)?);
        Ok::<_, String>(RemoteEndpoint { address, mac: ethernet::Mac(mac), vtep })
    });
    // To the kernel, an endpoint behind this node's translated address is behind its local one.
    let localise = |remote: RemoteEndpoint| match Some(remote.vtep) == underlay.advertised {
        true => RemoteEndpoint { vtep: underlay.local, ..remote },
        false => remote,
    };
    let virtual_ip = Some(&look.virtual_ip).filter(|text| !text.is_empty());
    Ok(PathQuery {
        sandbox: sandbox_key(task),
        interface,
        network: network_key(network),
        vni: attachment.network.vni().ok_or("the network is no overlay")?,
        encrypted: attachment.network.encrypted,
        local: underlay.local,
        mac: mac.ok_or("the task has no address")?,
        addresses,
        virtual_ip: virtual_ip.map(|text| parse_address(text)).transpose()?,
        remote: remote.transpose()?.map(localise),
        loss: look
            .loss
            .map(|loss| Loss { arrival_device: Some(loss.arrival_device).filter(|index| *index > 0) }),
    })
}

pub fn facts(state: &SandboxState, look: &wire::Look, query: &PathQuery, path: &PathState) -> wire::Facts {
    let vxlan = path.vxlan.as_ref().and_then(|(_, link)| link.vxlan());
    let (table, backends) = table(path.service.as_ref());
    let directory = state.directory.as_ref();
    let advertised = state.underlay.and_then(|underlay| underlay.advertised);
    wire::Facts {
        index: directory.map(|directory| directory.index).unwrap_or_default(),
        told: directory.and_then(|directory| far_in_directory(directory, look)),
        told_backends: directory.map(|directory| backends_in_directory(directory, query)).unwrap_or_default(),
        subtracted_backends: unused_backends(directory, query, false),
        spare_backends: unused_backends(directory, query, true),
        interface: path.interface.as_ref().map(device),
        port: path.port.as_ref().map(device),
        bridge: path.bridge.as_ref().map(device),
        tunnel: path.vxlan.as_ref().map(device),
        vni: vxlan.map(|vxlan| vxlan.vni).unwrap_or_default(),
        udp_port: vxlan.map(|vxlan| vxlan.port.into()).unwrap_or_default(),
        local: vxlan.and_then(|vxlan| vxlan.local).map(|local| local.to_string()).unwrap_or_default(),
        advertised: advertised.map(|advertised| advertised.to_string()).unwrap_or_default(),
        addressed: path.has_addresses,
        stationed: path.has_fdb_entry,
        neighbour: path.neighbour.map(|mac| mac.0.to_vec()).unwrap_or_default(),
        forwarding: path.vtep.map(|vtep| vtep.to_string()).unwrap_or_default(),
        table: table.into(),
        backends,
        underlay: path.underlay.as_ref().map(route),
        keys: path.ipsec.as_ref().map(keys),
        listening: path.listeners.iter().map(ToString::to_string).collect(),
        clues: path.clues.clone().map(clues),
    }
}

fn clues(Clues { task, host }: Clues) -> wire::Clues {
    let text = |address: Option<IpAddr>| address.map(|address| address.to_string()).unwrap_or_default();
    let task_route = task.route.map(|route| match route {
        Ok(hop) => wire::Route { device: hop.device, via: text(hop.via), ..wire::Route::default() },
        Err(error) => wire::Route { error, ..wire::Route::default() },
    });

    wire::Clues {
        task_route,
        task_neighbour: task.neighbour.map(|mac| mac.0.to_vec()).unwrap_or_default(),
        vtep_device: host.vtep_device.unwrap_or_default(),
        silent_next_hop: text(host.silent_next_hop),
        rp_filter_device: host.rp_filter_device.unwrap_or_default(),
        input_rule: host.input_rule.unwrap_or_default(),
        output_rule: host.output_rule.unwrap_or_default(),
    }
}

/// The other end of the trace, as the managers have sent it to this node.
fn far_in_directory(directory: &NetworkState, look: &wire::Look) -> Option<wire::Far> {
    let far = look.far.as_ref()?;
    let endpoint = directory.endpoints.get(&far.task_id.as_str().into())?;
    let addresses = endpoint.peer.addresses.iter().map(ToString::to_string);
    let same = addresses.clone().find(|address| *address == far.address);
    Some(wire::Far {
        task_id: far.task_id.clone(),
        address: same.or_else(|| addresses.clone().next()).unwrap_or_default(),
        mac: endpoint.peer.mac.0.to_vec(),
        vtep: endpoint.peer.vtep.to_string(),
    })
}

/// The ready tasks behind the virtual address that get no new connections from this node, and are usable or not.
fn unused_backends(directory: Option<&NetworkState>, query: &PathQuery, are_usable: bool) -> Vec<String> {
    let Some((directory, virtual_ip)) = directory.zip(query.virtual_ip) else { return Vec::new() };
    let Some(NameOwner::Service(service)) = directory.endpoints.address_owner(virtual_ip) else {
        return Vec::new();
    };
    let is_used = |address: &IpAddr| {
        directory.services.get(&virtual_ip).is_some_and(|it| it.backends.contains(address))
    };

    let ready = directory.endpoints.backends(service, None);
    let tasks = ready.filter(|(task, _)| directory.usable.get(task).is_some_and(|it| it.ready) == are_usable);
    let addresses = tasks.flat_map(|(_, endpoint)| &endpoint.peer.addresses);
    let unused = addresses.filter(|address| address.is_ipv4() == virtual_ip.is_ipv4() && !is_used(address));
    unused.take(MAX_BACKENDS).map(ToString::to_string).collect()
}

fn backends_in_directory(directory: &NetworkState, query: &PathQuery) -> Vec<String> {
    let service = query.virtual_ip.and_then(|address| directory.services.get(&address));
    let backends = service.into_iter().flat_map(|service| &service.backends);
    backends.take(MAX_BACKENDS).map(ToString::to_string).collect()
}

fn table(observed: Option<&ServiceEntry>) -> (wire::Table, Vec<String>) {
    match observed {
        None => (wire::Table::NotAsked, vec![]),
        Some(ServiceEntry::Absent) => (wire::Table::Absent, vec![]),
        Some(ServiceEntry::Foreign) => (wire::Table::Strange, vec![]),
        Some(ServiceEntry::NoEntry) => (wire::Table::Without, vec![]),
        Some(ServiceEntry::Backends(backends)) => {
            let backends = backends.iter().take(MAX_BACKENDS).map(ToString::to_string);
            (wire::Table::Present, backends.collect())
        }
    }
}

fn device((name, link): &(String, Link)) -> wire::Device {
    wire::Device {
        name: name.clone(),
        up: link.up,
        mtu: link.mtu.unwrap_or_default(),
        master: link.master.clone().unwrap_or_default(),
    }
}

fn route(route: &Result<UnderlayRoute, String>) -> wire::Route {
    match route {
        Ok(route) => wire::Route {
            error: String::new(),
            device: route.device.clone(),
            mtu: route.mtu,
            via: route.via.map(|via| via.to_string()).unwrap_or_default(),
            source: route.source.map(|source| source.to_string()).unwrap_or_default(),
            inner_bytes: route.inner_bytes,
        },
        Err(error) => wire::Route { error: error.clone(), ..wire::Route::default() },
    }
}

fn keys(ipsec: &IpsecState) -> wire::KeysSeen {
    let associations = ipsec.associations.iter().map(|association| wire::Association {
        outgoing: association.outgoing,
        spi: association.spi,
        fingerprint: association.fingerprint.to_vec(),
    });
    wire::KeysSeen { sending: ipsec.sending.unwrap_or_default(), associations: associations.collect() }
}

pub fn captured(packets: CapturedPackets) -> wire::HeardOf {
    let passage = |seen: SeenPackets| wire::Passage {
        request: seen.request,
        full_request: seen.full_request,
        reply: seen.reply,
        full_reply: seen.full_reply,
    };
    wire::HeardOf {
        task: Some(passage(packets.task)),
        tunnel: Some(passage(packets.tunnel)),
        underlay: Some(passage(packets.underlay)),
        arrival_device: packets.arrival_device.unwrap_or_default(),
    }
}

pub fn probe_result(result: &ProbeResult, packets: CapturedPackets, path_mtu: u32) -> wire::Probed {
    wire::Probed {
        small: Some(echo(&result.small)),
        full: Some(echo(&result.full)),
        largest: result.largest.and_then(|bytes| u32::try_from(bytes).ok()).unwrap_or_default(),
        connection: result.connection.as_ref().map(connection),
        virtual_echo: result.virtual_ip_ping.as_ref().map(echo),
        virtual_connection: result.virtual_ip_connection.as_ref().map(connection),
        heard: Some(captured(packets)),
        path_mtu,
    }
}

fn echo(ping: &PingResult) -> wire::Echo {
    match ping {
        PingResult::Answered(after) => wire::Echo {
            answered: true,
            micros: u32::try_from(after.as_micros()).unwrap_or(u32::MAX),
            error: String::new(),
        },
        PingResult::Lost => wire::Echo::default(),
        PingResult::Unsendable(error) => wire::Echo { error: error.clone(), ..wire::Echo::default() },
    }
}

fn connection(result: &ConnectResult) -> wire::Connection {
    use wire::connection::State;
    let (state, error) = match result {
        ConnectResult::Connected => (State::Connected, String::new()),
        ConnectResult::Refused => (State::Refused, String::new()),
        ConnectResult::TimedOut => (State::Silent, String::new()),
        ConnectResult::Failed(error) => (State::Failed, error.clone()),
    };
    wire::Connection { state: state.into(), error }
}
