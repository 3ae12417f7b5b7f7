//! Plays the table in `docs/internals/data-table.md`: all kinds of volume against all that can happen to a task.
//!
//! A test is one row with one client. It runs a service of each kind on h2, while the other workers are idle, so the scheduler
//! would take a task away that nothing holds.

mod clients;
mod happening;
mod kind;
mod outcome;

use std::fs;
use std::path::Path;
use std::time::Duration;

use robustness::{Node, Swarm as _, WORKERS};

use crate::plugin::Plugin;
use crate::session::{NOTICING_TIME, Session, simulate};
use clients::{Client, Workload};
use happening::Happening;
use kind::Kind;
use outcome::{Overlaps, Witness};

const PAGE: &str = include_str!("../../../../docs/internals/data-table.md");

/// The node on which the tasks begin.
const HOME: Node = Node(2);
/// The node of the second replica of [`Kind::Copies`].
const NEIGHBOUR: Node = Node(3);
const STARTING_TIME: Duration = Duration::from_secs(10);

/// Defines a module for each row, with a test for each client.
macro_rules! rows {
    ($($row:ident: $happening:ident, $title:literal, { $($(#[$tier:meta])? $test:ident: $client:ident),+ })+) => {
        const TITLES: &[&str] = &[$($title),+];

        $(mod $row {
            use super::*;

            $(
                #[test]
                $(#[$tier])?
                fn $test() {
                    simulate(|session| play(session, $title, Happening::$happening, Client::$client));
                }
            )+
        })+
    };
}

// `make robustness` also runs the ignored ones.
rows! {
    update: Update, "update", { service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    rollback: Rollback, "rollback", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    crash: Crash, "crash", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    crash_without_managers: CrashWithoutManagers, "crash without managers", { #[ignore] service: Service, #[ignore] stack: Stack, docker: Docker }
    daemon_restart: DaemonRestart, "daemon restart", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    scale_to_zero: ScaleToZero, "scale to 0 and back", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    recreation: Recreation, "remove and create", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    rebalance: Rebalance, "rebalance", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    constraint: Constraint, "changed constraint", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    renamed_volume: RenamedVolume, "renamed volume", { service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    renamed_service: RenamedService, "renamed service", { stack: Stack, #[ignore] docker: Docker }
    drain: Drain, "drain", { #[ignore] service: Service, stack: Stack, #[ignore] docker: Docker }
    reboot: Reboot, "reboot", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    dead_node: DeadNode, "dead node", { service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    partition: Partition, "partition", { #[ignore] service: Service, #[ignore] stack: Stack, docker: Docker }
    node_removal: NodeRemoval, "node rm", { #[ignore] service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
    leave: Leave, "swarm leave", { service: Service, #[ignore] stack: Stack, #[ignore] docker: Docker }
}

#[test]
fn the_page_has_no_cell_that_is_not_played() {
    let table = table();
    assert_eq!(table[0][1..], Kind::ALL.map(Kind::name));
    assert_eq!(Vec::from_iter(table[2..].iter().map(|row| row[0])), TITLES);
}

/// The cells of the page's first table.
fn table() -> Vec<Vec<&'static str>> {
    let lines = PAGE.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| !line.is_empty());
    lines.map(|line| line.trim_matches('|').split('|').map(str::trim).collect()).collect()
}

fn expected(title: &str, kind: Kind) -> &'static str {
    let table = table();
    let column = table[0].iter().position(|name| *name == kind.name()).unwrap();
    table.iter().find(|row| row[0] == title).unwrap()[column]
}

fn play(session: &mut Session, title: &str, happening: Happening, client: Client) {
    equip_machines(session);
    let mut workloads = start(session, happening, client);
    let mut witnesses = Vec::from_iter(workloads.iter().map(|workload| Witness::write(session, workload)));
    session.wait(NOTICING_TIME);
    let overlaps = Overlaps::watch(&session.swarm);

    session.note(format_args!("# {title}"));
    happening.begin(session, &mut workloads);
    session.wait(NOTICING_TIME);
    session.run("task ls --no-trunc");
    for (witness, workload) in witnesses.iter_mut().zip(&workloads) {
        witness.observe(session, workload, happening);
    }

    happening.end(session, &mut workloads);
    session.wait(NOTICING_TIME);
    session.run("task ls --no-trunc");

    let mut wrong = Vec::new();
    for (witness, workload) in witnesses.iter().zip(&workloads) {
        let expected = expected(title, workload.kind);
        let outcome = witness.conclude(session, workload, &overlaps);
        if !outcome.is(expected) {
            wrong.push(format!("{}: {outcome:?} instead of \"{expected}\"", workload.kind.name()));
        }
    }
    assert!(wrong.is_empty(), "wrong cells in {title}, with {client:?}:\n  {}", wrong.join("\n  "));
}

fn equip_machines(session: &Session) {
    let swarm = &session.swarm;
    swarm.keep_ticking();

    for machine in WORKERS.map(|node| swarm.machine(node)) {
        // Containers then take their grace period to stop, in which an overlap shows.
        machine.runtime.ignore_stop();
        machine.runtime.declare_volume(kind::IMAGE_WITH_VOLUME, Path::new(kind::DATA_PATH));

        let socket = |name| machine.data_root.join(format!("plugins/{name}.sock"));
        let local = Plugin { scope: "local", volumes: machine.data_root.join(kind::LOCAL_PLUGIN) };
        let global = Plugin { scope: "global", volumes: swarm.shared_folder().join(kind::GLOBAL_PLUGIN) };
        swarm.spawn(local.listen(&socket(kind::LOCAL_PLUGIN)));
        swarm.spawn(global.listen(&socket(kind::GLOBAL_PLUGIN)));
    }
    for is_renamed in [false, true] {
        fs::create_dir(kind::host_path(&session.host_paths, is_renamed)).unwrap();
    }
}

fn start(session: &mut Session, happening: Happening, client: Client) -> Vec<Workload> {
    let workload = |kind| Workload::new(kind, client, happening.replicas(kind));
    let mut workloads = Vec::from_iter(Kind::ALL.into_iter().filter(|it| *it != Kind::Copies).map(workload));

    session.wait(STARTING_TIME);
    session.schedule_on(&[HOME]);
    workloads.iter().for_each(|workload| workload.create(session));
    session.wait(STARTING_TIME);

    if client != Client::Stack {
        session.schedule_on(&[HOME, NEIGHBOUR]);
        let copies = workload(Kind::Copies);
        copies.create(session);
        workloads.push(copies);
        session.wait(STARTING_TIME);
    }
    session.schedule_on(&WORKERS);
    workloads
}
