//! Measures the time, and the CPU time, from `service create` to all replicas running on three hosts.

use e2e::bench::{RUNS, SLOW_RUNS, Table, cpu_seconds, median, seconds};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd};

const REPLICAS: usize = 50;

fn main() {
    let (our_lab, their_lab) = (Lab::swarm("bench converge", 1, 2), Lab::new("bench converge, docker", 3));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    for side in [&ours as &dyn Orchestrator, &theirs] {
        side.create_network("net", "10.0.8.0/22");
        // The first service pulls the image, so it is not measured.
        side.create("warm", "net", 3);
        side.wait_running("warm", 3);
        side.remove("warm");
    }

    let our_cost = measure(&ours, RUNS);
    let their_cost = measure(&theirs, SLOW_RUNS);

    let table = Table::new(&format!("`service create` with {REPLICAS} replicas"), theirs.name());
    table.compare("until all run", "s", our_cost.seconds, their_cost.seconds);
    table.compare("CPU time per task", "ms", our_cost.cpu_ms_per_task, their_cost.cpu_ms_per_task);
}

struct Cost {
    seconds: f64,
    cpu_ms_per_task: f64,
}

fn measure(side: &dyn Orchestrator, runs: usize) -> Cost {
    let mut times = Vec::new();
    let mut cpu_times = Vec::new();

    for _ in 0..runs {
        let before = cpu_seconds();
        times.push(seconds(|| {
            side.create("web", "net", REPLICAS);
            side.wait_running("web", REPLICAS);
        }));
        cpu_times.push(cpu_seconds() - before);
        side.remove("web");
    }
    Cost { seconds: median(times), cpu_ms_per_task: 1e3 * median(cpu_times) / REPLICAS as f64 }
}
