//! Captures the packets of a probe on this node: in the task's namespace, at the VXLAN device, and at the device below.
//!
//! Packet sockets see incoming packets before the packet filter does, and outgoing ones after it. The kernel keeps the
//! packets until [`Capture::finish`] reads them; the filter of each socket keeps out everything else.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use nix::sys::socket::{LinkAddr, recvfrom};
use socket2::{Domain, Protocol, Socket, Type};

use super::packet::{OuterPacket, PacketFilter, SNAP_BYTES};
use crate::diagnosis::Diagnosis;
use crate::error::Error;
use crate::kernel::netns;
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::name;
use crate::namespaces::handle::NetnsHandles;

/// `ETH_P_ALL` of linux/if_ether.h. Only with this protocol a socket also gets outgoing packets.
const ALL_PROTOCOLS: u16 = 3;
/// `PACKET_HOST` of linux/if_packet.h: an incoming packet that is addressed to this host.
const FOR_THIS_HOST: u8 = 0;

/// Describes the packets of one probe.
#[derive(Debug, Clone)]
pub struct CaptureFilter {
    pub sandbox: SandboxKey,
    pub network: NetworkKey,
    /// The identifier of the ICMP messages.
    pub token: u16,
    pub ipv6: bool,
    /// Bytes from which on a packet counts as full.
    pub full_bytes: usize,
    /// `None`: both ends are on this node.
    pub tunnel: Option<TunnelFilter>,
}

/// Describes the outer packets.
#[derive(Debug, Clone)]
pub struct TunnelFilter {
    /// The VTEPs have IPv6 addresses.
    pub ipv6: bool,
    pub port: u16,
    pub vni: u32,
    /// The SPIs of the associations for requests, and of those for replies. `None`: the network is not encrypted.
    pub spis: Option<(Vec<u32>, Vec<u32>)>,
}

/// The kinds of packets that passed one point.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SeenPackets {
    pub request: bool,
    pub full_request: bool,
    pub reply: bool,
    pub full_reply: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CapturedPackets {
    /// In the task's namespace.
    pub task: SeenPackets,
    /// At the VXLAN device.
    pub tunnel: SeenPackets,
    /// In the host's namespace.
    pub underlay: SeenPackets,
    /// The index of the host's device on which the packets of the other node arrived.
    pub arrival_device: Option<u32>,
}

/// A running capture. It keeps the task's namespace alive, so it must be dropped soon.
#[derive(Debug)]
pub struct Capture {
    sockets: Vec<CaptureSocket>,
    full_bytes: usize,
}

#[derive(Debug)]
struct CaptureSocket {
    point: Point,
    socket: Socket,
    filter: PacketFilter,
    /// True if encrypted packets are requests, which cannot be seen.
    are_requests: bool,
}

#[derive(Debug, Clone, Copy)]
enum Point {
    Task,
    Tunnel,
    Underlay,
}

impl Diagnosis {
    /// Starts to capture the packets of a probe.
    pub async fn capture(&self, filter: &CaptureFilter) -> Result<Capture, Error> {
        let mut handles = self.namespaces.handles().await;
        let echo = PacketFilter::echo(filter.token, filter.ipv6);
        let sandbox = Netns::Sandbox(filter.sandbox.clone());
        let mut sockets = vec![open(&mut handles, &sandbox, Point::Task, echo.clone(), true).await?];
        if let Some(tunnel) = &filter.tunnel {
            let network = Netns::Network(filter.network.clone());
            let device = match handles.open(&network).await? {
                Some(handle) => handle.index(name::VXLAN).await.map_err(Error::read(network.to_string()))?,
                None => None,
            };
            if let Some(device) = device {
                let on_device = echo.on_device(device);
                sockets.push(open(&mut handles, &network, Point::Tunnel, on_device, true).await?);
            }
            for (outer, are_requests) in outer_filters(filter, tunnel) {
                sockets.push(open(&mut handles, &Netns::Host, Point::Underlay, outer, are_requests).await?);
            }
        }
        Ok(Capture { sockets, full_bytes: filter.full_bytes })
    }
}

/// The filters for outer packets, each with whether it selects requests, where the packet itself does not show that.
fn outer_filters(filter: &CaptureFilter, tunnel: &TunnelFilter) -> Vec<(PacketFilter, bool)> {
    let outer = OuterPacket { ipv6: tunnel.ipv6, port: tunnel.port, vni: tunnel.vni };
    let Some((requests, replies)) = &tunnel.spis else {
        return vec![(PacketFilter::vxlan(filter.token, filter.ipv6, outer), true)];
    };
    let requests = requests.iter().map(|spi| (PacketFilter::esp(*spi, outer), true));
    let replies = replies.iter().map(|spi| (PacketFilter::esp(*spi, outer), false));
    requests.chain(replies).collect()
}

async fn open(
    handles: &mut NetnsHandles<'_>,
    netns: &Netns,
    point: Point,
    filter: PacketFilter,
    are_requests: bool,
) -> Result<CaptureSocket, Error> {
    let path = handles.path(netns);
    let failed = |cause| Error::file("capture packets in namespace", path.clone(), cause);
    let missing = || failed(io::Error::from(io::ErrorKind::NotFound));
    let handle = handles.open(netns).await?.ok_or_else(missing)?;
    let socket = open_socket(handle.file.as_ref(), &filter).await.map_err(failed)?;
    Ok(CaptureSocket { point, socket, filter, are_requests })
}

async fn open_socket(namespace: Option<&File>, filter: &PacketFilter) -> io::Result<Socket> {
    let program = filter.program();
    let open = move || {
        let protocol = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
        let socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(protocol))?;
        // Packets that arrive before the filter is attached are sorted out by `PacketFilter::parse`.
        socket.attach_filter(&program)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    netns::run_in(namespace, open).await?
}

impl Capture {
    /// Returns the packets that were captured so far, and stops.
    pub fn finish(self) -> CapturedPackets {
        let mut captured = CapturedPackets::default();
        for CaptureSocket { point, socket, filter, are_requests } in &self.sockets {
            let mut buffer = [0; SNAP_BYTES];
            while let Ok((length, link)) = recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut buffer) {
                let Some(packet) = filter.parse(&buffer[..length]) else { continue };
                // A packet passes a port before its bridge or bond, so the last device is the one that IP sees.
                if let (Point::Underlay, Some(link)) = (point, link)
                    && link.pkttype() == FOR_THIS_HOST
                {
                    captured.arrival_device = link.ifindex().try_into().ok();
                }

                let seen = match point {
                    Point::Task => &mut captured.task,
                    Point::Tunnel => &mut captured.tunnel,
                    Point::Underlay => &mut captured.underlay,
                };
                let is_full = packet.bytes >= self.full_bytes;
                match (packet.is_request.unwrap_or(*are_requests), is_full) {
                    (true, true) => seen.full_request = true,
                    (true, false) => seen.request = true,
                    (false, true) => seen.full_reply = true,
                    (false, false) => seen.reply = true,
                }
            }
        }
        captured
    }
}
