//! Measures the network between two tasks on two hosts, and the layers below it: throughput of one TCP
//! stream, and round trips of one byte. Each path is measured in each round, so that other load on the
//! machine affects all of them alike.

use std::net::IpAddr;

use e2e::bench::baseline::{Baseline, Endpoint};
use e2e::bench::iperf::{self, Stream};
use e2e::bench::round_trips::{RoundTrips, round_trips};
use e2e::bench::{RUNS, median};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd};

/// The underlay's MTU of 1500, less 50 bytes for VXLAN over IPv4.
const MTU: u32 = 1450;
/// The index of the path that the ratios refer to.
const BY_HAND: usize = 3;

struct Path {
    name: &'static str,
    client: String,
    server: String,
    address: IpAddr,
    gigabits: Vec<f64>,
    trips: Vec<RoundTrips>,
}

impl Path {
    fn new(name: &'static str, client: String, server: String, address: impl Into<IpAddr>) -> Self {
        Self { name, client, server, address: address.into(), gigabits: Vec::new(), trips: Vec::new() }
    }

    fn by_hand(name: &'static str, [client, server]: [Endpoint; 2]) -> Self {
        Self::new(name, client.netns, server.netns, server.address)
    }

    fn stream(&self) -> Stream<'_> {
        Stream { client: &self.client, server: &self.server, to: (self.address, iperf::PORT).into() }
    }

    /// Returns Gbit/s, and the median and 99th percentile of a round trip in microseconds.
    fn figures(&self) -> [f64; 3] {
        let of = |figure: fn(&RoundTrips) -> f64| median(self.trips.iter().map(figure).collect());
        [median(self.gigabits.clone()), of(|trip| trip.median_us), of(|trip| trip.p99_us)]
    }

    /// Returns the medians of the rounds' ratios, for throughput and round trip. The ratio is taken within a
    /// round, where the speed of the machine is the same for both.
    fn against(&self, other: &Self) -> [f64; 2] {
        let rates = self.gigabits.iter().zip(&other.gigabits).map(|(own, other)| own / other);
        let trips = self.trips.iter().zip(&other.trips).map(|(own, other)| own.median_us / other.median_us);
        [median(rates.collect()), median(trips.collect())]
    }
}

fn main() {
    let (our_lab, their_lab) = (Lab::swarm("bench data path", 1, 1), Lab::new("bench data path, docker", 2));
    let theirs = DockerSwarm::form(&their_lab, 1);
    let hosts = [our_lab.host(1), our_lab.host(2)];
    let [overlay, virtual_address] = our_overlay(&Swarmd(&our_lab));
    let mut paths = [
        overlay,
        virtual_address,
        docker_overlay(&theirs),
        Path::by_hand("the same layout by hand", Baseline::SameLayout { mtu: MTU }.connect(hosts)),
        Path::by_hand("a bare VXLAN between the hosts", Baseline::HostVxlan { mtu: MTU }.connect(hosts)),
        Path::new("the underlay", hosts[0].netns(), hosts[1].netns(), hosts[1].addr()),
    ];
    for _ in 0..RUNS {
        let gigabits = iperf::gigabits_in_turns(&paths.each_ref().map(Path::stream));
        for (path, gigabits) in paths.iter_mut().zip(gigabits) {
            path.gigabits.push(gigabits);
            path.trips.push(round_trips(&path.client, &path.server, path.address));
        }
    }
    print(&paths);
}

fn print(paths: &[Path]) {
    println!("\nbetween two hosts (medians of {RUNS}; ratios of each round to {})\n", paths[BY_HAND].name);
    let heads = ["Gbit/s", "ratio", "round trip", "ratio", "p99"];
    let heads = heads.map(|head| format!(" {head:>10} |")).concat();
    println!("| {:<32} |{heads}", "path");
    println!("|{:-<34}|{}", "", "-----------:|".repeat(5));
    for path in paths {
        let [rate, trip, slow] = path.figures();
        let [rates, trips] = path.against(&paths[BY_HAND]);
        let name = path.name;
        println!(
            "| {name:<32} | {rate:>10.2} | {rates:>10.2} | {trip:>7.1} us | {trips:>10.2} | {slow:>7.1} us |"
        );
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
    [
        Path::new("our overlay", client.netns(), server.netns(), address),
        Path::new("our overlay, by virtual address", client.netns(), server.netns(), shared),
    ]
}

fn docker_overlay(theirs: &DockerSwarm<'_>) -> Path {
    theirs.create_network("net", "10.0.9.0/24");
    theirs.create("web", "net", 2);
    theirs.wait_running("web", 2);
    let endpoints = theirs.endpoints("web");
    let [(client, _), (server, address)] = endpoints[..] else { panic!("two tasks, not {endpoints:?}") };
    Path::new("docker's overlay", client.netns(), server.netns(), address)
}
