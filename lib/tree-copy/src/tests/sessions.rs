//! The data that a session reads, sends and stores.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use super::disk::{Disk, MIB, sh};
use super::pair::{Pair, complete, far_future, generation};
use crate::{Error, Mode, Observer, Progress, SideCopy};

#[test]
fn only_changed_files_are_read_and_only_changed_blocks_are_sent() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 8M /dev/urandom | tee cold > hot");
    pair.refresh("0").unwrap();

    let hot = File::options().write(true).open(pair.source.tree.join("hot")).unwrap();
    for round in 1..10 {
        (0..20).for_each(|page| hot.write_all_at(&[round; 4096], page * 101 * 4096).unwrap());
        let report = pair.refresh("1").unwrap();
        assert_eq!((report.read_bytes, report.sent_bytes), (8 * MIB, 20 * 8192));
    }
    pair.sh("touch cold");
    assert_eq!(pair.refresh("2").unwrap().sent_bytes, 0);

    let idle = pair.refresh("3").unwrap();
    assert_eq!((idle.passes, idle.read_bytes, idle.changes), (1, 0, 0));
    assert_eq!(pair.generation().unwrap(), "3");
    assert!(crate::measure(&pair.source.work, &()).unwrap().bytes < 16 * MIB / 100);
    pair.assert_equal();
}

#[test]
fn without_valid_stamps_all_is_read_and_nothing_is_sent() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("mkdir a; head -c 1M /dev/urandom > a/file");
    pair.refresh("1").unwrap();

    for script in [
        "rm -r work",
        "truncate -s -1 work/*.index",
        "truncate -s -1 work/*.hashes",
        "echo damage 1<> copy/state",
        "mv tree old; mkdir tree; mv old/a tree",
        "rm -r copy; mkdir copy; cp -a tree copy/data",
    ] {
        sh(&disk.path, script);
        let report = pair.refresh("1").unwrap();
        assert_eq!((report.read_bytes, report.sent_bytes), (MIB, 0), "{script}");
        pair.assert_equal();
    }
}

#[test]
fn a_sealed_tree_is_a_durable_generation_until_it_is_taken_away() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    let mut copy = SideCopy::open(&pair.copy).unwrap();
    assert!(matches!(SideCopy::open(&pair.copy), Err(Error::Busy { .. })));
    fs::write(copy.data().join("file"), "restored").unwrap();
    copy.seal(&generation("1")).unwrap();
    drop(copy);

    disk.cut_power();
    assert_eq!(pair.generation().unwrap(), "1");
    assert_eq!(sh(&pair.copy, "cat data/file; mv data ../live"), "restored");
    assert_eq!(pair.generation(), None);
}

#[derive(Default)]
struct CancelAt6Mib(AtomicBool);

impl Observer for CancelAt6Mib {
    fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn progress(&self, progress: Progress) {
        self.0.store(progress.sent_bytes >= 6 * MIB, Ordering::Relaxed);
    }
}

#[test]
fn a_first_copy_resumes_within_a_file() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("head -c 8M /dev/urandom > file");

    let result = pair.remote(Mode::Journalled, CancelAt6Mib::default(), |sender| complete(sender, "1"));
    assert!(matches!(result, Err(Error::Cancelled)));
    assert_eq!(pair.generation(), None);

    assert_eq!(pair.refresh("1").unwrap().sent_bytes, 2 * MIB);
    disk.cut_power();
    pair.assert_equal();
}

#[test]
fn a_local_copy_shares_its_blocks() {
    for file_system in ["xfs", "btrfs"] {
        let disk = Disk::new(file_system);
        let pair = Pair::new(&disk, &disk);
        pair.sh("head -c 20M /dev/urandom > file");
        pair.settle();
        disk.fill_but(10 * MIB);

        complete(pair.local(Mode::InPlace, ()), "1").unwrap();
        pair.assert_equal();
    }
}

#[test]
fn a_full_disk_leaves_the_old_generation() {
    let disks = ["ext4", "ext4"].map(Disk::new);
    let pair = Pair::new(&disks[0], &disks[1]);
    pair.sh("head -c 8M /dev/urandom > file");
    pair.refresh("1").unwrap();

    // The space ends before the pass, in the journal, and before the replay.
    for (size, free) in [(16, 12), (8, 4), (8, 12)] {
        pair.sh(&format!("head -c {size}M /dev/urandom > file"));
        disks[1].fill_but(free * MIB);
        let error = pair.refresh("2").unwrap_err();
        assert!(error.is_no_space() && error.to_string().contains("not enough space"), "{error}");
        assert_eq!(sh(&pair.copy, "ls"), "data\nstate\n");
        assert_eq!(pair.generation().unwrap(), "1");
        disks[1].make_room();
    }

    disks[0].fill_but(MIB);
    assert!(pair.local(Mode::InPlace, ()).capture(far_future()).unwrap_err().is_no_space());
    pair.refresh("2").unwrap();
    pair.assert_equal();
}
