//! Measures an overlay network on the WireGuard underlay, beside the same layout set up by hand: on the same hosts, and on two
//! without swarmd. The guest is emulated, so only the ratios are meaningful.

use e2e::bench::baseline::Baseline;
use e2e::bench::iperf::gigabits;
use e2e::bench::median;
use e2e::{Lab, Orchestrator, Swarmd, guest};

/// The MTU of 1500, less 80 bytes for WireGuard and 50 for VXLAN.
const MTU: u32 = 1370;
const TURNS: usize = 9;

fn main() {
    if guest::run_self(&[]) {
        return;
    }
    let mut lab = Lab::swarm_with("bench wireguard", 1, 1, "--underlay wireguard --dispatcher-heartbeat 60s");
    (0..2).for_each(|_| lab.add_host());
    lab.host(1).create_network("net", "10.0.9.0/24");
    let ours = [1, 2].map(|number| {
        let (side, name) = (Swarmd(&lab), format!("web{number}"));
        side.create_on_host(&name, "net", number, 1);
        side.wait_running(&name, 1);
        let (inside, address) = side.endpoints(&name)[0];
        (inside.netns(), address)
    });
    let by_hand = |hosts: [usize; 2]| {
        Baseline::InWireguard { mtu: MTU }
            .connect(hosts.map(|number| lab.host(number)))
            .map(|end| (end.netns, end.address))
    };
    let sides = [ours, by_hand([1, 2]), by_hand([3, 4])];
    let turns =
        Vec::from_iter((0..TURNS).map(|_| {
            sides.each_ref().map(|[client, server]| gigabits(&client.0, &server.0, server.1) * 1000.0)
        }));
    let rate = |side: usize| median(turns.iter().map(|turn| turn[side]).collect());
    println!("| | Mbit/s | swarmd's ratio |\n|---|---:|---:|");
    for (side, name) in
        ["swarmd", "by hand, on the same hosts", "by hand, on hosts without swarmd"].iter().enumerate()
    {
        println!("| {name} | {:.1} | {:.2} |", rate(side), rate(0) / rate(side));
    }
}
