//! Random changes, between passes and in the middle of them.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use rustix::fs::XattrFlags;

use super::disk::{Disk, sh};
use super::history::{assert_rewinds_to, keeping_history};
use super::pair::{OnProgress, Pair, far_future, generation};
use crate::{Mode, Sender, SideCopy};

#[derive(Clone, Debug)]
enum Edit {
    Write { offset: u64, length: usize, byte: u8 },
    Resize(u64),
    MakeFolder,
    Remove,
    Rename(PathBuf),
    Link(PathBuf),
    Symlink(u8),
    Chmod(u32),
    Chown(u32),
    SetXattr(u8),
}

type Edits = Vec<(PathBuf, Edit)>;

fn edits(most: usize) -> impl Strategy<Value = Edits> {
    let path = || select(&["a", "b", "c", "a.b", "a/a", "a/b", "b/a", "a/a/a"][..]).prop_map(PathBuf::from);
    let size = || prop_oneof![0..30_000_u64, 0..700_000_u64, (0..4_u64).prop_map(|blocks| blocks * 8192)];
    let write = |(offset, length, byte)| Edit::Write { offset, length: length as usize, byte };
    let edit = prop_oneof![
        6 => (size(), size(), 0..3_u8).prop_map(write),
        2 => size().prop_map(Edit::Resize),
        3 => Just(Edit::MakeFolder),
        3 => Just(Edit::Remove),
        3 => path().prop_map(Edit::Rename),
        5 => path().prop_map(Edit::Link),
        1 => any::<u8>().prop_map(Edit::Symlink),
        1 => (0..0o10000_u32).prop_map(Edit::Chmod),
        1 => (0..3_u32).prop_map(Edit::Chown),
        1 => any::<u8>().prop_map(Edit::SetXattr),
    ];
    vec((path(), edit), 0..most)
}

/// Many edits do not fit the tree, and fail.
fn attempt(tree: &Path, (path, edit): &(PathBuf, Edit)) -> io::Result<()> {
    let path = tree.join(path);
    let open = || File::options().write(true).create(true).truncate(false).open(&path);
    match edit {
        Edit::Write { offset, length, byte } => open()?.write_all_at(&vec![*byte; *length], *offset),
        Edit::Resize(size) => open()?.set_len(*size),
        Edit::MakeFolder => fs::create_dir_all(path),
        Edit::Remove => crate::disk::remove(&path),
        Edit::Rename(to) => fs::rename(path, tree.join(to)),
        Edit::Link(to) => fs::hard_link(path, tree.join(to)),
        Edit::Symlink(target) => symlink(target.to_string(), path),
        Edit::Chmod(mode) => fs::set_permissions(path, Permissions::from_mode(*mode)),
        Edit::Chown(id) => lchown(path, Some(*id), Some(*id)),
        Edit::SetXattr(value) => Ok(rustix::fs::lsetxattr(path, "user.a", &[*value], XattrFlags::empty())?),
    }
}

#[derive(Debug)]
struct Session {
    before: Edits,
    /// One at each report of the live pass, and the rest before the last pass.
    during: Edits,
    mode: Mode,
    is_local: bool,
    captures: bool,
    loses_index: bool,
}

prop_compose! {
    fn sessions()(
        before in edits(25),
        during in edits(25),
        mode in select(&[Mode::InPlace, Mode::Journalled][..]),
        is_local in any::<bool>(),
        captures in any::<bool>(),
        loses_index in proptest::bool::weighted(0.2),
    ) -> Session {
        Session { before, during, mode, is_local, captures, loses_index }
    }
}

fn run(pair: &Pair, session: Session) {
    let tree = pair.source.tree.clone();
    let edit = move |edit| drop(attempt(&tree, &edit));
    session.before.into_iter().for_each(&edit);
    if session.loses_index {
        crate::disk::remove(&pair.source.work).unwrap();
    }
    pair.settle();

    let pending = Arc::new(Mutex::new(session.during));
    let edit_once = move || pending.lock().unwrap().pop().map(&edit).is_some();
    let observer = OnProgress({
        let edit_once = edit_once.clone();
        move |_| _ = edit_once()
    });
    let passes = |mut sender: Sender| {
        sender.pass().unwrap();
        while edit_once() {}
        if session.captures { sender.capture(far_future()) } else { sender.last_pass().map(drop) }.unwrap();
        sender.commit(&generation("1")).unwrap();
    };

    if session.is_local {
        passes(pair.local(session.mode, observer));
    } else {
        pair.remote(session.mode, observer, passes);
    }
    pair.assert_equal();
}

#[test]
fn each_generation_equals_the_tree() {
    let disks = ["ext4", "xfs", "btrfs", "tmpfs"].map(Disk::new);
    let defaults = ProptestConfig::default();
    let config = ProptestConfig { cases: defaults.cases / 8, failure_persistence: None, ..defaults };

    let result = TestRunner::new(config).run(&(0..disks.len(), vec(sessions(), 1..5)), |(disk, sessions)| {
        let folder = tempfile::tempdir_in(&disks[disk].path).unwrap();
        let pair = Pair::at(folder.path(), folder.path());
        sessions.into_iter().for_each(|session| run(&pair, session));
        assert_eq!(pair.refresh("2").unwrap().changes, 0);
        Ok(())
    });
    result.unwrap();
}

#[test]
fn each_point_of_a_history_equals_its_tree_whichever_others_are_dropped() {
    let disks = ["ext4", "xfs", "tmpfs"].map(Disk::new);
    let defaults = ProptestConfig::default();
    let config = ProptestConfig { cases: defaults.cases / 8, failure_persistence: None, ..defaults };
    let histories = (0..disks.len(), vec((sessions(), any::<bool>()), 2..7));

    let result = TestRunner::new(config).run(&histories, |(disk, sessions)| {
        let folder = tempfile::tempdir_in(&disks[disk].path).unwrap();
        let pair = Pair::at(folder.path(), folder.path());
        let numbers =
            || crate::points(std::slice::from_ref(&pair.copy)).unwrap().into_iter().map(|it| it.number);
        let assert_all = || {
            numbers().for_each(|it| assert_rewinds_to(&pair, it, &folder.path().join(it.to_string())));
        };

        let mut dropped = BTreeSet::new();
        for (session, is_dropped) in sessions {
            run(&pair, Session { mode: keeping_history(0), ..session });
            let number = numbers().next_back().unwrap();
            sh(folder.path(), &format!("rm -rf {number}; cp -a tree {number}"));
            dropped.extend(is_dropped.then_some(number));
        }
        assert_all();

        let copy = SideCopy::open(&pair.copy).unwrap();
        let mut timeline = copy.timeline().unwrap().unwrap();
        copy.history().drop_points(&mut timeline, &dropped, &()).unwrap();
        copy.history().save(&timeline).unwrap();
        copy.history().sweep(&timeline).unwrap();
        drop(copy);
        assert_all();
        Ok(())
    });
    result.unwrap();
}
