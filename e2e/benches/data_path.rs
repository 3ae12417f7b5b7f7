//! Measures the network between two tasks on two hosts, and the layers below it: throughput of one TCP
//! stream, and round trips of one byte.

use e2e::bench::Table;
use e2e::bench::baseline::Baseline;
use e2e::bench::turns::{Path, Plan, Times};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd};

/// The underlay's MTU of 1500, less 50 bytes for VXLAN over IPv4.
const MTU: u32 = 1450;
/// The index of the path that the ratios refer to.
const BY_HAND: usize = 3;

/// Each column's heading, and the features of the hosts' cards. A veth never segments unless it is told that it cannot pass
/// large packets on. A real card that does not segment still coalesces what it receives.
const CARDS: [(&str, &str); 3] = [
    ("Gbit/s", "tso on"),
    ("without VXLAN offload", "tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off"),
    ("without segmentation offload", "tso off gro on"),
];

const STREAM: Plan = Plan::stream(200, 16 << 20);
const ROUND_TRIPS: Plan = Plan::round_trips(1000);

fn main() {
    let our_lab = Lab::swarm("bench data path", 1, 1);
    let their_lab = Lab::new("bench data path, docker", 2);
    let theirs = DockerSwarm::form(&their_lab, 1);

    let hosts = [our_lab.host(1), our_lab.host(2)];
    let [overlay, virtual_address] = our_overlay(&Swarmd(&our_lab));
    let underlay =
        Path { client: hosts[0].netns(), server: hosts[1].netns(), address: hosts[1].addr().into() };
    let rows = [
        ("swarmd, to the task's address", overlay),
        ("swarmd, to the virtual address", virtual_address),
        ("Docker", docker_overlay(&theirs)),
        ("**the same devices set up by hand**", Baseline::SameLayout { mtu: MTU }.path(hosts)),
        ("a bare VXLAN between the hosts", Baseline::HostVxlan { mtu: MTU }.path(hosts)),
        ("the underlay", underlay),
    ];

    let (names, paths): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
    let trips = ROUND_TRIPS.run(&paths);
    let streams = CARDS.map(|(_, features)| {
        for host in our_lab.hosts().iter().chain(their_lab.hosts()) {
            host.sh(&format!("ethtool -K eth0 {features}")).ok();
        }
        STREAM.run(&paths)
    });

    let headings = [&CARDS.map(|(heading, _)| heading)[..], &["round trip", "99th percentile"]].concat();
    let table = Table::with_columns("path", &headings);
    for (at, name) in names.iter().enumerate() {
        let stream = |times: &Vec<Times>| {
            format!(
                "{:.1} ({:.2})",
                STREAM.bits_per_second(&times[at]) / 1e9,
                times[BY_HAND].relative_to(&times[at])
            )
        };
        let trip = [
            format!(
                "{:.1} µs ({:.2})",
                trips[at].percentile(50) * 1e6,
                trips[at].relative_to(&trips[BY_HAND])
            ),
            format!("{:.1} µs", trips[at].percentile(99) * 1e6),
        ];
        table.row(name, &Vec::from_iter(streams.iter().map(stream).chain(trip)));
    }
}

/// Returns the paths to a task's address and to its service's virtual address.
fn our_overlay(ours: &Swarmd<'_>) -> [Path; 2] {
    ours.create_network("net", "10.0.9.0/24");
    for (service, number) in [("client", 1), ("server", 2)] {
        ours.create_on_host(service, "net", number, 1);
        ours.wait_running(service, 1);
    }
    let (client, _) = ours.endpoints("client")[0];
    let (server, address) = ours.endpoints("server")[0];
    let shared = ours.virtual_address("server");
    [address.into(), shared].map(|address| Path { client: client.netns(), server: server.netns(), address })
}

fn docker_overlay(theirs: &DockerSwarm<'_>) -> Path {
    theirs.create_network("net", "10.0.9.0/24");
    theirs.create("web", "net", 2);
    theirs.wait_running("web", 2);
    let endpoints = theirs.endpoints("web");
    let [(client, _), (server, address)] = endpoints[..] else { panic!("two tasks, not {endpoints:?}") };
    Path { client: client.netns(), server: server.netns(), address: address.into() }
}
