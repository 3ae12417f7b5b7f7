//! Measures the time, and the CPU time, from `service create` to all replicas running on three hosts.

use e2e::bench::{RUNS, Table, cpu_seconds, median, seconds};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd};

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

    let table = Table::new("service create to running, 3 hosts", theirs.name());
    for replicas in [10, 50, 100] {
        let (mut times, mut busy) = ([vec![], vec![]], [vec![], vec![]]);
        for _ in 0..RUNS {
            for (at, side) in [&ours as &dyn Orchestrator, &theirs].into_iter().enumerate() {
                let used = cpu_seconds();
                times[at].push(seconds(|| {
                    side.create("web", "net", replicas);
                    side.wait_running("web", replicas);
                }));
                busy[at].push((cpu_seconds() - used) / replicas as f64);
                side.remove("web");
            }
        }
        let ([our_times, their_times], [our_busy, their_busy]) = (times, busy);
        table.compare(&format!("{replicas} replicas running"), "s", median(our_times), median(their_times));
        table.compare("  CPU time per task", "s", median(our_busy), median(their_busy));
    }
}
