//! Reads and configures the WireGuard device over the netlink family `wireguard`.
//!
//! The socket blocks, and belongs to the namespace of the thread that opened it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};
use nix::libc::{AF_INET, AF_INET6};
use zeroize::Zeroizing;

use super::address::from_octets;
use super::netlink::NetlinkError;
use super::netlink::attributes::{Attributes, find, list};
use super::nfnetlink::{BlockingSocket, Message};
use crate::name;

/// Constants of linux/wireguard.h.
const GET_DEVICE: u8 = 0;
const SET_DEVICE: u8 = 1;

mod device {
    pub const NAME: u16 = 2;
    pub const PRIVATE_KEY: u16 = 3;
    pub const PUBLIC_KEY: u16 = 4;
    pub const PORT: u16 = 6;
    pub const PEERS: u16 = 8;
}

mod peer {
    pub const PUBLIC_KEY: u16 = 1;
    pub const FLAGS: u16 = 3;
    pub const ENDPOINT: u16 = 4;
    pub const KEEPALIVE: u16 = 5;
    pub const RECEIVED_BYTES: u16 = 7;
    pub const ALLOWED_IPS: u16 = 9;
    pub const FLAG_REMOVE: u32 = 1;
    pub const FLAG_REPLACE_ALLOWED_IPS: u32 = 2;
}

mod allowed_ip {
    pub const FAMILY: u16 = 1;
    pub const ADDRESS: u16 = 2;
    pub const PREFIX_LEN: u16 = 3;
}

/// Keeps NATs open while the daemon sends no probes. Many forget a flow after 30 s.
const KEEPALIVE_SECONDS: u16 = 25;

pub type Key = [u8; 32];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeviceState {
    pub public_key: Option<Key>,
    pub peers: BTreeMap<Key, PeerState>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerState {
    pub endpoint: Option<SocketAddr>,
    pub allowed: BTreeSet<Ipv4Addr>,
    pub received_bytes: u64,
}

/// Each change but the first creates the peer if it is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerChange {
    Remove,
    SetEndpoint(SocketAddr),
    /// Also takes the address from the peer that has it.
    Allow(Ipv4Addr),
    /// The kernel cannot remove a single address.
    AllowOnly(BTreeSet<Ipv4Addr>),
}

pub struct DeviceSocket {
    socket: BlockingSocket,
    family: u16,
}

impl DeviceSocket {
    pub fn open() -> Result<Self, NetlinkError> {
        BlockingSocket::open_generic("wireguard").map(|(socket, family)| Self { socket, family })
    }

    pub fn read(&mut self) -> Result<DeviceState, NetlinkError> {
        let mut state = DeviceState::default();
        // The first message has the private key too. A peer may continue in the next message.
        for message in Zeroizing::new(self.request(GET_DEVICE, NLM_F_DUMP, Attributes::default())?).iter() {
            state.public_key = state.public_key.or(array(message, device::PUBLIC_KEY));
            for part in list(message, &[device::PEERS]) {
                let Some(key) = array(part, peer::PUBLIC_KEY) else { continue };
                let known = state.peers.entry(key).or_default();
                known.endpoint = known.endpoint.or(find(part, &[peer::ENDPOINT]).and_then(parse_endpoint));
                known.received_bytes += array(part, peer::RECEIVED_BYTES).map_or(0, u64::from_ne_bytes);
                let allowed =
                    list(part, &[peer::ALLOWED_IPS]).filter_map(|ip| array::<4>(ip, allowed_ip::ADDRESS));
                known.allowed.extend(allowed.map(Ipv4Addr::from));
            }
        }
        Ok(state)
    }

    /// The kernel makes a valid key of any 32 bytes.
    pub fn listen(&mut self, port: u16, private_key: &Key) -> Result<(), NetlinkError> {
        self.set(
            Attributes::default()
                .bytes(device::PORT, &port.to_ne_bytes())
                .bytes(device::PRIVATE_KEY, private_key),
        )
    }

    pub fn change(&mut self, key: &Key, change: &PeerChange) -> Result<(), NetlinkError> {
        let named = Attributes::default().bytes(peer::PUBLIC_KEY, key);
        let changed = match change {
            PeerChange::Remove => named.bytes(peer::FLAGS, &peer::FLAG_REMOVE.to_ne_bytes()),
            PeerChange::SetEndpoint(endpoint) => named
                .bytes(peer::ENDPOINT, &sockaddr(*endpoint))
                .bytes(peer::KEEPALIVE, &KEEPALIVE_SECONDS.to_ne_bytes()),
            PeerChange::Allow(address) => named.nest(peer::ALLOWED_IPS, &allowed_ips([address])),
            PeerChange::AllowOnly(addresses) => named
                .bytes(peer::FLAGS, &peer::FLAG_REPLACE_ALLOWED_IPS.to_ne_bytes())
                .nest(peer::ALLOWED_IPS, &allowed_ips(addresses)),
        };
        self.set(Attributes::default().nest(device::PEERS, &Attributes::default().nest(0, &changed)))
    }

    fn set(&mut self, attributes: Attributes) -> Result<(), NetlinkError> {
        self.request(SET_DEVICE, NLM_F_ACK, attributes).map(drop)
    }

    fn request(
        &mut self,
        command: u8,
        flags: u16,
        attributes: Attributes,
    ) -> Result<Vec<Vec<u8>>, NetlinkError> {
        let attributes = attributes.text(device::NAME, name::WIREGUARD);
        self.socket.request(&Message { kind: self.family, flags, family: command, attributes })
    }
}

fn array<const N: usize>(attributes: &[u8], kind: u16) -> Option<[u8; N]> {
    find(attributes, &[kind])?.try_into().ok()
}

fn allowed_ips<'a>(addresses: impl IntoIterator<Item = &'a Ipv4Addr>) -> Attributes {
    addresses.into_iter().fold(Attributes::default(), |all, address| {
        let one = Attributes::default()
            .bytes(allowed_ip::FAMILY, &(AF_INET as u16).to_ne_bytes())
            .bytes(allowed_ip::ADDRESS, &address.octets())
            .bytes(allowed_ip::PREFIX_LEN, &[32]);
        all.nest(0, &one)
    })
}

/// `struct sockaddr_in` or `struct sockaddr_in6`.
fn sockaddr(endpoint: SocketAddr) -> Vec<u8> {
    let (family, rest) = match endpoint {
        SocketAddr::V4(v4) => (AF_INET, [&v4.ip().octets()[..], &[0; 8]].concat()),
        SocketAddr::V6(v6) => (AF_INET6, [&[0; 4], &v6.ip().octets()[..], &[0; 4]].concat()),
    };
    [&(family as u16).to_ne_bytes(), &endpoint.port().to_be_bytes(), &rest[..]].concat()
}

fn parse_endpoint(sockaddr: &[u8]) -> Option<SocketAddr> {
    let (&[f0, f1, p0, p1], rest) = sockaddr.split_first_chunk()?;
    let address =
        if i32::from(u16::from_ne_bytes([f0, f1])) == AF_INET { rest.get(..4) } else { rest.get(4..20) };
    Some(SocketAddr::new(from_octets(address?)?, u16::from_be_bytes([p0, p1])))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn endpoints_are_read_as_they_were_written(address: std::net::IpAddr, port: u16) {
            let endpoint = SocketAddr::new(address, port);
            assert_eq!(parse_endpoint(&sockaddr(endpoint)), Some(endpoint));
        }
    }
}
