//! Measures what nodes do for themselves: how soon they drop a dead machine while there is no manager, whether they drop
//! live ones under load, and whether tasks resolve names without their daemon.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use e2e::bench::poll::{until_gone_from_dns, until_gone_from_load_balancing};
use e2e::bench::{RUNS, Table, grouped, median};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd, TIMEOUT, TaskProcess};
use nix::sys::signal::Signal;

const HOSTS: u8 = 3;
const NAME: &str = "tasks.web.";
/// Both systems first get to know their peers.
const SETTLING: Duration = Duration::from_secs(5);
const LOAD: Duration = Duration::from_secs(600);
const BUSY_THREADS_PER_CORE: usize = 4;
const ABSENCE: Duration = Duration::from_secs(60);
const QUERY_PAUSE: Duration = Duration::from_millis(20);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

fn main() {
    let our_lab = || Lab::quiet_swarm("bench without managers", 1, HOSTS - 1);
    let their_lab = || Lab::new("bench without managers, docker", HOSTS);

    let ours = median((0..RUNS).map(|_| lose_the_manager(&Swarmd(&our_lab()))).collect());
    let theirs = median((0..RUNS).map(|_| lose_the_manager(&DockerSwarm::form(&their_lab(), 1))).collect());

    let lab = our_lab();
    let client = start_web(&Swarmd(&lab))[1].0;
    let node = lab.host(2);
    let restart = failed_queries(client, || {
        node.terminate();
        node.start();
        std::thread::sleep(SETTLING);
    });
    let absence = failed_queries(client, || {
        node.terminate();
        std::thread::sleep(ABSENCE);
        node.start();
    });
    drop(lab);

    let their_absence = failed_queries_without_dockerd(&their_lab());
    let dropped = dropped_under_load(&our_lab());

    let table = Table::new("without managers", "Docker");
    table.compare(
        "the only manager's machine dies, until its task gets no new connection",
        "s",
        ours,
        theirs,
    );
    let row = |name: &str, ours: String, theirs: String| table.row(name, &[ours, theirs, String::new()]);
    row("backends dropped in ten minutes of full CPU load", dropped.to_string(), String::new());
    row("failed DNS queries while the daemon restarts", restart, String::new());
    row("failed DNS queries without the daemon", absence, their_absence);
}

/// Returns the task on each host, in the order of the hosts.
fn start_web(side: &dyn Orchestrator) -> Vec<(TaskProcess, std::net::Ipv4Addr)> {
    side.create_network("net", "10.0.9.0/24");
    let image = side.lab().web_image();
    let create =
        ["service", "create", "--detach", "--mode", "global", "--endpoint-mode", side.endpoint_mode()];
    side.command(&[&create[..], &["--network", "net", "--name", "web", &image]].concat()).ok();
    side.wait_running("web", HOSTS.into());

    let mut tasks = side.endpoints("web");
    tasks.sort_by_key(|(task, _)| side.lab().hosts().iter().position(|host| host.runs(*task)));
    for (task, _) in &tasks {
        task.wait_lookup("all tasks", TIMEOUT, NAME, |answer| answer.records.len() == usize::from(HOSTS));
    }
    std::thread::sleep(SETTLING);
    tasks
}

/// Returns the seconds until neither survivor uses the manager's task.
fn lose_the_manager(side: &dyn Orchestrator) -> f64 {
    let tasks = start_web(side);
    let dead = tasks[0].1.into();

    let lost = Instant::now();
    side.lab().host(1).disconnect();
    let gone = tasks[1..].iter().map(|(survivor, _)| {
        let from_dns = until_gone_from_dns(*survivor, NAME, dead);
        if side.endpoint_mode() == "vip" { until_gone_from_load_balancing(*survivor, dead) } else { from_dns }
    });
    (gone.max().expect("two hosts survive") - lost).as_secs_f64()
}

/// Queries the name while `disruption` runs. A query fails unless all tasks are in its answer within a second.
fn failed_queries(client: TaskProcess, disruption: impl FnOnce()) -> String {
    let is_over = AtomicBool::new(false);
    let query = || {
        let mut failed = 0;
        let mut sent = 0;
        while !is_over.load(Ordering::Relaxed) {
            let answer = client.lookup_once(NAME, QUERY_TIMEOUT);
            failed += usize::from(!answer.is_ok_and(|answer| answer.records.len() == usize::from(HOSTS)));
            sent += 1;
            std::thread::sleep(QUERY_PAUSE);
        }
        format!("{} of {}", grouped(failed), grouped(sent))
    };

    std::thread::scope(|scope| {
        let querying = scope.spawn(query);
        disruption();
        is_over.store(true, Ordering::Relaxed);
        querying.join().expect("queries do not panic")
    })
}

fn failed_queries_without_dockerd(lab: &Lab) -> String {
    let mut docker = DockerSwarm::form(lab, 1);
    let client = start_web(&docker)[1].0;
    // SIGTERM would stop the tasks too.
    failed_queries(client, || {
        docker.daemons_mut()[1].stop(Signal::SIGKILL);
        std::thread::sleep(SETTLING);
    })
}

/// Keeps all cores busy without a manager, and returns how often a node has logged that a task is silent.
fn dropped_under_load(lab: &Lab) -> usize {
    start_web(&Swarmd(lab));
    lab.host(1).kill();

    let end = Instant::now() + LOAD;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores * BUSY_THREADS_PER_CORE {
            scope.spawn(|| while Instant::now() < end {});
        }
    });
    lab.hosts().iter().map(|host| host.read_log().matches("so this node avoids it").count()).sum()
}
