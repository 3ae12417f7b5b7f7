//! Measures the time until other machines take over from one that is lost, and counts the tasks that are replaced although
//! only their daemon was away.

use std::time::{Duration, Instant};

use e2e::bench::{RUNS, SLOW_RUNS, Table, is_study, median};
use e2e::docker::DockerSwarm;
use e2e::{Host, Lab, Orchestrator, Swarmd, wait_precisely};

const TIMEOUT: Duration = Duration::from_secs(120);

const LOSSES: [&str; 4] = [
    "a worker loses power, its task runs elsewhere",
    "a worker's link is cut, its task runs elsewhere",
    "the leader loses power, another manager accepts a write",
    "the leader loses power, its tasks run elsewhere",
];

/// Three managers and two workers, each with one task.
const HOSTS: u8 = 5;

fn main() {
    // Each run needs a new swarm, because it loses three machines.
    let our_run = |_| lose_machines(&Swarmd(&Lab::swarm("bench failover", 3, HOSTS - 3)));
    let their_run = |_| lose_machines(&DockerSwarm::form(&Lab::new("bench failover, docker", HOSTS), 3));
    let ours = Vec::from_iter((0..RUNS).map(our_run));
    let theirs = Vec::from_iter((0..SLOW_RUNS).map(their_run));

    let table = Table::new("failure and recovery", "Docker");
    for (index, what) in LOSSES.into_iter().enumerate() {
        let [ours, theirs] = [&ours, &theirs].map(|runs| median(runs.iter().map(|run| run[index]).collect()));
        table.compare(what, "s", ours, theirs);
    }

    if is_study() {
        let killed = replaced_during(Host::kill, Duration::from_secs(10), Host::start);
        table.single("daemon killed, back after 10 s: replaced", "tasks", killed);
        let starved = replaced_during(Host::freeze, Duration::from_secs(30), Host::resume);
        table.single("daemon gets no CPU for 30 s: replaced", "tasks", starved);
    }
}

/// Returns the seconds for each of `LOSSES`. All commands go to the second manager, which survives.
fn lose_machines(side: &dyn Orchestrator) -> [f64; 4] {
    side.create_network("net", "10.0.9.0/24");
    side.create("web", "net", HOSTS.into());
    side.wait_running("web", HOSTS.into());
    let lose = |host: usize, how: fn(&Host)| {
        let (before, start) = (side.running_on(2, "web"), Instant::now());
        how(side.lab().host(host));
        (before, start)
    };
    let power = until_replaced(side, lose(5, Host::power_off));
    let link = until_replaced(side, lose(4, Host::disconnect));

    // The first host formed the swarm and leads it.
    let (before, start) = lose(1, Host::power_off);
    wait_precisely("a manager to accept a write", TIMEOUT, || {
        let create = ["network", "create", "--driver", "overlay", "--subnet", "10.0.10.0/24", "after"];
        let output = side.command_on(2, &create);
        if output.succeeded() || output.stderr.contains("exist") { Ok(()) } else { Err(output) }
    });
    [power, link, start.elapsed().as_secs_f64(), until_replaced(side, (before, start))]
}

fn until_replaced(side: &dyn Orchestrator, (before, start): (Vec<String>, Instant)) -> f64 {
    wait_precisely("a replacement", TIMEOUT, || {
        let now = side.running_on(2, "web");
        let new = now.iter().filter(|id| !before.contains(id)).count();
        if new > 0 && now.len() == before.len() { Ok(()) } else { Err(format!("{new} new of {}", now.len())) }
    });
    start.elapsed().as_secs_f64()
}

/// Returns the number of tasks that are replaced while the daemon of a worker is away.
fn replaced_during(stop: fn(&Host), absence: Duration, resume: fn(&Host)) -> f64 {
    let lab = Lab::swarm("bench failover", 1, 2);
    let (manager, worker) = (lab.host(1), lab.host(3));
    manager.create_network("net", "10.0.9.0/24");
    manager.create_web(&lab, "web", "net", 3);
    stop(worker);
    std::thread::sleep(absence);
    resume(worker);
    // A new task on each node shows that the worker has its session again.
    manager.wait_nodes(3);
    manager.create_web(&lab, "afterwards", "net", 3);
    (manager.tasks("web").len() - 3) as f64
}
