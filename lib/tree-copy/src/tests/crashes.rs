//! Kills a session over two trees at each of its steps. The session runs in a second process of this binary.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use super::disk::{Disk, sh};
use super::history::{assert_rewinds_to, keeping_history};
use super::pair::{Pair, assert_same, complete};
use crate::{Mode, Sender, SideCopy};

const SESSION: &str = "TREE_COPY_SESSION";

fn group(folder: &Path) -> [Pair; 2] {
    ["a", "b"].map(|name| Pair::at(&folder.join(name), &folder.join(name)))
}

fn start(pairs: &[Pair], mode: Mode) -> Sender {
    let sources = pairs.iter().map(|pair| pair.source.clone()).collect();
    let copies = pairs.iter().map(|pair| SideCopy::open(&pair.copy).unwrap()).collect();
    Sender::local(sources, copies, mode, Arc::new(())).unwrap()
}

#[test]
#[ignore = "the other tests run it"]
fn session() {
    let Ok(mode) = std::env::var(SESSION) else { return };
    let pairs = group(&std::env::current_dir().unwrap());
    let modes = [Mode::InPlace, Mode::Journalled, keeping_history(0)];
    let mut sender = start(&pairs, modes.into_iter().find(|it| format!("{it:?}") == mode).unwrap());
    sender.pass().unwrap();

    // The first pass cannot be applied again after this one.
    pairs[0].sh("rm file; mkdir file; sync file .");
    complete(sender, "new").unwrap();
}

/// Makes the generation "old", changes the trees, and returns whether the next session has died at the step.
fn dies_at(step: &str, disk: &Disk, mode: Mode) -> bool {
    sh(&disk.path, "rm -rf a b");
    let pairs = group(&disk.path);
    sh(&disk.path, "for name in a b; do echo old > $name/tree/file; cp -a $name/tree $name/old; done");
    complete(start(&pairs, mode), "old").unwrap();
    sh(&disk.path, "echo new > a/tree/file; seq 100000 > b/tree/file; ln a/tree/file a/tree/link; sync -f .");

    let mut child = Command::new("/proc/self/exe");
    child.args(["--exact", "--ignored", "tests::crashes::session"]).current_dir(&disk.path);
    let output = child.env(SESSION, format!("{mode:?}")).env(failpoint::VARIABLE, step).output().unwrap();
    assert!(output.status.success() || output.status.signal() == Some(9), "{output:?}");
    !output.status.success()
}

fn crash_at_each_step(mode: Mode, after_kill: fn(&Disk)) {
    let disk = Disk::new("ext4");
    for step in 1.. {
        let has_died = dies_at(&format!("@{step}"), &disk, mode);
        after_kill(&disk);

        let pairs = group(&disk.path);
        let generations = pairs.each_ref().map(Pair::generation);
        for (pair, generation) in pairs.iter().zip(&generations) {
            match generation.as_deref() {
                Some("new") => pair.assert_equal(),
                Some(_) => assert_same(&pair.copy.with_file_name("old"), &pair.data()),
                None => assert_eq!(mode, Mode::InPlace, "step {step}"),
            }
        }
        if mode == keeping_history(0) {
            assert_old_point(&pairs, generations[0].as_deref() == Some("new"));
        }
        let are_new = generations.map(|generation| generation.as_deref() == Some("new"));
        assert_eq!(are_new[0], are_new[1], "step {step}");
        if !has_died {
            return assert!(are_new[0] && step > 20);
        }

        // An index of the old generation would take this file for unchanged.
        pairs[1].sh("cp -a ../old/file .");
        complete(start(&pairs, mode), "next").unwrap();
        sh(&disk.path, "diff -r a/tree a/copy/data; diff -r b/tree b/copy/data");
    }
}

fn assert_old_point(pairs: &[Pair; 2], is_replaced: bool) {
    let points = crate::points(&pairs.each_ref().map(|pair| pair.copy.clone())).unwrap();
    assert_eq!(points.len(), 1 + usize::from(is_replaced));
    for pair in pairs {
        assert_rewinds_to(pair, points[0].number, &pair.copy.with_file_name("old"));
    }
}

#[test]
fn a_history_commits_with_its_generation_after_a_power_cut_at_each_step() {
    crash_at_each_step(keeping_history(0), Disk::cut_power);
}

#[test]
fn journalled_copies_stay_whole_after_a_kill_at_each_step() {
    crash_at_each_step(Mode::Journalled, |_| ());
}

#[test]
fn journalled_copies_stay_whole_after_a_power_cut_at_each_step() {
    crash_at_each_step(Mode::Journalled, Disk::cut_power);
}

#[test]
fn copies_in_place_resume_after_a_power_cut_at_each_step() {
    crash_at_each_step(Mode::InPlace, Disk::cut_power);
}

#[test]
fn a_replay_waits_for_space() {
    let disk = Disk::new("ext4");
    assert!(dies_at("commit@2", &disk, Mode::Journalled));
    let [_, pair] = group(&disk.path);

    sh(&disk.path, "sync -f .; ! fallocate -l 1G filling");
    assert!(SideCopy::open(&pair.copy).unwrap_err().is_no_space());

    disk.make_room();
    assert_eq!(pair.generation().unwrap(), "new");
    pair.assert_equal();
}

#[test]
fn a_damaged_journal_costs_the_generation_until_the_next_session() {
    let disk = Disk::new("ext4");
    assert!(dies_at("commit@2", &disk, Mode::Journalled));
    let [_, pair] = group(&disk.path);

    sh(&pair.copy, "truncate -s -100 journal/*.pass");
    assert!(SideCopy::open(&pair.copy).unwrap_err().to_string().contains("is damaged"));
    assert_eq!(pair.generation(), None);

    pair.refresh("next").unwrap();
    pair.assert_equal();
}
