//! Exchanges datagrams with other nodes over a temporary overlay. See `docs/internals/adding-nodes.md`.
//!
//! Invariant: the VXLAN device is in an unnamed namespace, so it goes away with the probe's socket.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::time::Duration;

use ethernet::mac_for;
use ipnet::IpNet;
use tokio::net::UdpSocket;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::kernel::netlink::{Mode, Netlink, NetlinkError};
use crate::kernel::state::{Link, LinkKind, Vxlan};
use crate::kernel::{address, link, neigh, netns};
use crate::{name, wireguard};

/// The nodes start at different times, and WireGuard repeats a lost handshake after five seconds.
const TIMEOUT: Duration = Duration::from_secs(8);
const INTERVAL: Duration = Duration::from_millis(100);
/// Any port will do, since the probe is alone in its namespace.
const PORT: u16 = 7;
/// The IPv4 and UDP headers of a datagram.
const HEADER_BYTES: u32 = 28;

/// Each datagram consists of one of these bytes: once in a small datagram, and repeated in a full one.
const WAITING: u8 = 0;
const RECEIVED_ALL: u8 = 1;

#[derive(Debug, Clone)]
pub struct OverlayProbe {
    pub vni: u32,
    pub local: IpAddr,
    pub port: u16,
    /// Identifies this node among the participants.
    pub number: u8,
    /// The tunnel addresses of the other participants, by their numbers.
    pub peers: BTreeMap<u8, IpAddr>,
    /// The other addresses from which their packets may arrive.
    pub sources: Vec<IpAddr>,
    pub wireguard_peers: BTreeMap<Ipv4Addr, wireguard::Peer>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Received {
    #[default]
    Nothing,
    SmallPackets,
    FullPackets,
}

/// The state of the exchange with one peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Exchange {
    pub received: Received,
    /// The peer has received this node's full packets.
    is_acknowledged: bool,
}

impl Exchange {
    pub fn is_complete(&self) -> bool {
        self.received == Received::FullPackets && self.is_acknowledged
    }

    fn record(&mut self, datagram: &[u8]) {
        let size = if datagram.len() > 1 { Received::FullPackets } else { Received::SmallPackets };
        self.received = self.received.max(size);
        self.is_acknowledged |= datagram.first() == Some(&RECEIVED_ALL);
    }
}

type Exchanges = BTreeMap<u8, Exchange>;

impl OverlayProbe {
    /// Creates the overlay, and returns a socket on it.
    pub(crate) async fn open(&self, host: &Netlink, mtu: u32) -> io::Result<UdpSocket> {
        let own = inner_address(self.number);
        let vxlan =
            Vxlan { vni: self.vni, port: self.port, local: Some(self.local), learning: false, proxy: false };
        let device =
            Link { mac: Some(mac_for(own)), mtu: Some(mtu), ..Link::new(LinkKind::Vxlan(vxlan.clone())) };

        let namespace = netns::create_unnamed().await?;
        let create = link::vxlan(name::VXLAN, &device, &vxlan, None, namespace.as_fd());
        host.apply(create, Mode::Create).await.map_err(refused)?;

        let netlink = Netlink::open(Some(&namespace)).await?;
        let replies = netlink.get(link::get(name::VXLAN)).await.map_err(refused)?;
        let index = replies.iter().find_map(link::parse).ok_or(io::ErrorKind::NotFound)?.index;

        let mut requests = vec![
            (link::set_up(index), Mode::Change),
            (address::add(index, IpNet::new_assert(own, 16)), Mode::Create),
        ];
        for (number, vtep) in self.peers.iter().filter(|(_, vtep)| vtep.is_ipv4() == self.local.is_ipv4()) {
            let peer = inner_address(*number);
            requests.push((neigh::replace_vxlan_fdb(index, mac_for(peer), *vtep), Mode::Replace));
            requests.push((neigh::replace_neighbour(index, peer, mac_for(peer)), Mode::Replace));
        }
        for (request, mode) in requests {
            netlink.apply(request, mode).await.map_err(refused)?;
        }

        let socket =
            netns::run_in(Some(&namespace), move || std::net::UdpSocket::bind((own, PORT))).await??;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    }

    /// Sends and receives until all exchanges are complete, or the time is up.
    pub(crate) async fn exchange(&self, socket: UdpSocket, mtu: u32) -> Exchanges {
        let mut exchanges: Exchanges =
            self.peers.keys().map(|number| (*number, Exchange::default())).collect();
        let mut rounds = interval(INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let until_complete = async {
            let mut buffer = [0; 2];
            while !exchanges.values().all(Exchange::is_complete) {
                tokio::select! {
                    _ = rounds.tick() => send_round(&socket, &exchanges, mtu).await,
                    Ok((length, SocketAddr::V4(sender))) = socket.recv_from(&mut buffer) => {
                        let [.., number] = sender.ip().octets();
                        exchanges.entry(number).and_modify(|exchange| exchange.record(&buffer[..length]));
                    }
                }
            }
            // The last peer may still wait for its acknowledgement.
            send_round(&socket, &exchanges, mtu).await;
        };
        let _ = timeout(TIMEOUT, until_complete).await;
        exchanges
    }
}

async fn send_round(socket: &UdpSocket, exchanges: &Exchanges, mtu: u32) {
    for (number, exchange) in exchanges {
        let state = if exchange.received == Received::FullPackets { RECEIVED_ALL } else { WAITING };
        for bytes in [1, mtu.saturating_sub(HEADER_BYTES)] {
            // The peer reports a datagram that cannot be sent as lost.
            let _ = socket.send_to(&vec![state; bytes as usize], (inner_address(*number), PORT)).await;
        }
    }
}

/// The range is reserved for tests of networks (RFC 2544).
fn inner_address(number: u8) -> IpAddr {
    Ipv4Addr::new(198, 18, 1, number).into()
}

fn refused(error: NetlinkError) -> io::Error {
    io::Error::other(format!("cannot set up a VXLAN device: {error}"))
}
