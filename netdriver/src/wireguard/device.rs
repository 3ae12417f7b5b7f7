//! Creates, repairs and removes the WireGuard device with its key and its tables.

use std::fs::File;

use ethernet::wireguard::{PORT, PREFIX_LEN, SUBNET, probe_address};
use ipnet::IpNet;
use nix::errno::Errno;
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

use super::{Device, Key, Peers};
use crate::ensure::ip_forwarding::set_table;
use crate::ensure::plan_and_apply;
use crate::error::Error;
use crate::kernel::netlink::{Mode, Netlink, NetlinkError};
use crate::kernel::nft::{self, OwnedTable};
use crate::kernel::sockets::program_on_udp_port;
use crate::kernel::state::{self, KernelState, Link, LinkKind, NetnsState};
use crate::kernel::wireguard::DeviceSocket;
use crate::kernel::{link, netns};
use crate::key::Netns;
use crate::name::{WIREGUARD, WIREGUARD_TABLE};
use crate::namespaces::handle::NetnsHandles;
use crate::observe::{Extent, observe_host};
use crate::report::Outcome;

const FILTER: OwnedTable = OwnedTable { family: "inet", name: WIREGUARD_TABLE };
const RELAY: OwnedTable = OwnedTable { family: "netdev", ..FILTER };

pub async fn is_supported() -> bool {
    let Ok(namespace) = netns::create_unnamed().await else { return false };
    let Ok(netlink) = Netlink::open(Some(&namespace)).await else { return false };
    netlink.apply(link::wireguard(WIREGUARD, &bare_link()), Mode::Create).await.is_ok()
}

/// Without `peers`, the MTU and the relay stay as they are.
pub async fn ensure(
    handles: &mut NetnsHandles<'_>,
    device: Option<Device>,
    peers: Option<&Peers>,
) -> Result<Outcome, Error> {
    let found = observe_host(handles, Extent::Links(&[WIREGUARD])).await?;
    if device.is_some() && !found.foreign_links.is_empty() {
        return Err(Error::NameInUse { name: WIREGUARD.into() });
    }
    let links = device.map(|device| (WIREGUARD.to_owned(), wanted_link(device, peers))).into_iter().collect();
    let [wanted, found] = [NetnsState { links, ..NetnsState::default() }, found.state]
        .map(|state| KernelState::from([(Netns::Host, state)]));
    let mut outcome = plan_and_apply(handles, &wanted, &found).await;
    if let Some(error) = outcome.errors.pop() {
        return Err(error);
    }
    let host = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
    outcome.changes.extend(set_table(host, &FILTER, device.map(filter_chains)).await?);
    if device.is_none() || peers.is_some() {
        let relay = device.filter(|_| peers.is_some_and(|peers| peers.is_relay));
        outcome.changes.extend(set_table(host, &RELAY, relay.map(relay_chain)).await?);
    }
    if device.is_some() {
        with_socket(host, ensure_key).await?;
    }
    Ok(outcome)
}

pub async fn with_socket<T: Send + 'static>(
    host: Option<&File>,
    work: impl FnOnce(&mut DeviceSocket) -> Result<T, NetlinkError> + Send + 'static,
) -> Result<T, Error> {
    let result = netns::run_in(host, move || work(&mut DeviceSocket::open()?)).await;
    match result.unwrap_or_else(|error| Err(error.into())) {
        Err(cause) if cause.errno() == Some(Errno::EADDRINUSE) => Err(Error::PortInUse {
            port: PORT,
            user: "WireGuard",
            program: program_on_udp_port(host, PORT).await,
        }),
        result => result.map_err(|cause| Error::Wireguard { cause }),
    }
}

fn ensure_key(socket: &mut DeviceSocket) -> Result<(), NetlinkError> {
    if socket.read()?.public_key.is_some() {
        return Ok(());
    }
    let mut key = Zeroizing::new(Key::default());
    SystemRandom::new().fill(&mut *key).map_err(|_| Errno::EIO)?;
    socket.listen(PORT, &key)
}

fn bare_link() -> Link {
    Link::new(LinkKind::Other(state::WIREGUARD.into()))
}

fn wanted_link(Device { address, .. }: Device, peers: Option<&Peers>) -> Link {
    let addresses =
        [address, probe_address(address)].map(|address| IpNet::new_assert(address.into(), PREFIX_LEN));
    Link { mtu: peers.map(|peers| peers.mtu), up: true, addresses: addresses.into(), ..bare_link() }
}

/// Peers reach only the swarm's port of this host and nothing behind it, and nobody else reaches its overlays.
fn filter_chains(Device { vxlan_port, .. }: Device) -> String {
    let input = [
        format!(r#"udp dport {vxlan_port} iifname "{WIREGUARD}" accept"#),
        format!("udp dport {vxlan_port} drop"),
        format!(r#"iifname "{WIREGUARD}" tcp dport {PORT} accept"#),
        // These are the answers on peer streams. Without a bare SYN, no connection to another port can begin.
        format!(r#"iifname "{WIREGUARD}" tcp sport {PORT} tcp flags & (syn | ack) != syn accept"#),
        format!(r#"iifname "{WIREGUARD}" meta l4proto != {{ icmp, esp }} drop"#),
    ];
    let forward = ["iifname", "oifname"].map(|side| format!(r#"{side} "{WIREGUARD}" drop"#));
    nft::base_chain("input", "filter hook input priority filter", &input)
        + &nft::base_chain("forward", "filter hook forward priority filter", &forward)
}

fn relay_chain(Device { address, .. }: Device) -> String {
    let rule = format!(r#"ip daddr != {address} ip daddr {SUBNET}/{PREFIX_LEN} fwd to "{WIREGUARD}""#);
    nft::base_chain("relay", &format!(r#"filter hook ingress device "{WIREGUARD}" priority 0"#), &[rule])
}
