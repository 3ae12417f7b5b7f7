//! Measures what operators do with services every day, on three hosts.
//!
//! Commands run with `--detach` and the benchmark watches the tasks, since Docker's client waits five seconds more than it needs.

use std::collections::BTreeSet;

use e2e::bench::{RUNS, SLOW_RUNS, Table, median, seconds};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd, TIMEOUT, wait_precisely};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const NETWORK: &str = "net";
const LINES: usize = 100_000;

type Sides<'a> = [&'a dyn Orchestrator; 2];
/// Takes the number of the round, and returns the measured seconds.
type Operation = fn(&dyn Orchestrator, usize) -> f64;

fn main() {
    let (our_lab, their_lab) = (Lab::swarm("bench services", 1, 2), Lab::new("bench services, docker", 3));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    let sides: Sides<'_> = [&ours, &theirs];
    for side in sides {
        side.create_network(NETWORK, "10.0.8.0/22");
        // Tasks that have ended would make the lists longer from run to run.
        run(side, "swarm update --task-history-limit 1");
        // The first service pulls the image, so it is not measured.
        side.create("warm", NETWORK, 3);
        side.wait_running("warm", 3);
        side.remove("warm");
    }

    let table = Table::new("operation", theirs.name());
    let slow = |name: &str, flags: &str, replicas, operation: Operation| {
        let [ours, theirs] = measure(sides, [RUNS, SLOW_RUNS], flags, replicas, operation);
        table.compare(name, "s", ours, theirs);
    };
    slow("rolling update of 30 replicas, 5 at a time", "--update-parallelism 5 IMAGE", 30, rolling_update);
    slow("scale from 1 to 50 and back", "IMAGE", 1, scale);
    // Docker moves all tasks at once, whatever the parallelism is.
    slow("drain of 20 tasks, all at once", "--update-parallelism 0 IMAGE", 0, drain);

    let quick = |name: &str, flags: &str, replicas, operation: Operation| {
        let [ours, theirs] = measure(sides, [RUNS, RUNS], flags, replicas, operation);
        table.compare(name, "ms", 1e3 * ours, 1e3 * theirs);
    };
    let writer = format!("--constraint H3 IMAGE sh -c seq${{IFS}}{LINES};sleep${{IFS}}1d");
    quick("replacement of a killed task, without restart delay", "--restart-delay 0s IMAGE", 1, replacement);
    quick("a new secret of 500 KB, until three nodes run tasks with it", "IMAGE", 0, secret);
    quick("`service logs` of 100,000 lines", &writer, 1, logs);
    quick("`exec` of `true`", "--constraint H3 IMAGE", 1, exec);
}

/// Returns the median seconds of an operation on a new service, for each side with its number of runs.
fn measure(
    sides: Sides<'_>,
    runs: [usize; 2],
    flags: &str,
    replicas: usize,
    operation: Operation,
) -> [f64; 2] {
    [0, 1].map(|at| {
        let side = sides[at];
        create(side, &format!("--replicas {replicas} {flags}"));
        side.wait_running("web", replicas);

        let times = (0..runs[at]).map(|round| operation(side, round)).collect();
        side.remove("web");
        median(times)
    })
}

fn run(side: &dyn Orchestrator, line: &str) -> String {
    side.command(&Vec::from_iter(line.split_whitespace())).ok()
}

/// In `rest`, `IMAGE` stands for the test image, and `H3` for the constraint of that host.
fn create(side: &dyn Orchestrator, rest: &str) {
    let rest = rest.replace("IMAGE", &side.lab().web_image()).replace("H3", &side.constraint(3));
    run(
        side,
        &format!(
            "service create --detach --name web --endpoint-mode dnsrr --network {NETWORK} --stop-grace-period 2s {rest}"
        ),
    );
}

/// Measures from `change` until as many other tasks run as did before.
fn until_replaced(side: &dyn Orchestrator, change: impl FnOnce()) -> f64 {
    let before = BTreeSet::from_iter(side.running("web"));
    seconds(|| {
        change();
        wait_precisely("all tasks to be replaced", TIMEOUT * 5, || {
            let new = side.running("web").iter().filter(|id| !before.contains(*id)).count();
            if new == before.len() { Ok(()) } else { Err(format!("{new} are")) }
        });
    })
}

fn rolling_update(side: &dyn Orchestrator, round: usize) -> f64 {
    until_replaced(side, || drop(run(side, &format!("service update --detach --env-add ROUND={round} web"))))
}

fn scale(side: &dyn Orchestrator, _: usize) -> f64 {
    let before = side.containers();
    seconds(|| {
        run(side, "service scale --detach web=50");
        side.wait_running("web", 50);
        run(side, "service scale --detach web=1");
        wait_precisely("the containers to go", TIMEOUT * 5, || match side.containers() {
            left if left <= before => Ok(()),
            left => Err(format!("{left} are left")),
        });
    })
}

fn drain(side: &dyn Orchestrator, _: usize) -> f64 {
    let set = |number: usize, availability: &str| {
        let constraint = side.constraint(number);
        let node = constraint.rsplit('=').next().unwrap_or_default();
        run(side, &format!("node update --availability {availability} {node}"));
    };
    [1, 2].into_iter().for_each(|number| set(number, "pause"));
    run(side, "service scale --detach web=20");
    side.wait_running("web", 20);
    [1, 2].into_iter().for_each(|number| set(number, "active"));
    let took = until_replaced(side, || set(3, "drain"));
    set(3, "active");
    run(side, "service scale --detach web=0");
    wait_precisely("no task to run", TIMEOUT, || {
        let states = run(side, "service ps --format {{.CurrentState}} web");
        if states.contains("Running") { Err(states) } else { Ok(()) }
    });
    took
}

/// Each round has a new task, since the delay of swarmd grows with failures in a row.
fn replacement(side: &dyn Orchestrator, round: usize) -> f64 {
    rolling_update(side, round);
    let victim = Pid::from_raw(side.endpoints("web")[0].0.pid);
    until_replaced(side, || {
        kill(victim, Signal::SIGKILL).unwrap_or_else(|error| panic!("no victim: {error}"));
    })
}

fn secret(side: &dyn Orchestrator, round: usize) -> f64 {
    let (file, image) = (side.lab().folder().join("secret"), side.lab().web_image());
    std::fs::write(&file, vec![b'x'; 500_000])
        .unwrap_or_else(|error| panic!("cannot write the secret: {error}"));
    let took = seconds(|| {
        run(side, &format!("secret create large{round} {}", file.display()));
        run(
            side,
            &format!("service create --detach --name reader --mode global --secret large{round} {image}"),
        );
        side.wait_running("reader", 3);
    });
    side.remove("reader");
    took
}

fn logs(side: &dyn Orchestrator, _: usize) -> f64 {
    wait_precisely("the task to have written its lines", TIMEOUT, || {
        let output = side.command(&["service", "logs", "web"]);
        let count = output.stdout.lines().count();
        if count == LINES { Ok(output.took.as_secs_f64()) } else { Err(format!("it has {count}")) }
    })
}

/// swarmd goes through its manager to the task's node. Docker cannot, so its client talks to that node.
fn exec(side: &dyn Orchestrator, _: usize) -> f64 {
    let output = if side.name() == "swarmd" {
        side.command(&["task", "exec", "web", "--", "true"])
    } else {
        side.command_on(3, &["exec", &format!("web.1.{}", side.running("web")[0]), "true"])
    };
    assert!(output.succeeded(), "{output}");
    output.took.as_secs_f64()
}
