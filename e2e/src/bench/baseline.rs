//! Builds VXLAN networks between two hosts with plain `ip` commands, as a baseline for measuring the overlay
//! networks of swarmd.

use std::net::Ipv4Addr;

use super::turns::Path;
use crate::host::Host;

/// The kind of network to build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Baseline {
    /// Has the same devices as an overlay network of swarmd: a bridge and a VXLAN device in a namespace of
    /// their own, and a veth pair to the namespace of the "container". What differs in a measurement is then
    /// due to how swarmd sets them up.
    SameLayout { mtu: u32 },
    /// Has only a VXLAN device in each host's own namespace.
    HostVxlan { mtu: u32 },
    /// The same layout inside a WireGuard tunnel.
    InWireguard { mtu: u32 },
}

/// One end of the network: a network namespace and its address.
#[derive(Debug)]
pub struct Endpoint {
    pub netns: String,
    pub address: Ipv4Addr,
}

impl Baseline {
    /// Connects two hosts. Everything is removed with the hosts' namespaces.
    pub fn connect(self, [one, two]: [&Host; 2]) -> [Endpoint; 2] {
        [self.endpoint(one, two, 1), self.endpoint(two, one, 2)]
    }

    /// Connects two hosts, and returns the path from the first to the second.
    pub fn path(self, hosts: [&Host; 2]) -> Path {
        let [client, server] = self.connect(hosts);
        Path { client: client.netns, server: server.netns, address: server.address.into() }
    }

    fn endpoint(self, own: &Host, peer: &Host, number: u8) -> Endpoint {
        match self {
            Self::SameLayout { mtu } => same_layout(own, [own.addr(), peer.addr()], number, mtu),
            Self::InWireguard { mtu } => same_layout(own, wireguard(own, peer, number), number, mtu),
            Self::HostVxlan { mtu } => host_vxlan(own, peer, number, mtu),
        }
    }
}

/// Returns the addresses of both hosts inside the tunnel. The keys protect nothing, so they may be public.
fn wireguard(own: &Host, peer: &Host, number: u8) -> [Ipv4Addr; 2] {
    let [(near, own_key), (far, peer_key)] =
        [number, 3 - number].map(|end| (Ipv4Addr::new(172, 31, 97, end), end.to_string().repeat(42) + "A="));
    own.sh(&format!(
        "ip link add handwg up type wireguard; ip address add {near}/24 dev handwg
        echo {own_key} | wg set handwg listen-port 51820 private-key /proc/self/fd/0 \
            peer $(echo {peer_key} | wg pubkey) endpoint {}:51820 allowed-ips {far}",
        peer.addr()
    ))
    .ok();
    [near, far]
}

fn same_layout(own: &Host, vteps: [Ipv4Addr; 2], number: u8, mtu: u32) -> Endpoint {
    let address = Ipv4Addr::new(172, 31, 99, number);
    let name = format!("{}-hand", own.netns().trim_start_matches("/run/netns/"));
    let script = format!(
        "ip netns add {name}
         ip netns add {name}-net
         {}
         ip link set hand0 netns {name}-net
         nsenter --net=/run/netns/{name}-net sh -ec '
             for call in /proc/sys/net/bridge/bridge-nf-call-*; do [ ! -e $call ] || echo 0 >$call; done
             ip link add handbr type bridge mcast_snooping 0
             ip link add hand1 type veth peer name eth0 netns {name}
             ip link set hand0 master handbr mtu {mtu} up
             ip link set hand1 master handbr mtu {mtu} up
             ip link set handbr mtu {mtu} up'
         nsenter --net=/run/netns/{name} sh -ec 'ip link set lo up
             ip address add {address}/24 dev eth0; ip link set eth0 mtu {mtu} up'",
        device("hand0", 4999, vteps)
    );
    own.sh(&script).ok();
    Endpoint { netns: format!("/run/netns/{name}"), address }
}

fn host_vxlan(own: &Host, peer: &Host, number: u8, mtu: u32) -> Endpoint {
    let address = Ipv4Addr::new(172, 31, 98, number);
    let script = format!(
        "{}
         ip address add {address}/24 dev bare0; ip link set bare0 mtu {mtu} up",
        device("bare0", 4998, [own.addr(), peer.addr()])
    );
    own.sh(&script).ok();
    Endpoint { netns: own.netns(), address }
}

/// Returns the commands that create a VXLAN device which sends everything to the other host.
fn device(name: &str, vni: u32, [own, peer]: [Ipv4Addr; 2]) -> String {
    format!(
        "ip link add {name} type vxlan id {vni} dstport {PORT} local {own} nolearning noudpcsum
         bridge fdb append 00:00:00:00:00:00 dev {name} dst {peer}"
    )
}

/// The UDP port of all baseline networks. Overlay networks use 4789.
pub const PORT: u16 = 4790;

/// 16 bytes of key and 3 of the 4 bytes of salt (RFC 4106). It protects nothing else, so it may be public.
const KEY: &str = "0x00112233445566778899aabbccddeeff010203";

/// Encrypts the traffic between the hosts' VXLAN devices, with the algorithm and the replay window that
/// swarmd uses.
pub fn encrypt([one, two]: [&Host; 2]) {
    for (own, peer) in [(one, two), (two, one)] {
        let (own_addr, peer_addr) = (own.addr(), peer.addr());
        let state = |from, to, number: u8| {
            format!(
                "ip xfrm state add src {from} dst {to} proto esp spi 0x{number:08x} reqid 1 mode transport \
                 aead 'rfc4106(gcm(aes))' {KEY}{number:02x} 128 replay-window 1024 flag esn"
            )
        };
        // The salts must differ by direction; the key may be the same, because it protects nothing else.
        let key_of = |from: Ipv4Addr| from.octets()[3];
        let script = format!(
            "{}
             {}
             ip xfrm policy add dir out src {own_addr} dst {peer_addr} proto udp dport {PORT} \
                 tmpl src {own_addr} dst {peer_addr} proto esp reqid 1 mode transport",
            state(own_addr, peer_addr, key_of(own_addr)),
            state(peer_addr, own_addr, key_of(peer_addr)),
        );
        own.sh(&script).ok();
    }
}
