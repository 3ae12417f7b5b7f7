//! The space that a history takes, its limits, and groups that change.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::disk::{Disk, MIB, sh};
use super::pair::{Pair, assert_same, complete, generation};
use crate::{Error, Mode, Point, Result, Retention, Sender, SideCopy, Thinned, points, rewind, thin};

const DAY: Duration = Duration::from_hours(24);

fn minute(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + 1000 * DAY + Duration::from_mins(number)
}

pub fn keeping_history(at_minute: u64) -> Mode {
    Mode::KeepingHistory { now: minute(at_minute) }
}

#[track_caller]
pub fn assert_rewinds_to(pair: &Pair, number: u64, expected: &Path) {
    let folder = tempfile::tempdir_in(pair.copy.parent().unwrap()).unwrap();
    let mut rewound = SideCopy::open(folder.path()).unwrap();
    rewind(&SideCopy::open(&pair.copy).unwrap(), Some(number), &mut rewound, &generation("1"), &()).unwrap();
    assert_same(expected, &rewound.data());
}

fn open(pairs: &[&Pair]) -> Vec<SideCopy> {
    pairs.iter().map(|pair| SideCopy::open(&pair.copy).unwrap()).collect()
}

fn refresh(pairs: &[&Pair], at_minute: u64) -> Result<()> {
    let sources = pairs.iter().map(|pair| pair.source.clone()).collect();
    complete(Sender::local(sources, open(pairs), keeping_history(at_minute), Arc::new(()))?, "1").map(drop)
}

fn thin_at(pairs: &[&Pair], at_minute: u64, limit_bytes: Option<u64>) -> Thinned {
    thin(&open(pairs), &Retention { now: minute(at_minute), unseen: Vec::new(), keep: DAY, limit_bytes }, &())
        .unwrap()
}

fn list(pairs: &[&Pair]) -> Vec<Point> {
    points(&Vec::from_iter(pairs.iter().map(|pair| pair.copy.clone()))).unwrap()
}

fn minutes(pair: &Pair) -> Vec<u64> {
    let since_start = |point: &Point| point.taken_at.duration_since(minute(0)).unwrap().as_secs() / 60;
    list(&[pair]).iter().map(since_start).collect()
}

/// Rewrites every second page of the first two MiB, which is half of each of their blocks.
fn scatter(pair: &Pair) {
    let table = File::options().write(true).open(pair.source.tree.join("table")).unwrap();
    for offset in (0..2 * MIB).step_by(8192) {
        table.write_all_at(&rand::random::<[u8; 4096]>(), offset).unwrap();
    }
}

#[test]
fn a_history_takes_the_pages_that_changed_and_nothing_while_none_does() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 8M /dev/urandom >table");

    for minute in 0..4 {
        scatter(&pair);
        refresh(&[&pair], 2 * minute).unwrap();
        refresh(&[&pair], 2 * minute + 1).unwrap();
    }

    assert_eq!(minutes(&pair), [0, 2, 4, 6]);
    assert!((3 * MIB..3 * MIB + MIB / 16).contains(&thin_at(&[&pair], 8, None).bytes));
}

#[test]
fn a_wipe_needs_no_room_and_outlasts_the_limit_and_the_thinning_until_its_time_is_up() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 20M /dev/urandom >large; cp -a . ../before");
    refresh(&[&pair], 0).unwrap();

    pair.sh("rm large; head -c 2M /dev/urandom >table");
    disk.fill_but(8 * MIB);
    refresh(&[&pair], 1).unwrap();
    disk.make_room();

    for minute in 2..8 {
        scatter(&pair);
        refresh(&[&pair], minute).unwrap();
    }
    assert!(thin_at(&[&pair], 8, Some(2 * MIB)).is_cut_short);
    assert!(!thin_at(&[&pair], 8, Some(100 * MIB)).is_cut_short);

    thin_at(&[&pair], 24 * 60, Some(0));
    assert_rewinds_to(&pair, list(&[&pair])[0].number, &disk.path.join("before"));

    assert_eq!(thin_at(&[&pair], 25 * 60, None).bytes, 0);
    assert_eq!(minutes(&pair), [7]);
    assert_eq!(sh(&pair.copy, "ls history"), "timeline\n");
}

#[test]
fn the_point_before_each_deletion_outlasts_the_limit() {
    let disk = Disk::new("tmpfs");
    let pair = Pair::new(&disk, &disk);
    let steps = ["head -c 6M /dev/urandom >old; head -c 3M /dev/urandom >orders", "rm old"];
    let appends = ["head -c 100K /dev/urandom >>orders"; 4];

    for (minute, script) in (0..).zip(steps.into_iter().chain(appends)) {
        pair.sh(script);
        refresh(&[&pair], minute).unwrap();
    }
    pair.sh("cp -a . ../before; rm orders");
    refresh(&[&pair], 6).unwrap();

    assert!(!thin_at(&[&pair], 7, Some(2 * MIB)).is_cut_short);
    assert_eq!(minutes(&pair), [0, 1, 2, 3, 4, 5, 6]);
    assert_rewinds_to(&pair, list(&[&pair])[5].number, &disk.path.join("before"));
}

#[test]
fn the_limit_merges_only_steps_that_overlap() {
    for (offsets, kept) in [([0, 1, 2, 3], &[0, 1, 2, 3, 4, 5][..]), ([0; 4], &[0, 1, 5][..])] {
        let disk = Disk::new("tmpfs");
        let pair = Pair::new(&disk, &disk);
        pair.sh("head -c 4M /dev/urandom | tee table >old");
        refresh(&[&pair], 0).unwrap();
        pair.sh("rm old");
        refresh(&[&pair], 1).unwrap();

        for (minute, offset) in (2..).zip(offsets) {
            pair.sh(&format!("dd if=/dev/urandom of=table bs=1M count=1 seek={offset} conv=notrunc"));
            refresh(&[&pair], minute).unwrap();
        }
        thin_at(&[&pair], 6, Some(MIB));
        assert_eq!(minutes(&pair), kept);
    }
}

