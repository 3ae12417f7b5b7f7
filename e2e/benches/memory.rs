//! Measures the memory of a manager and a worker, idle and with tasks, and what a task costs the whole machine.

use std::fs::File;
use std::time::Duration;

use e2e::bench::{RUNS, Table, figure, median};
use e2e::docker::{CURRENT, DockerSwarm};
use e2e::{Host, Lab, Orchestrator, Swarmd, anonymous_kib, find_processes, program, resident_kib};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

const TASKS: usize = 20;
/// The number of further tasks from which the cost of one follows.
const MORE_TASKS: usize = 50;
/// The lines of `/proc/meminfo` that count memory which the kernel cannot reclaim without swap.
const IN_USE: [&str; 6] = ["AnonPages", "Shmem", "SUnreclaim", "KernelStack", "PageTables", "Percpu"];

fn main() {
    evict(&program("swarmd"));
    evict(&format!("{CURRENT}/usr/sbin/dockerd"));

    let (our_lab, their_lab) = (Lab::quiet_swarm("bench memory", 1, 1), Lab::new("bench memory, docker", 2));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    let sides = [&ours as &dyn Orchestrator, &theirs];
    sides.iter().for_each(|side| side.create_network("net", "10.0.8.0/22"));

    let table = Table::new("resident memory (anonymous part)", theirs.name());
    let compare = |what: &str, number| {
        let ours = Memory::of(our_lab.host(number), "swarmd");
        let theirs = Memory::of(their_lab.host(number), "dockerd");
        let ratio = ours.resident_mib / theirs.resident_mib;
        table.row(what, &[ours.cell(), theirs.cell(), format!("{ratio:.2}")]);
    };
    compare("idle manager", 1);
    compare("idle worker", 2);
    sides.iter().for_each(|side| start(*side, "web", TASKS));
    compare(&format!("worker with {TASKS} tasks"), 2);

    let [our_cost, their_cost] = sides.map(|side| {
        let before = sample_mib(machine_kib);
        start(side, "more", MORE_TASKS);
        (sample_mib(machine_kib) - before) / MORE_TASKS as f64
    });
    table.compare("the whole machine, for each further task", "MiB", our_cost, their_cost);
}

/// Removes a program from the page cache, so that it is read from disk as after a boot. The kernel keeps a file that was just
/// written in large folios, and maps more of it.
fn evict(program: &str) {
    let evicted = File::open(program).and_then(|file| {
        file.sync_all()?;
        Ok(posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?)
    });
    evicted.unwrap_or_else(|error| panic!("cannot evict {program}: {error}"));
}

fn start(side: &dyn Orchestrator, service: &str, replicas: usize) {
    side.create_on_host(service, "net", 2, replicas);
    side.wait_running(service, replicas);
}

struct Memory {
    resident_mib: f64,
    anonymous_mib: f64,
}

impl Memory {
    fn of(host: &Host, daemon: &str) -> Self {
        let pids = find_processes(daemon, &format!("{}/", host.folder().display()));
        let sample = |kib: fn(i32) -> Option<u64>| sample_mib(|| pids.iter().copied().filter_map(kib).sum());
        Self { resident_mib: sample(resident_kib), anonymous_mib: sample(anonymous_kib) }
    }

    fn cell(&self) -> String {
        format!("{} ({}) MiB", figure(self.resident_mib, ""), figure(self.anonymous_mib, ""))
    }
}

/// Includes shims, loggers, the containers' own processes, and the kernel's memory for their namespaces.
fn machine_kib() -> u64 {
    let info = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let fields =
        info.lines().filter_map(|line| line.split_once(':')).filter(|(name, _)| IN_USE.contains(name));
    fields.filter_map(|(_, value)| value.split_whitespace().next()?.parse::<u64>().ok()).sum()
}

/// Returns the median of `RUNS` samples, taken apart because the memory varies.
fn sample_mib(kib: impl Fn() -> u64) -> f64 {
    let sample = |_| {
        std::thread::sleep(Duration::from_millis(500));
        kib() as f64 / 1024.0
    };
    median((0..RUNS).map(sample).collect())
}
