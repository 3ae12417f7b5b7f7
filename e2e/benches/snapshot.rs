//! Measures a store with 100,000 objects: how fast the last ones are created compared with the first ones,
//! how long writes wait while managers build snapshots, and what it takes to save the state, to restore it,
//! and to bring it to a manager that joins.
//!
//! etcd is measured with as many keys, where it has a counterpart.

#[path = "snapshot/bulk_create.rs"]
mod bulk_create;
mod writers;

use std::fs;
use std::time::Duration;

use bulk_create::BulkCreate;
use e2e::bench::etcd::Etcd;
use e2e::bench::{Table, figure, grouped, is_study, seconds};
use e2e::{Host, Lab, peak_kib, reset_peak, resident_kib, wait, wait_precisely};
use tokio::runtime::Runtime;
use writers::Members;

const OBJECTS: usize = 100_000;
const CLIENTS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(120);

fn main() {
    let runtime = Runtime::new().unwrap_or_else(|error| panic!("no runtime: {error}"));
    let mut lab = Lab::swarm_with_defaults("bench snapshot", 3);
    // One host joins later, and one restores the swarm from the saved snapshot.
    lab.add_host();
    lab.add_host();
    let etcd_lab = Lab::new("bench snapshot, etcd", 3);
    let etcd = Etcd::form(&etcd_lab);
    let (managers, theirs) = (&lab.hosts()[..3], Members::of_etcd(&etcd));
    wait("etcd to accept a write", TIMEOUT, || {
        runtime.block_on(async { theirs.connect(0).await?.create("first").await })
    });

    let table = Table::new(&format!("{} objects", grouped(OBJECTS)), "etcd");
    let building = || managers.iter().any(is_building);
    let ours = BulkCreate::run(&runtime, &Members::of_hosts(managers), OBJECTS, CLIENTS, building);
    let other = BulkCreate::run(&runtime, &theirs, OBJECTS, CLIENTS, || false);
    table.compare("the first tenth is created", "/s", ours.first_tenth, other.first_tenth);
    table.compare("the last tenth is created", "/s", ours.last_tenth, other.last_tenth);
    table.compare("longest time without an answer", "ms", ours.longest_gap_ms, other.longest_gap_ms);
    if is_study() {
        table.single("the same, while a manager builds a snapshot", "ms", ours.longest_gap_while_building_ms);
        table.single("share of the time in which one does", "%", ours.building_percent);
    }

    let memory = managers.iter().map(|host| mebibytes(resident_kib(host.pid()))).fold(0.0, f64::max);
    let theirs_memory = etcd.pids().into_iter().map(|pid| mebibytes(resident_kib(pid))).fold(0.0, f64::max);
    table.compare("resident memory of a member", "MiB", memory, theirs_memory);

    save(&runtime, &table, &managers[0], &theirs);
    join(&runtime, &table, &lab);
    managers.iter().chain([lab.host(4)]).for_each(Host::kill);
    restore(&runtime, &table, &lab);
    lab.host(5).kill();
}

/// A snapshot that is being written has the suffix `.tmp`.
fn is_building(host: &Host) -> bool {
    let entries = fs::read_dir(host.raft_folder()).into_iter().flatten().flatten();
    let mut names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.any(|name| name.starts_with("snapshot") && name.ends_with(".tmp"))
}

fn time_and_size(seconds: f64, mebibytes: f64) -> String {
    format!("{} ({})", figure(seconds, "s"), figure(mebibytes, "MiB"))
}

fn mebibytes(kib: Option<u64>) -> f64 {
    kib.unwrap_or_default() as f64 / 1024.0
}

fn file(host: &Host) -> String {
    // The file is next to the hosts' folders, because another host restores it.
    host.folder().with_file_name("snapshot").display().to_string()
}

fn save(runtime: &Runtime, table: &Table, host: &Host, etcd: &Members) {
    let (pid, file) = (host.pid(), file(host));
    let before = mebibytes(resident_kib(pid));
    reset_peak(pid);
    let took =
        seconds(|| drop(host.sh(&format!("swarmctl swarm snapshot save --no-encryption {file}")).ok()));
    let bytes = fs::metadata(&file).map_or(0, |data| data.len());
    let mut their_bytes = 0;
    let theirs = seconds(|| their_bytes = runtime.block_on(etcd.snapshot_bytes()));

    let cells = [
        time_and_size(took, bytes as f64 / f64::from(1 << 20)),
        time_and_size(theirs, their_bytes as f64 / f64::from(1 << 20)),
        format!("{:.2}", took / theirs),
    ];
    table.row("saving a snapshot (its size)", &cells);
    if is_study() {
        table.single("further memory for saving it", "MiB", mebibytes(peak_kib(pid)) - before);
    }
}

/// Measures how long an empty manager takes from joining to its first write, before which it must have all
/// earlier ones.
fn join(runtime: &Runtime, table: &Table, lab: &Lab) {
    let (first, host) = (lab.host(1), lab.host(4));
    host.launch_with_defaults();
    host.wait_ready();
    let token = first.token("manager");
    let took = seconds(|| {
        host.join(&token, first).ok();
        take_write(runtime, host, "joined");
    });

    let cell = time_and_size(took, mebibytes(peak_kib(host.pid())));
    table.row("a new manager gets all objects (peak memory)", &[cell]);
}

fn restore(runtime: &Runtime, table: &Table, lab: &Lab) {
    let host = lab.host(5);
    host.launch_with_defaults();
    host.wait_ready();
    let addr = host.addr().to_string();
    let took = seconds(|| {
        host.sh(&format!("swarmctl swarm snapshot restore --advertise-addr {addr} {}", file(host))).ok();
        take_write(runtime, host, "restored");
    });

    let cell = time_and_size(took, mebibytes(peak_kib(host.pid())));
    table.row("a restore, until the first write (peak memory)", &[cell]);
}

fn take_write(runtime: &Runtime, host: &Host, name: &str) {
    let group = Members::of_hosts(std::slice::from_ref(host));
    wait_precisely(&format!("{} to take a write", host.name()), TIMEOUT, || {
        runtime.block_on(async { group.connect(0).await?.create(name).await })
    });
}
