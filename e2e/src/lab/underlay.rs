//! Gives hosts the networks that clouds and homes have: 1:1 NAT, links for small packets, addresses that change.
//!
//! The namespace of the lab's bridge is the hosts' router.

use std::net::Ipv4Addr;

use crate::host::Host;
use crate::lab::Lab;

const ROUTER: &str = "192.168.77.1";

/// The setting by which a router lets a host reach its own public address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoopBack {
    Works,
    Dropped,
}

impl Lab {
    /// Makes the router translate 198.51.100.(number) to the host's address and back, and returns that public address.
    /// All packets of the host pass the router, which forwards none that are sent to the private address.
    pub fn put_behind_nat(&self, host: &Host, loop_back: LoopBack) -> Ipv4Addr {
        let private = host.addr();
        let public = Ipv4Addr::new(198, 51, 100, private.octets()[3] - 10);
        let own = if loop_back == LoopBack::Works { "accept" } else { "drop" };
        self.bridge_sh(&format!(
            "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.br0.send_redirects=0
             sysctl -qew net.bridge.bridge-nf-call-iptables=0
             nft 'table ip nat_{name} {{
                 chain inbound {{ type nat hook prerouting priority dstnat; ip daddr {public} dnat to {private}; }}
                 chain outbound {{ type nat hook postrouting priority srcnat; ip saddr {private} snat to {public}; }}
                 chain forward {{
                     type filter hook forward priority filter
                     ct original ip daddr {private} drop
                     ip saddr {private} ip daddr {private} {own}
                 }}
             }}'",
            name = host.name()
        ))
        .ok();
        host.sh(&format!(
            "ip address flush dev eth0 scope global
             ip address add {private}/32 dev eth0
             ip route replace default via {ROUTER} dev eth0 onlink"
        ))
        .ok();
        public
    }

    /// Makes the link to the host drop packets of more than about `mtu` bytes, without telling anybody. The host's own
    /// device and the router keep their MTU.
    pub fn drop_large_packets(&self, host: &Host, mtu: u32) {
        // A bridge follows its smallest port unless its MTU was changed by hand. Segments that are sent as one large
        // packet would pass any link.
        let name = host.name();
        let script = format!(
            "ip link set {name} mtu {mtu}; ip link set br0 mtu 1499; ip link set br0 mtu 1500 gso_max_segs 1"
        );
        self.bridge_sh(&script).ok();
    }
}

impl Host {
    /// Replaces the address of `eth0` by 192.168.77.`last`, as a new DHCP lease does, and returns it.
    /// [`addr`](Self::addr) stays the first address.
    pub fn change_address(&self, last: u8) -> Ipv4Addr {
        let address = Ipv4Addr::new(192, 168, 77, last);
        self.sh(&format!(
            "ip address flush dev eth0 scope global
             ip address add {address}/24 dev eth0
             ip route replace default via {ROUTER}"
        ))
        .ok();
        address
    }

    /// Returns the warning of `swarmctl info` that contains `text`.
    #[track_caller]
    pub fn warning(&self, text: &str) -> Option<String> {
        let info = self.sh("swarmctl info --format json").objects().remove(0);
        let mut warnings =
            info["Warnings"].as_array().into_iter().flatten().filter_map(|warning| warning.as_str());
        warnings.find(|warning| warning.contains(text)).map(str::to_owned)
    }
}