#[test]
fn deletions_do_not_fill_the_disk() {
    let disk = Disk::new("ext4");
    let source = Disk::new("tmpfs");
    let pair = Pair::at(&source.path, &disk.path);
    disk.fill_but(64 * MIB);

    for minute in 0..40 {
        pair.sh(&format!("rm -f *; head -c 2M /dev/urandom >{minute}"));
        refresh(&[&pair], minute).unwrap();
        thin_at(&[&pair], minute, Some(MIB));
    }
    assert!(thin_at(&[&pair], 40, Some(MIB)).is_cut_short);
    assert!(minutes(&pair).ends_with(&[38, 39]), "{:?}", minutes(&pair));
}

#[test]
fn an_error_costs_no_point() {
    for damaged in ["history/timeline", "state", "history/*/records"] {
        let disk = Disk::new("tmpfs");
        let [db, wal] = ["db", "wal"].map(|name| Pair::at(&disk.path.join(name), &disk.path.join(name)));
        for minute in 0..4 {
            db.sh(&format!("touch {minute}"));
            wal.sh(&format!("touch {minute}"));
            refresh(&[&db, &wal], 9 + minute).unwrap();
        }

        sh(&wal.copy, &format!("for it in {damaged}; do cp $it $it.whole; truncate -s 1 $it; done"));
        let retention = Retention { now: minute(120), unseen: Vec::new(), keep: DAY, limit_bytes: Some(0) };
        thin(&open(&[&db, &wal]), &retention, &()).unwrap_err();

        sh(&wal.copy, &format!("for it in {damaged}; do mv $it.whole $it; done"));
        assert_eq!(list(&[&db, &wal]).len(), 4, "{damaged}");
    }
}

#[test]
fn a_step_without_room_fails_the_session_and_leaves_the_copy_whole() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 40M /dev/urandom >table; cp -a . ../before");
    refresh(&[&pair], 0).unwrap();

    pair.sh("truncate -s 0 table");
    disk.fill_but(8 * MIB);
    assert!(refresh(&[&pair], 1).unwrap_err().is_no_space());

    assert_eq!(minutes(&pair), [0]);
    assert_same(&disk.path.join("before"), &pair.data());
    assert!(thin_at(&[&pair], 1, None).missing_bytes > 30 * MIB);
}

#[test]
fn a_tree_is_absent_from_the_points_that_the_group_has_made_without_it() {
    let disk = Disk::new("tmpfs");
    let [db, wal] = ["db", "wal"].map(|name| Pair::at(&disk.path.join(name), &disk.path.join(name)));

    for (minute, group) in [&[&db][..], &[&db, &wal], &[&db], &[&db, &wal], &[&db]].iter().enumerate() {
        db.sh(&format!("touch {minute}"));
        refresh(group, minute as u64).unwrap();
    }

    let has_wal = Vec::from_iter(list(&[&db, &wal]).iter().map(|point| point.trees[1].is_some()));
    assert_eq!(has_wal, [false, true, false, true, false]);
}

#[test]
fn a_point_that_only_some_trees_still_have_is_not_offered() {
    let disk = Disk::new("tmpfs");
    let [db, wal] = ["db", "wal"].map(|name| Pair::at(&disk.path.join(name), &disk.path.join(name)));
    for minute in 0..3 {
        wal.sh(&format!("touch {minute}"));
        refresh(&[&db, &wal], minute).unwrap();
    }

    thin_at(&[&db], 120, None);
    assert_eq!((minutes(&wal).len(), list(&[&db, &wal]).len()), (3, 1));
}

#[test]
fn a_copy_of_the_latest_state_keeps_the_history_after_the_original_is_gone() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 1M /dev/urandom | tee removed >kept; cp -a . ../before");
    refresh(&[&pair], 0).unwrap();
    pair.sh("rm removed; echo later >>kept");
    refresh(&[&pair], 1).unwrap();

    let twin = Pair { source: pair.source.clone(), copy: disk.path.join("twin") };
    let [from, to] = &mut open(&[&pair, &twin])[..] else { unreachable!() };
    assert!(matches!(rewind(from, Some(7), to, &generation("1"), &()), Err(Error::NoSuchPoint)));
    rewind(from, None, to, &generation("1"), &()).unwrap();
    sh(&disk.path, "echo live >copy/data/kept; rm -r copy; cp -a twin survivor");

    let survivor = Pair { source: pair.source, copy: disk.path.join("survivor") };
    survivor.assert_equal();
    assert_rewinds_to(&survivor, list(&[&survivor])[0].number, &disk.path.join("before"));
}

#[test]
fn a_history_begins_with_the_generation_that_a_copy_has_and_ends_with_a_session_that_keeps_none() {
    let disk = Disk::new("tmpfs");
    let pair = Pair::new(&disk, &disk);
    pair.sh("echo old >file; cp -a . ../before");
    pair.refresh("0").unwrap();

    pair.sh("echo new >file");
    refresh(&[&pair], 0).unwrap();
    assert_rewinds_to(&pair, list(&[&pair])[0].number, &disk.path.join("before"));

    pair.refresh("2").unwrap();
    assert_eq!(list(&[&pair]), []);
}
