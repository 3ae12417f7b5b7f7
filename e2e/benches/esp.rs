//! Measures throughput and round trips between two hosts of a guest whose kernel has ESP, over an encrypted
//! overlay network and over the same layout with IPsec set up by hand. The guest is emulated, so only the
//! ratios are meaningful.

use e2e::bench::baseline::{Baseline, encrypt};
use e2e::bench::iperf::gigabits;
use e2e::bench::round_trips::round_trips;
use e2e::bench::{RUNS, Table, median};
use e2e::{Lab, Orchestrator, Swarmd, guest};

/// The underlay's MTU of 1500, less 50 bytes for VXLAN over IPv4 and 34 for ESP.
const MTU: u32 = 1416;

fn main() {
    if guest::run_self(&[]) {
        return;
    }
    // A guest can be too slow for the default heartbeat.
    let lab = Lab::swarm_with("bench esp", 1, 1, "--dispatcher-heartbeat 60s");
    let hosts = [lab.host(1), lab.host(2)];
    let ours = overlay(&Swarmd(&lab));
    let hand = Baseline::SameLayout { mtu: MTU }.connect(hosts).map(|end| (end.netns, end.address));
    encrypt(hosts);

    let mut figures: [[Vec<f64>; 2]; 2] = Default::default();
    for _ in 0..RUNS {
        for (at, [client, server]) in [&ours, &hand].into_iter().enumerate() {
            figures[0][at].push(round_trips(&client.0, &server.0, server.1).median_us);
            figures[1][at].push(gigabits(&client.0, &server.0, server.1) * 1000.0);
        }
    }
    let table = Table::new("encrypted, in an emulated guest", "by hand");
    let [trips, rates] = figures.map(|sides| sides.map(median));
    table.compare("TCP, one stream", "Mbit/s", rates[0], rates[1]);
    table.compare("round trip", "us", trips[0], trips[1]);
}

/// Returns the namespaces and addresses of two tasks on two hosts.
fn overlay(side: &Swarmd<'_>) -> [(String, std::net::Ipv4Addr); 2] {
    let create = ["network", "create", "--driver", "overlay", "--subnet", "10.0.9.0/24"];
    side.command(&[&create[..], &["--opt", "encrypted=true", "sealed"]].concat()).ok();
    [1, 2].map(|number| {
        let name = format!("web{number}");
        side.create_on_host(&name, "sealed", number, 1);
        side.wait_running(&name, 1);
        let (inside, address) = side.endpoints(&name)[0];
        (inside.netns(), address)
    })
}
