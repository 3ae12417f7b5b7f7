//! Measures throughput and round trips between two hosts of a guest whose kernel has ESP, over an encrypted
//! overlay network and over the same layout with IPsec set up by hand. The guest is emulated, so only the
//! ratios are meaningful.

use e2e::bench::baseline::{Baseline, encrypt};
use e2e::bench::turns::{Path, Plan};
use e2e::bench::{Table, figure};
use e2e::{Lab, Orchestrator, Swarmd, guest};

/// The underlay's MTU of 1500, less 50 bytes for VXLAN over IPv4 and 34 for ESP.
const MTU: u32 = 1416;

const STREAM: Plan = Plan::stream(100, 1 << 20);
const ROUND_TRIPS: Plan = Plan::round_trips(200);

fn main() {
    if guest::run_self(&[]) {
        return;
    }
    // A guest can be too slow for the default heartbeat.
    let lab = Lab::swarm_with("bench esp", 1, 1, "--dispatcher-heartbeat 60s");
    let hosts = [lab.host(1), lab.host(2)];
    let paths = [overlay(&Swarmd(&lab)), Baseline::SameLayout { mtu: MTU }.path(hosts)];
    encrypt(hosts);

    let streams = STREAM.run(&paths);
    let trips = ROUND_TRIPS.run(&paths);

    let rate = |at: usize| figure(STREAM.bits_per_second(&streams[at]) / 1e6, "Mbit/s");
    let time = |at: usize| figure(trips[at].percentile(50) * 1e6, "µs");
    let table = Table::new("encrypted overlay", "by hand");
    table.row("one TCP stream", &[rate(0), rate(1), format!("{:.2}", streams[1].relative_to(&streams[0]))]);
    table.row("round trip", &[time(0), time(1), format!("{:.2}", trips[0].relative_to(&trips[1]))]);
}

/// Returns the path between two tasks on two hosts.
fn overlay(side: &Swarmd<'_>) -> Path {
    let create = ["network", "create", "--driver", "overlay", "--subnet", "10.0.9.0/24"];
    side.command(&[&create[..], &["--opt", "encrypted=true", "sealed"]].concat()).ok();

    let [(client, _), (server, address)] = [1, 2].map(|number| {
        let name = format!("web{number}");
        side.create_on_host(&name, "sealed", number, 1);
        side.wait_running(&name, 1);
        let (inside, address) = side.endpoints(&name)[0];
        (inside.netns(), address)
    });
    Path { client, server, address: address.into() }
}
