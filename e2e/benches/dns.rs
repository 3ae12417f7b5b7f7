//! Measures how many queries a task's name server answers in a second, and the 99th percentile of their
//! latency.
//!
//! The same client queries both systems from inside a task: one query at a time, and from 16 clients at once.

use std::time::Duration;

use e2e::bench::{RUNS, Table, figure, median};
use e2e::dns::{QueryRate, measure};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd};

const PERIOD: Duration = Duration::from_millis(500);
const CLIENTS: [usize; 2] = [1, 16];
/// The number of addresses in each answer.
const REPLICAS: usize = 10;

fn main() {
    let (our_lab, their_lab) = (Lab::swarm("bench dns", 1, 0), Lab::new("bench dns, docker", 1));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    let sides = [&ours as &dyn Orchestrator, &theirs];
    for side in sides {
        side.create_network("net", "10.0.40.0/24");
        side.create("web", "net", REPLICAS);
        side.wait_running("web", REPLICAS);
    }
    let tasks = sides.map(|side| side.endpoints("web")[0].0);

    let columns = ["swarmd", "Docker", "ratio", "99th percentile, swarmd", "99th percentile, Docker"];
    let table = Table::with_columns("clients", &columns);
    for clients in CLIENTS {
        let round = |_| tasks.map(|task| measure(task, "tasks.web.", clients, PERIOD));
        let rounds = Vec::from_iter((0..RUNS).map(round));
        let medians = |value: fn(&QueryRate) -> f64| {
            [0, 1].map(|side| median(rounds.iter().map(|round| value(&round[side])).collect()))
        };

        let [our_rate, their_rate] = medians(|rate| rate.per_second);
        let [our_latency, their_latency] = medians(|rate| rate.p99_ms);
        let cells = [
            figure(our_rate, "/s"),
            figure(their_rate, "/s"),
            format!("{:.2}", our_rate / their_rate),
            figure(our_latency, "ms"),
            figure(their_latency, "ms"),
        ];
        table.row(&clients.to_string(), &cells);
    }
}
