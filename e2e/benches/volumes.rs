//! Measures moves, standbys and backups of volumes, beside rsync over ssh and restic alone.
//!
//! | Environment variable | Meaning |
//! |---|---|
//! | `SWARMD_VOLUMES_CASES` | some of `large small database standby history rewind xfs backup memory` |
//! | `SWARMD_VOLUMES_PERCENT` | scales all sizes, 100 by default |
//! | `SWARMD_VOLUMES_ROUNDS` | the rounds behind each median, each in a new lab, 1 by default |

#[path = "volumes/database.rs"]
mod database;
#[path = "volumes/files.rs"]
mod files;
#[path = "volumes/history.rs"]
mod history;
#[path = "volumes/site.rs"]
mod site;

use std::path::Path;

use e2e::bench::{SLOW_RUNS, Table, grouped, median, seconds};
use e2e::s3::S3;
use e2e::{peak_kib, reset_peak, resident_kib};

use self::site::{ON_XFS, Site};

const IDLE_REFRESHES: usize = 5;
const PAUSES: &str = "swarm_volume_copy_pause_seconds_count";

fn main() {
    let percent = setting("SWARMD_VOLUMES_PERCENT", 100);
    let mib = 2048 * percent / 100;
    let small_files = 2000 * percent;
    let many_files = 10_000 * percent;
    let size = format!("{} MiB", grouped(mib));
    let table = Table::new("copies of volumes", "peer");

    if let Some([ours, rsync]) = measure("large", |site| first_copy(site, |data| files::large(data, mib))) {
        table.compare(&format!("first copy of {size}, against rsync"), "s", ours, rsync);
    }
    if let Some([ours, rsync]) =
        measure("small", |site| first_copy(site, |data| files::small(data, small_files)))
    {
        let name = format!("first copy of {} small files, against rsync", grouped(small_files));
        table.compare(&name, "s", ours, rsync);
    }
    if let Some([ours, by_hand]) = measure("database", |site| database::downtime(site, mib)) {
        let name = format!("downtime of PostgreSQL with {size}, against stop, rsync, start");
        table.compare(&name, "s", ours, by_hand);
    }
    if let Some([ours, rsync, pauses]) = measure("standby", |site| refresh(site, mib)) {
        table.compare(&format!("traffic after 1% of {size} has changed, against rsync"), "MiB", ours, rsync);
        table.row(&format!("pauses in {IDLE_REFRESHES} refreshes without a change"), &[pauses.to_string()]);
    }
    if let Some([with, without, space, changed]) = measure("history", |site| history::cost(site, mib)) {
        table.compare("a refresh with history after that change, against one without", "s", with, without);
        let name =
            format!("history of {} such refreshes, against the changed bytes", history::KEPT_REFRESHES);
        table.compare(&name, "MiB", space, changed);
    }
    for (case, name) in [
        ("rewind", "a rewind over one such refresh, against a restore from a backup"),
        (ON_XFS, "the same on XFS"),
    ] {
        if let Some([rewind, restore]) = measure(case, |site| history::downtime(site, mib)) {
            table.compare(name, "s", rewind, restore);
        }
    }
    if let Some([ours, restic]) = measure("backup", |site| backup(site, mib)) {
        table.compare(&format!("first backup of {size}, against restic"), "s", ours, restic);
    }
    if let Some([sender, receiver]) = measure("memory", |site| memory(site, many_files)) {
        table.single(&format!("added memory to send {} files", grouped(many_files)), "MiB", sender);
        table.single("added memory to receive them", "MiB", receiver);
    }
}

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name)
        .map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} takes a number")))
}

/// Returns the medians of a case's figures, if the case is selected.
fn measure<const N: usize>(case: &str, round: impl Fn(&Site) -> [f64; N]) -> Option<[f64; N]> {
    if std::env::var("SWARMD_VOLUMES_CASES").is_ok_and(|selected| !selected.contains(case)) {
        return None;
    }
    let rounds = 0..setting("SWARMD_VOLUMES_ROUNDS", SLOW_RUNS);
    let rounds = Vec::from_iter(rounds.map(|_| round(&Site::new(case))));
    Some(std::array::from_fn(|figure| median(rounds.iter().map(|round| round[figure]).collect())))
}

/// No task runs, since rsync would restart none either.
fn first_copy(site: &Site, fill: impl FnOnce(&Path)) -> [f64; 2] {
    site.create_idle_service();
    site.sh("swarmctl service scale app=0");
    fill(&site.data());
    site.settle();

    // Its copy stays, because ext4 is slow to create files just after many have been removed.
    let rsync = seconds(|| site.rsync(""));
    let ours = seconds(|| site.move_volume());
    [ours, rsync]
}

/// Returns the traffic of both sides, and the number of needless pauses.
fn refresh(site: &Site, mib: usize) -> [f64; 3] {
    site.create_idle_service();
    files::large(&site.data(), mib);
    site.rsync("");
    site.sh("swarmctl volume update --standby 1 --every 1h data");
    site.wait_for_standby();

    files::change_one_percent(&site.data());
    let rsync = site.traffic_mib(|| site.rsync("--inplace --ignore-times"));
    let ours = site.traffic_mib(|| site.refresh_now());

    let pauses = || site.metric(PAUSES).expect("the first refresh has paused the task");
    let before = pauses();
    (0..IDLE_REFRESHES).for_each(|_| site.wait_for_refresh());
    [ours, rsync, pauses() - before]
}

/// Both sides create their repository.
fn backup(site: &Site, mib: usize) -> [f64; 2] {
    let s3 = S3::start(&site.lab);
    s3.add_target(site.source(), "offsite");
    site.create_idle_service();
    files::large(&site.data(), mib);
    site.settle();

    let keys = S3::CREDENTIALS.replace('\n', " ");
    let options = format!("--quiet --cache-dir /srv/cache --repo {}-alone", s3.url());
    let restic = format!("env -i PATH=\"$PATH\" {keys} RESTIC_PASSWORD=lab restic {options}");
    let alone =
        seconds(|| drop(site.sh(&format!("{restic} init; {restic} backup {}", site.data().display()))));
    site.settle();

    let ours = seconds(|| drop(site.sh("swarmctl backup create --volume data")));
    [ours, alone]
}

/// Returns how far each daemon's peak during a move exceeds its size before.
fn memory(site: &Site, count: usize) -> [f64; 2] {
    site.create_idle_service();
    files::empty(&site.data(), count);

    let daemons = [site.source(), site.target()].map(|host| {
        reset_peak(host.pid());
        (host.pid(), resident_kib(host.pid()).expect("the daemon runs"))
    });
    site.move_volume();
    daemons
        .map(|(pid, before)| peak_kib(pid).expect("the daemon runs").saturating_sub(before) as f64 / 1024.0)
}
