//! Plays random histories and fixed scripts on a simulated swarm: the real manager, workers and `swarmctl` in one process, in paused time.
//!
//! Only containers, the kernel's networking, Raft and restic are stand-ins. Each run gets a process of its own, since it
//! replaces the process's clock, randomness and output.

#![allow(clippy::unwrap_used, reason = "tests")]

mod host;
mod kernel;
mod local_api;
mod network;
mod node;
mod plugin;
mod scripts;
mod session;
mod storage;
mod swarm;
mod table;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs, thread};

use parking_lot::Mutex;
use robustness::{Invariant, Report, Step, Violation};

/// The directory of the history that a child process plays.
const FOLDER: &str = "SWARMD_ROBUSTNESS_FOLDER";

#[test]
fn a_few_histories_keep_the_invariants() {
    search(0..6, 1);
}

#[test]
#[ignore = "make robustness"]
fn many_histories_keep_the_invariants() {
    let seeds = env::var("SEEDS").unwrap();
    let (first, end) = seeds.split_once("..").expect("SEEDS is <first>..<end>");
    search(first.parse().unwrap()..end.parse().unwrap(), thread::available_parallelism().unwrap().get());
}

#[test]
#[ignore = "the other tests start it"]
fn child() {
    let Some(folder) = env::var_os(FOLDER) else { return };
    let folder = Path::new(&folder);
    let (seed, steps): (u64, Vec<Step>) =
        serde_json::from_slice(&fs::read(folder.join("steps")).unwrap()).unwrap();

    host::isolate(seed, folder);
    let mut swarm = swarm::Simulation::start(folder);
    let report = robustness::play(&mut swarm, &steps);
    fs::write(folder.join("report"), serde_json::to_vec(&report).unwrap()).unwrap();
    std::process::exit(0);
}

/// Prints the first failure of each kind, shrunk. A single seed also prints its whole history.
fn search(seeds: Range<u64>, threads: usize) {
    let without = env::var("WITHOUT").unwrap_or_default();
    let is_wanted = |step: &Step| !without.split(',').any(|name| name == format!("{:?}", step.action));
    let is_single = seeds.end == seeds.start + 1;

    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().next();
    let failures = Mutex::new(BTreeMap::<String, Vec<u64>>::new());
    let work = || {
        while let Some(seed) = next_seed() {
            let steps = Vec::from_iter(robustness::generate(seed).into_iter().filter(is_wanted));
            let report = play(seed, &steps);
            if is_single {
                println!("The whole history:\n{report}");
            }
            let Some(kind) = report.violation.as_ref().map(Violation::kind) else { continue };

            println!("Seed {seed} fails: {kind}");
            failures.lock().entry(kind.clone()).or_default().push(seed);
            if failures.lock()[&kind][0] == seed && env::var_os("NO_SHRINKING").is_none() {
                println!("Seed {seed}, shrunk:\n{}", shrink(seed, steps, report, &kind));
            }
        }
    };
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));

    let failures = failures.into_inner();
    assert!(failures.is_empty(), "these seeds fail: {failures:#?}");
}

fn shrink(seed: u64, steps: Vec<Step>, mut shortest: Report, kind: &str) -> Report {
    robustness::shrink(steps, |steps| {
        let report = play(seed, steps);
        let fails = report.violation.as_ref().is_some_and(|violation| violation.kind() == kind);
        if fails {
            shortest = report;
        }
        fails
    });
    shortest
}

fn play(seed: u64, steps: &[Step]) -> Report {
    let folder = host::new_folder();
    fs::write(folder.path().join("steps"), serde_json::to_vec(&(seed, steps)).unwrap()).unwrap();

    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "child", "--ignored", "--nocapture"]).env(FOLDER, folder.path());
    let status = child.stdin(Stdio::null()).stdout(Stdio::null()).status().unwrap();

    match fs::read(folder.path().join("report")) {
        Ok(report) => serde_json::from_slice(&report).unwrap(),
        Err(_) => {
            let panic = fs::read_to_string(folder.path().join(host::PANIC)).unwrap_or_default();
            let detail = format!("The simulation has ended with {status}. {panic}");
            let transcript = steps.iter().map(|step| format!("{step:?}")).collect();
            let check = panic.lines().next().unwrap_or_default().to_owned();
            let violation = Violation { invariant: Invariant::KeepsRunning, check, after: None, detail };
            Report { transcript, violation: Some(violation) }
        }
    }
}
