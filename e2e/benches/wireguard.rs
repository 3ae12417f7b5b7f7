//! Measures an overlay network on the WireGuard underlay, beside the same layout set up by hand: on the same hosts, and on two
//! without swarmd. The guest is emulated, so only the ratios are meaningful.

use e2e::bench::baseline::Baseline;
use e2e::bench::turns::{Path, Plan};
use e2e::bench::{Table, figure};
use e2e::{Lab, Orchestrator, Swarmd, guest};

/// The MTU of 1500, less 80 bytes for WireGuard and 50 for VXLAN.
const MTU: u32 = 1370;
const STREAM: Plan = Plan::stream(40, 1 << 20);

fn main() {
    if guest::run_self(&[]) {
        return;
    }
    let mut lab = Lab::swarm_with("bench wireguard", 1, 1, "--underlay wireguard --dispatcher-heartbeat 60s");
    (0..2).for_each(|_| lab.add_host());
    lab.host(1).create_network("net", "10.0.9.0/24");
    let [(client, _), (server, address)] = [1, 2].map(|number| {
        let (side, name) = (Swarmd(&lab), format!("web{number}"));
        side.create_on_host(&name, "net", number, 1);
        side.wait_running(&name, 1);
        let (inside, address) = side.endpoints(&name)[0];
        (inside.netns(), address)
    });
    let ours = Path { client, server, address: address.into() };
    let by_hand = |one, two| Baseline::InWireguard { mtu: MTU }.path([lab.host(one), lab.host(two)]);

    let streams = STREAM.run(&[ours, by_hand(1, 2), by_hand(3, 4)]);

    let rate = |at: usize| figure(STREAM.bits_per_second(&streams[at]) / 1e6, "Mbit/s");
    let table = Table::new("one TCP stream over WireGuard", "by hand");
    for (at, name) in [(1, "by hand on the same hosts"), (2, "by hand on hosts without swarmd")] {
        table.row(name, &[rate(0), rate(at), format!("{:.2}", streams[at].relative_to(&streams[0]))]);
    }
}
