//! Trees that change in ways that are hard to notice, or at the worst moment.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::Once;
use std::time::Instant;

use super::disk::{Disk, MIB, sh};
use super::pair::{OnProgress, Pair, assert_same, complete, far_future, generation};
use crate::{Error, Mode, Observer, Progress};

const MAPPED_WRITER: &str = "
import mmap, os, sys
page = mmap.mmap(os.open('mapped', os.O_RDWR), 0)
for _ in sys.stdin:
    page[0] += 1
    print(flush=True)";

#[test]
fn repeated_writes_to_a_mapped_page_are_noticed() {
    for file_system in ["ext4", "xfs", "btrfs", "tmpfs"] {
        let disks = [file_system, "tmpfs"].map(Disk::new);
        let pair = Pair::new(&disks[0], &disks[1]);
        // The first refresh syncs the file system, and the second only the one file.
        pair.sh("truncate -s 4096 mapped {1..100}");

        let mut python = Command::new("/usr/bin/python3");
        python.args(["-c", MAPPED_WRITER]).current_dir(&pair.source.tree);
        let mut writer = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut answers = BufReader::new(writer.stdout.take().unwrap()).lines();

        for round in 1..=3 {
            writeln!(writer.stdin.as_ref().unwrap()).unwrap();
            answers.next().unwrap().unwrap();
            pair.refresh("1").unwrap();
            assert_eq!(std::fs::read(pair.data().join("mapped")).unwrap()[0], round, "{file_system}");
        }
        writer.wait().unwrap();
    }
}

#[test]
fn a_write_that_keeps_the_size_and_the_mtime_is_noticed() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    for text in ["old", "new"] {
        pair.sh(&format!("echo {text} > file; touch -d @1 file"));
        pair.refresh(text).unwrap();
        pair.assert_equal();
    }
}

/// Runs a script in the tree between the survey and the comparison.
fn after_survey(pair: &Pair, script: &'static str) -> impl Observer + use<> {
    let tree = pair.source.tree.clone();
    let once = Once::new();
    OnProgress(move |progress: Progress| {
        if progress.total_bytes > 0 {
            once.call_once(|| drop(sh(&tree, script)));
        }
    })
}

#[test]
fn entries_that_are_swapped_in_mid_pass_lead_nowhere() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("mkdir ../outside a; echo secret > ../outside/file; echo public | tee a/file b c d");

    let swap = after_survey(&pair, "rm -r a b c d; ln -s ../outside a; ln -s ../outside/file b; mkfifo c");
    let mut sender = pair.local(Mode::InPlace, swap);
    assert_eq!(sender.pass().unwrap().sent_bytes, 0);

    assert_eq!(complete(sender, "1").unwrap().sent_bytes, 0);
    pair.assert_equal();
}

#[test]
fn a_tree_that_is_swapped_for_a_symlink_is_not_read() {
    let disk = Disk::new("tmpfs");
    let pair = Pair::new(&disk, &disk);
    pair.sh("mkdir ../outside; echo secret > ../outside/file; echo public > file");

    let swap = after_survey(&pair, "cd ..; mv tree old; ln -s outside tree");
    assert!(pair.local(Mode::InPlace, swap).pass().is_err());
    assert!(!pair.data().join("file").exists());
}

#[test]
fn only_a_last_pass_over_a_still_tree_makes_a_generation() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("echo a > file");

    let mut sender = pair.local(Mode::InPlace, after_survey(&pair, "echo b >> file"));
    assert!(matches!(sender.capture(far_future()), Err(Error::NotStill { .. })));
    assert!(matches!(sender.capture(Instant::now()), Err(Error::Deadline)));
    sender.converge().unwrap();
    assert!(sender.commit(&generation("1")).is_err());
    assert_eq!(pair.generation(), None);
}

#[test]
fn writes_after_the_capture_are_left_out() {
    for (file_system, flag) in [("ext4", "+A"), ("xfs", "+A"), ("btrfs", "+A"), ("btrfs", "+C")] {
        let disk = Disk::new(file_system);
        let pair = Pair::new(&disk, &disk);
        pair.sh(&format!("chattr {flag} .; head -c 2M /dev/urandom | tee a > b; cp -a . ../expected"));

        pair.remote(Mode::InPlace, (), |mut sender| {
            let prediction = sender.predict().unwrap();
            assert_eq!(prediction.read_bytes, 4 * MIB);
            assert_eq!(prediction.reflinks, file_system != "ext4");

            sender.capture(far_future()).unwrap();
            let has_clones = sh(&pair.source.work, "ls -A").contains(".clones");
            assert_eq!(has_clones, prediction.reflinks && flag != "+C");

            pair.sh("echo later 1<> a; mv b c");
            sender.commit(&generation("1")).unwrap();
        });
        assert_same(&disk.path.join("expected"), &pair.data());
    }
}
