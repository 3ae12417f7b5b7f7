//! Containers on two local bridges of the host that has the firewall.

use e2e::{Lab, TaskProcess, registry};

use super::connect;
use crate::networks::tasks::{addresses, connects, run_container, wait_until};

pub struct Bridges<'a> {
    lab: &'a Lab,
    server: TaskProcess,
    neighbour: TaskProcess,
    on_other_bridge: TaskProcess,
}

impl<'a> Bridges<'a> {
    /// `open_port` is the command that opens the container's port 8081 in the firewall.
    pub fn create(lab: &'a Lab, open_port: &str) -> Self {
        let h1 = lab.host(1);
        // With this module, the firewall also sees the traffic within a bridge.
        h1.sh("modprobe br_netfilter
             swarmctl network create --driver bridge --subnet 10.77.1.0/24 front
             swarmctl network create --driver bridge --subnet 10.77.2.0/24 other")
            .ok();

        let bridges = Self {
            lab,
            server: run_container(h1, "server", "--network front --publish 8081:80"),
            neighbour: run_container(h1, "neighbour", "--network front"),
            on_other_bridge: run_container(h1, "stranger", "--network other"),
        };
        wait_until("the server", || bridges.neighbour.get("server").succeeded());
        assert!(lab.host(2).in_netns(|| connect((h1.addr(), 8081).into())).is_err());

        h1.sh(open_port).ok();
        bridges.wait_working();
        bridges
    }

    pub fn wait_working(&self) {
        let outside = registry::ADDRESS.parse().unwrap();
        let published = format!("curl -fsm 5 --noproxy '*' {}:8081", self.lab.host(1).addr());

        wait_until("traffic within a bridge", || self.neighbour.get("server").succeeded());
        wait_until("a container's published port", || self.lab.host(2).sh(&published).succeeded());
        wait_until("a container's egress", || self.on_other_bridge.in_netns(|| connect(outside)).is_ok());
        assert!(
            !connects(self.on_other_bridge, addresses(self.server)[0], 80),
            "the bridges are not isolated"
        );
    }
}
