//! Measures how many configs three managers create in a second, and how long each takes, with 1, 32 and 256
//! concurrent clients and real fsync.
//!
//! Every client has a connection of its own to each member and uses them in turn, as etcd's own client does.
//! It requests the next object once it has the answer. The systems are measured many times, briefly, and in
//! alternating order, because the speed of the machine varies. All members run all the time.

mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use e2e::bench::etcd::Etcd;
use e2e::bench::{Table, figure, median};
use e2e::docker::DockerSwarm;
use e2e::{Host, Lab, wait};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use writers::{Connection, Members};

const SPAN: Duration = Duration::from_millis(500);
const ROUNDS: usize = 20;
/// With more rounds of many clients, a fast machine would reach the limit of configs in a swarm.
const ROUNDS_OF_MANY_CLIENTS: usize = 12;
/// Docker is so far behind that a few rounds tell.
const ROUNDS_OF_DOCKER: usize = 5;
/// A turn ends early once this many objects were created.
const MOST: usize = 4_000;
const CLIENTS: [usize; 3] = [1, 32, 256];
/// Docker is not measured with more clients than this.
const MOST_OF_DOCKER: usize = 32;

/// The results of one turn.
#[derive(Clone, Copy, Debug)]
struct Figures {
    per_second: f64,
    median_ms: f64,
    percentile_99_ms: f64,
    /// CPU time of all members for each object.
    cpu_ms: f64,
}

fn main() {
    let runtime = Runtime::new().unwrap_or_else(|error| panic!("no runtime: {error}"));
    let (our_lab, etcd_lab) =
        (Lab::swarm_with_defaults("bench creates", 3), Lab::new("bench creates, etcd", 3));
    let docker_lab = Lab::new("bench creates, docker", 3);
    let (etcd, docker) = (Etcd::form(&etcd_lab), DockerSwarm::form(&docker_lab, 3));
    let sides = [Members::of_swarmd(&our_lab), Members::of_etcd(&etcd), Members::of_docker(&docker)];
    sides.iter().for_each(|side| wait_ready(&runtime, side));

    let mut figures: [[Vec<Figures>; 3]; 3] = Default::default();
    for round in 0..ROUNDS {
        for (at, clients) in CLIENTS.into_iter().enumerate() {
            let mut turns: Vec<_> = sides.iter().zip(&mut figures).collect();
            if round % 2 == 1 {
                turns.reverse();
            }
            for (side, figures) in turns {
                if round < rounds(side, clients) {
                    figures[at].push(runtime.block_on(measure(side, round, clients)));
                }
            }
        }
    }
    // Otherwise the audit at the end of the lab would ask the daemons for every object.
    our_lab.hosts().iter().for_each(Host::kill);

    report(&figures);
}

fn rounds(side: &Members, clients: usize) -> usize {
    match (side.name, clients) {
        ("docker", ..=MOST_OF_DOCKER) => ROUNDS_OF_DOCKER,
        ("docker", _) => 0,
        (_, 1) => ROUNDS,
        _ => ROUNDS_OF_MANY_CLIENTS,
    }
}

fn report([ours, etcd, docker]: &[[Vec<Figures>; 3]; 3]) {
    let cell = |turns: &[Figures], unit: &str, value: fn(&Figures) -> f64| match turns {
        [] => String::new(),
        _ => figure(median(turns.iter().map(value).collect()), unit),
    };

    let costs = Table::with_columns("CPU time of all members per object", &["swarmd", "etcd", "Docker"]);
    for (at, clients) in CLIENTS.into_iter().enumerate() {
        let cells = [ours, etcd, docker].map(|side| cell(&side[at], "ms", |turn| turn.cpu_ms));
        costs.row(&format!("clients: {clients}"), &cells);
    }

    let columns = ["swarmd", "etcd", "ratio", "Docker", "swarmd's latency", "99th percentile"];
    let rates = Table::with_columns("clients", &columns);
    for (at, clients) in CLIENTS.into_iter().enumerate() {
        let ratios = ours[at].iter().zip(&etcd[at]).map(|(ours, etcd)| ours.per_second / etcd.per_second);
        let cells = [
            cell(&ours[at], "/s", |turn| turn.per_second),
            cell(&etcd[at], "/s", |turn| turn.per_second),
            format!("{:.2}", median(ratios.collect())),
            cell(&docker[at], "/s", |turn| turn.per_second),
            cell(&ours[at], "ms", |turn| turn.median_ms),
            cell(&ours[at], "ms", |turn| turn.percentile_99_ms),
        ];
        rates.row(&clients.to_string(), &cells);
    }
}

/// Waits until each member has accepted a write.
fn wait_ready(runtime: &Runtime, side: &Members) {
    for number in 0..side.sockets.len() {
        wait(&format!("member {number} of {} to take a write", side.name), Duration::from_secs(60), || {
            runtime.block_on(async {
                let mut connection = side.connect(number).await?;
                let created = connection.create_config(&format!("first-{number}")).await;
                created.or_else(|refusal| if refusal.contains("exist") { Ok(()) } else { Err(refusal) })
            })
        });
    }
}

async fn measure(side: &Members, round: usize, clients: usize) -> Figures {
    let mut connections = Vec::new();
    for _ in 0..clients {
        connections.push(connect(side).await);
    }
    let busy = side.cpu_seconds();
    let begun = Instant::now();
    let (mut writers, requested) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)));
    for (client, connections) in connections.into_iter().enumerate() {
        writers.spawn(write(
            side.name,
            format!("c{round}-{clients}-{client}"),
            client,
            connections,
            begun + SPAN,
            Arc::clone(&requested),
        ));
    }
    let mut took = writers.join_all().await.concat();
    let (seconds, created) = (begun.elapsed().as_secs_f64(), took.len() as f64);
    let busy = side.cpu_seconds() - busy;
    took.sort();
    let at = |part: f64| took[((created * part) as usize).min(took.len() - 1)].as_secs_f64() * 1e3;
    Figures {
        per_second: created / seconds,
        median_ms: at(0.5),
        percentile_99_ms: at(0.99),
        cpu_ms: busy * 1e3 / created,
    }
}

async fn connect(side: &Members) -> Vec<Connection> {
    let mut connections = Vec::new();
    for number in 0..side.sockets.len() {
        connections.push(side.connect(number).await.unwrap_or_else(|error| panic!("{}: {error}", side.name)));
    }
    connections
}

/// Creates one object after the other until `end`, or until all clients together have requested `MOST`
/// objects. Returns how long each took.
async fn write(
    side: &str,
    prefix: String,
    client: usize,
    mut connections: Vec<Connection>,
    end: Instant,
    requested: Arc<AtomicUsize>,
) -> Vec<Duration> {
    let mut took = Vec::new();
    let members = connections.len();
    for number in 0.. {
        let begun = Instant::now();
        if begun >= end || requested.fetch_add(1, Ordering::Relaxed) >= MOST {
            break;
        }
        let created =
            connections[(client + number) % members].create_config(&format!("{prefix}-{number}")).await;
        created.unwrap_or_else(|error| panic!("{side} refused {prefix}-{number}: {error}"));
        took.push(begun.elapsed());
    }
    took
}
