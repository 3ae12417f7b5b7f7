//! Gives each kind of sender that is not on a network a socket, and finds out whose datagrams reach a task there.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use netdriver::{Desired, LocalDriver, LocalNetwork, MacvlanMode, Sandbox, Subnet};
use nix::sys::socket::{setsockopt, sockopt};

use super::frames::{Frame, PORT, TARGET};
use crate::lab::*;
use crate::local_lab::{bridge, local, network, on};

/// The VNI of the network that the outsiders' tasks are on.
const OTHER: u8 = 20;
const SANDBOXES: [&str; 5] = ["task", "bridge", "internal", "unmasqueraded", "macvlan"];
const VXLAN_PORT: u16 = 4789;
/// Long enough for a slow guest.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Sender {
    pub name: String,
    socket: UdpSocket,
}

/// Adds a task on another overlay, and a container on each kind of local network.
pub fn add_sandboxes(desired: &mut Desired, host: &Host, number: u8) {
    let unmasqueraded = LocalDriver::Bridge {
        device: "br-3".into(),
        masquerade: false,
        icc: true,
        modes: Default::default(),
    };
    let macvlan = LocalDriver::Macvlan { parent: "up0".into(), mode: MacvlanMode::Bridge };
    let lan = Subnet { net: net("192.168.77.0/24"), gateway: [192, 168, 77, 254].into() };
    let mut on_lan = on(&network(4, macvlan.clone()), 0, number.into());
    on_lan.network = Arc::new(LocalNetwork { subnets: vec![lan], ..network(4, macvlan) });
    on_lan.addresses = vec![net(&format!("192.168.77.{}/24", 100 + number))];
    on_lan.gateways = vec![lan.gateway];

    let containers = local(&[
        ("bridge", &[on(&bridge(1, true), 0, 2)]),
        ("internal", &[on(&LocalNetwork { internal: true, ..bridge(2, true) }, 0, 2)]),
        ("unmasqueraded", &[on(&network(3, unmasqueraded), 0, 2)]),
        ("macvlan", &[on_lan]),
    ]);
    desired.sandboxes.extend(containers.sandboxes);
    desired.local = containers.local;

    let attachments = vec![attachment("other", OTHER, number.into())];
    desired.networks.insert("other".into(), overlay(OTHER, host.vtep).into());
    desired.sandboxes.insert("task".into(), Sandbox { attachments, outbound: true, ..Sandbox::default() });
}

impl Sender {
    /// The sandboxes of [`add_sandboxes`], and a program of the host. No rule exempts root, so it stands for any user.
    pub fn all_on(host: &Host, place: &str) -> Vec<Self> {
        let in_sandbox = |name| Self {
            name: format!("{name} on {place}"),
            socket: host.run_in_sandbox(name, || UdpSocket::bind("[::]:0").unwrap()),
        };
        SANDBOXES
            .into_iter()
            .map(in_sandbox)
            .chain([Self::program(host, &format!("user on {place}"))])
            .collect()
    }

    pub fn program(host: &Host, name: &str) -> Self {
        Self { name: name.into(), socket: host.bind_udp("[::]:0") }
    }

    /// Sends each frame to the node, as it is and as the second segment of a harmless datagram.
    pub fn send_frames(&self, node: IpAddr, frames: &[Frame]) {
        for frame in frames {
            let datagram = frame.in_vxlan(&self.name);
            self.send((node, VXLAN_PORT).into(), &datagram);

            setsockopt(&self.socket, sockopt::UdpGsoSegment, &datagram.len().try_into().unwrap()).unwrap();
            self.send((node, VXLAN_PORT).into(), &[vec![0; datagram.len()], datagram].concat());
            setsockopt(&self.socket, sockopt::UdpGsoSegment, &0).unwrap();
        }
    }

    pub fn send_routed(&self, address: IpAddr) {
        self.send((address, PORT).into(), self.name.as_bytes());
    }

    pub fn send(&self, to: SocketAddr, datagram: &[u8]) {
        let address = match to.ip() {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        // The sender may lack a route, or its own host may refuse the datagram.
        let _ = self.socket.send_to(datagram, (address, to.port()));
    }
}

/// The task that the outsiders want to reach.
pub struct Target {
    socket: UdpSocket,
    member: UdpSocket,
    address: IpAddr,
}

impl Target {
    /// `member` is a sandbox that shares the network `vni` with the target, on another host.
    pub fn new(target: (&Host, &str), member: (&Host, &str), vni: u8) -> Self {
        let socket = target.0.run_in_sandbox(target.1, || UdpSocket::bind(("::", PORT)).unwrap());
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        setsockopt(&socket, sockopt::RcvBufForce, &(16 << 20)).unwrap();

        let member = member.0.run_in_sandbox(member.1, || UdpSocket::bind("0.0.0.0:0").unwrap());
        Self { socket, member, address: addresses(vni, TARGET)[0].addr() }
    }

    /// Returns the senders of all datagrams since the last call. It waits for one from the network's member, and then
    /// for silence.
    pub fn senders(&self) -> BTreeSet<String> {
        let deadline = std::time::Instant::now() + TIMEOUT;
        let mut senders = BTreeSet::new();
        let mut buffer = [0; 100];

        while !senders.remove("member") {
            assert!(std::time::Instant::now() < deadline, "the network's own task does not get through");
            self.member.send_to(b"member", (self.address, PORT)).unwrap();
            while let Ok(length) = self.socket.recv(&mut buffer) {
                senders.insert(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
        }
        senders
    }
}
