//! Puts hosts into a LAN behind a router that masquerades, forwards no port, and answers no ping.

use crate::command::{run, run_in_netns};
use crate::{Host, Lab};

/// The way in which a router chooses public ports (RFC 4787). Both admit only replies.
#[derive(Debug, Clone, Copy)]
pub enum Nat {
    /// A socket has the same port towards all destinations.
    Cone,
    /// Each destination sees another port.
    Symmetric,
}

#[derive(Debug)]
pub struct Home {
    router: String,
}

impl Lab {
    /// The LAN is 192.168.1.0/24 in each home, and the router's public address 192.168.77.`public`.
    pub fn move_home(&self, hosts: &[&Host], public: u8, nat: Nat) -> Home {
        let name = format!("{}-home{public}", self.name());
        run("ip", &["netns", "add", &name]).ok();
        self.bridge_sh(&format!(
            "ip link add home{public} type veth peer name wan netns {name}
             ip link set home{public} master br0 up"
        ))
        .ok();
        let home = Home { router: format!("/run/netns/{name}") };
        home.sh("sysctl -qew net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0
             ip link add lan up type bridge
             ip address add 192.168.1.1/24 dev lan");
        home.reconnect(public, nat);
        for host in hosts {
            let (port, last) = (host.name(), host.addr().octets()[3]);
            self.bridge_sh(&format!("ip link set {port} netns {name}")).ok();
            home.sh(&format!("ip link set {port} master lan up"));
            host.sh(&format!(
                "ip address flush dev eth0 scope global
                 ip address add 192.168.1.{last}/24 dev eth0
                 ip route replace default via 192.168.1.1"
            ))
            .ok();
        }
        home
    }
}

impl Home {
    /// The router forgets all flows, and comes back with this address.
    pub fn reconnect(&self, public: u8, nat: Nat) {
        let flags = match nat {
            Nat::Cone => "",
            Nat::Symmetric => "fully-random",
        };
        self.sh(&format!(
            "ip link set wan down; ip address flush dev wan
             nft 'flush ruleset; table ip router {{
                 chain outbound {{ type nat hook postrouting priority srcnat; oifname wan masquerade {flags}; }}
                 chain input {{ type filter hook input priority filter; iifname wan drop; }}
             }}'
             ip address add 192.168.77.{public}/24 dev wan; ip link set wan up"
        ));
    }

    fn sh(&self, script: &str) {
        run_in_netns(&self.router, "sh", &["-ec", script]).ok();
    }
}
