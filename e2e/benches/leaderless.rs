//! Measures the time without a leader when the leader is killed, cut off silently or stopped in the regular
//! way: from the last answered write to the next one. Also measures how long the clients of a leader that is
//! cut off wait for an answer.
//!
//! One client at each of three managers writes all the time, and only the answers of the two remaining
//! managers count. All settings are the defaults. Each manager returns before the next one is stopped.

#[path = "leaderless/cluster.rs"]
mod cluster;
#[path = "leaderless/probe.rs"]
mod probe;
mod writers;

use std::time::{Duration, Instant};

use cluster::{Cluster, Daemons};
use e2e::bench::etcd::Etcd;
use e2e::bench::{RUNS, SLOW_RUNS, Table, figure, median};
use e2e::docker::DockerSwarm;
use e2e::{Host, Lab};
use nix::sys::signal::Signal;
use probe::Probes;
use tokio::runtime::Runtime;

/// The pause before the leader is stopped, and after the others have a new one.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// The time limit for each wait.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Kill,
    Cut,
    HandOver,
}

/// All figures are in seconds.
#[derive(Debug, Default)]
struct Figures {
    kill: Vec<f64>,
    cut: Vec<f64>,
    hand_over: Vec<f64>,
    longest_when_cut: Vec<f64>,
}

fn main() {
    let runtime = Runtime::new().unwrap_or_else(|error| panic!("no runtime: {error}"));
    let (our_lab, etcd_lab) =
        (Lab::swarm_with_defaults("bench leaderless", 3), Lab::new("bench leaderless, etcd", 3));
    let docker_lab = Lab::new("bench leaderless, docker", 3);
    let mut clusters = [
        Cluster::new(&our_lab, Daemons::Swarmd),
        Cluster::new(&etcd_lab, Daemons::Etcd(Etcd::form(&etcd_lab))),
        Cluster::new(&docker_lab, Daemons::Docker(DockerSwarm::form(&docker_lab, 3))),
    ];
    let mut figures: [Figures; 3] = Default::default();
    for (at, runs) in [RUNS, RUNS, SLOW_RUNS].into_iter().enumerate() {
        for failure in [Failure::Kill, Failure::Cut, Failure::HandOver].repeat(runs) {
            measure(&runtime, &mut clusters[at], failure, &mut figures[at]);
        }
    }
    // Otherwise the audit at the end of the lab would ask the daemons for every object.
    our_lab.hosts().iter().for_each(Host::kill);

    report(&figures);
}

fn report(sides: &[Figures; 3]) {
    let table = Table::with_columns("failure", &["swarmd", "etcd", "Docker"]);
    let row = |what: &str, times: fn(&Figures) -> &Vec<f64>| {
        table.row(what, &sides.each_ref().map(|side| figure(median(times(side).clone()), "s")));
    };
    row("the leader is killed", |figures| &figures.kill);
    row("the leader gets SIGTERM", |figures| &figures.hand_over);
    row("the leader is cut off", |figures| &figures.cut);
    row("longest request at the leader that is cut off", |figures| &figures.longest_when_cut);
}

fn measure(runtime: &Runtime, cluster: &mut Cluster<'_>, failure: Failure, figures: &mut Figures) {
    let prefix = cluster.wait_ready(runtime);
    let leader = cluster.leader(runtime);
    let probes = Probes::start(runtime, &cluster.members(), &prefix);
    std::thread::sleep(SETTLE_TIME);
    let begun = Instant::now();
    match failure {
        Failure::Kill => cluster.stop(leader, Signal::SIGKILL),
        Failure::Cut => cluster.lab().hosts()[leader].disconnect(),
        Failure::HandOver => cluster.stop(leader, Signal::SIGTERM),
    }
    probes.wait_answer_of_others(leader, Instant::now(), TIMEOUT);
    if failure == Failure::Cut {
        // Requests that clients send there from now on count as well.
        std::thread::sleep(SETTLE_TIME * 10);
        probes.wait_no_request_since(leader, begun + SETTLE_TIME, TIMEOUT);
    }
    std::thread::sleep(SETTLE_TIME);
    let log = probes.stop(runtime);
    match failure {
        Failure::Cut => cluster.lab().hosts()[leader].reconnect(),
        Failure::Kill | Failure::HandOver => cluster.restart(leader),
    }
    let gap = log.longest_gap(leader, begun).as_secs_f64();
    match failure {
        Failure::Kill => figures.kill.push(gap),
        Failure::HandOver => figures.hand_over.push(gap),
        Failure::Cut => {
            figures.cut.push(gap);
            figures.longest_when_cut.push(log.longest_request(leader, begun).as_secs_f64());
        }
    }
}
