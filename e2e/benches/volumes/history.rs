//! The cost of a standby's history, and the time that a rewind takes.

use std::time::{Duration, Instant};

use e2e::bench::{median, seconds};
use e2e::s3::S3;
use e2e::{wait, wait_precisely};

use crate::files;
use crate::site::{LONG, Site};

const TIMED_REFRESHES: usize = 5;
pub const KEPT_REFRESHES: usize = 60;

/// Returns the seconds of a refresh with and without a history, and the MiB that the history takes and that have changed.
pub fn cost(site: &Site, mib: usize) -> [f64; 4] {
    protect(site, mib);
    let timed = |keep: &str| {
        site.sh(&format!("swarmctl volume update --keep-history {keep} data"));
        median((0..TIMED_REFRESHES).map(|_| timed_refresh(site)).collect())
    };
    let without = timed("0");
    let with = timed("24h");

    let points = || site.sh("swarmctl volume history --quiet data").lines().count();
    let before = history_mib(site);
    site.sh("swarmctl volume update --every 1s data");
    for _ in 0..KEPT_REFRESHES {
        let earlier = points();
        files::change_one_percent(&site.data());
        wait("the next point", LONG, || if points() > earlier { Ok(()) } else { Err("there is none") });
        site.wait_for_refresh();
    }
    [with, without, history_mib(site) - before, (KEPT_REFRESHES * mib) as f64 / 100.0]
}

/// Returns the seconds from the command until the task runs on the earlier data: for a rewind, and for a restore.
pub fn downtime(site: &Site, mib: usize) -> [f64; 2] {
    let s3 = S3::start(&site.lab);
    s3.add_target(site.source(), "offsite");
    protect(site, mib);
    site.sh("swarmctl backup create --volume data");

    let before = site.sh("date +%s.%N");
    timed_refresh(site);
    site.settle();
    let rewind =
        seconds(|| drop(site.sh(&format!("swarmctl volume revert --force --to {} data", before.trim()))));

    // The copy for the next standby must not slow the restore down.
    site.sh("swarmctl volume update --standby 0 data");
    site.settle();
    [rewind, seconds(|| drop(site.sh("swarmctl backup restore --force --volume data")))]
}

fn protect(site: &Site, mib: usize) {
    site.create_idle_service();
    files::large(&site.data(), mib);
    site.settle();
    site.sh("swarmctl volume update --standby 1 --every 1h data");
    site.wait_for_standby();
}

fn timed_refresh(site: &Site) -> f64 {
    site.settle();
    files::change_one_percent(&site.data());
    site.settle();

    let called = Instant::now();
    site.sh("swarmctl volume update --every 1s data");
    // The page of metrics may be a second old. This age is rounded down, but the previous refresh is long past.
    wait_precisely("a refresh", LONG, || {
        let age = site.sh("swarmctl volume standby ls --format '{{.Age}}'");
        proto::units::parse_duration(age.trim())
            .filter(|age| *age <= called.elapsed().max(Duration::from_secs(1)))
            .ok_or(age)
    });
    let took = called.elapsed();

    site.sh("swarmctl volume update --every 1h data");
    took.as_secs_f64()
}

fn history_mib(site: &Site) -> f64 {
    let copies = site.target().data_root().join("volumes/.copies");
    let script = format!(
        "du --total --summarize -k {0}/*/history {0}/*/meta/history | tail -1 | cut -f1",
        copies.display()
    );
    let kib: f64 = site.target().sh_within(LONG, &script).ok().trim().parse().expect("du prints a number");
    kib / 1024.0
}
