use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::Cursor;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;

/// A project's folder, and its copy on a node.
struct Pair(TempDir);

impl Pair {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        for name in ["project", "copy"] {
            fs::create_dir(root.path().join(name)).unwrap();
        }
        Self(root)
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    fn archive(&self) -> Vec<u8> {
        Folder::list(&LocalTree, &self.path("project"), &[], &[])
            .unwrap()
            .pack(&LocalTree, Vec::new())
            .unwrap()
    }

    fn index(&self) -> Index {
        Index::of_archive(&self.archive()[..]).unwrap()
    }

    fn deliver(&self) -> Result<(), Error> {
        let delivery = Delivery { files: &self.path("copy"), state: self.0.path() };
        delivery.deliver(&self.index().digest(Access::Writable), Cursor::new(self.archive()), (7, 7))
    }

    /// The text of each file below the folder.
    fn files(&self, folder: &str) -> BTreeMap<String, String> {
        let mut files = BTreeMap::new();
        let mut unread = vec![self.path(folder)];
        while let Some(path) = unread.pop() {
            if path.is_dir() {
                unread.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
            } else if let Ok(text) = fs::read_to_string(&path) {
                files.insert(path.strip_prefix(self.path(folder)).unwrap().display().to_string(), text);
            }
        }
        files
    }

    fn listing(&self, folder: &str) -> String {
        Vec::from_iter(self.files(folder).iter().map(|(path, text)| format!("{path}={text}"))).join(" ")
    }
}

#[test]
fn a_changed_file_is_named_when_the_project_drops_it_and_not_once_it_has_the_change() {
    let pair = Pair::new();
    for file in ["project/notes", "project/page", "project/state"] {
        pair.write(file, "1");
    }
    pair.deliver().unwrap();
    pair.write("copy/notes", "task");
    pair.write("copy/state", "task");
    pair.write("copy/db/rows", "task");
    let delivery = Delivery { files: &pair.path("copy"), state: pair.0.path() };

    fs::remove_file(pair.path("project/notes")).unwrap();
    pair.write("project/state", "task");

    let expected = Preview { kept: vec!["notes".into()], ..Preview::default() };
    assert_eq!(delivery.preview(pair.index()).unwrap(), expected);
    assert_eq!(delivery.written(&pair.index()).unwrap(), ["db/rows", "notes"].map(Path::new));
    assert_eq!(delivery.written(&Index::default()).unwrap(), ["db/rows", "notes", "state"].map(Path::new));
}

#[test]
fn a_folder_with_only_a_marker_drops_nothing() {
    let pair = Pair::new();
    for file in ["project/uploads/.gitkeep", "project/uploads/photo", "project/sites/old"] {
        pair.write(file, "1");
    }
    pair.deliver().unwrap();
    let delivery = Delivery { files: &pair.path("copy"), state: pair.0.path() };

    for file in ["project/uploads/photo", "project/sites/old"] {
        fs::remove_file(pair.path(file)).unwrap();
    }
    assert_eq!(delivery.preview(pair.index()).unwrap().retained, [Path::new("uploads/photo")]);
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "uploads/.gitkeep=1 uploads/photo=1");
}

#[test]
fn another_checkout_takes_no_folder_from_the_user_who_works_there() {
    let pair = Pair::new();
    let folders = [("of-reader", 7, 7), ("written", 999, 999), ("unused", 999, 1000)];
    for (folder, user, _) in folders {
        pair.write(&format!("project/{folder}/conf"), "1");
        chown(pair.path("project").join(folder), Some(user), None).unwrap();
    }
    pair.deliver().unwrap();
    pair.write("copy/written/rows", "task");
    chown(pair.path("copy/written/rows"), Some(999), None).unwrap();

    for (folder, ..) in folders {
        chown(pair.path("project").join(folder), Some(1000), None).unwrap();
    }
    pair.deliver().unwrap();

    for (folder, _, expected) in folders {
        assert_eq!(pair.path("copy").join(folder).metadata().unwrap().uid(), expected, "{folder}");
    }
}

#[test]
fn the_return_to_the_version_before_sets_a_conflicting_file_aside() {
    let pair = Pair::new();
    for version in ["1", "2"] {
        pair.write("project/schema", version);
        pair.deliver().unwrap();
    }
    pair.write("copy/schema", "half migrated");

    pair.write("project/schema", "3");
    assert!(matches!(pair.deliver(), Err(Error::Conflict(_))));
    pair.write("project/schema", "1");
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "schema=1");
    assert!(pair.listing("removed").ends_with("/schema=half migrated"));
}

#[test]
fn an_edit_arrives_and_the_files_of_the_task_stay() {
    let pair = Pair::new();
    for file in ["project/app.conf", "project/old/page", "project/state"] {
        pair.write(file, "1");
    }
    pair.deliver().unwrap();
    pair.write("copy/app.log", "task");
    pair.write("copy/state", "task");

    pair.write("project/app.conf", "2");
    fs::remove_dir_all(pair.path("project/old")).unwrap();
    pair.write("project/old", "now a file");
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "app.conf=2 app.log=task old=now a file state=task");
    assert!(pair.listing("removed").ends_with("/old/page=1"));
}

#[test]
fn a_version_that_a_task_has_written_is_set_aside_before_it_is_replaced() {
    let pair = Pair::new();
    pair.write("project/app.db", "seed");
    pair.deliver().unwrap();
    pair.write("copy/app.db", "rows");
    pair.write("project/app.db", "rows");
    pair.deliver().unwrap();
    pair.write("project/conf", "1");
    pair.deliver().unwrap();

    pair.write("project/app.db", "seed");
    pair.write("project/conf", "2");
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "app.db=seed conf=2");
    assert_eq!(Vec::from_iter(pair.files("removed").into_values()), ["rows"]);
}

#[test]
fn an_edit_keeps_the_owner_and_mode_that_a_task_has_given_the_file() {
    let pair = Pair::new();
    pair.write("project/conf", "1");
    pair.deliver().unwrap();
    chown(pair.path("copy/conf"), Some(33), Some(33)).unwrap();
    fs::set_permissions(pair.path("copy/conf"), Permissions::from_mode(0o600)).unwrap();

    pair.write("project/conf", "2");
    pair.deliver().unwrap();

    let metadata = pair.path("copy/conf").metadata().unwrap();
    assert_eq!(pair.listing("copy"), "conf=2");
    assert_eq!((metadata.uid(), metadata.gid(), metadata.mode() & 0o7777), (33, 33, 0o600));
}

#[test]
fn a_missing_folder_drops_nothing() {
    let pair = Pair::new();
    pair.write("project/uploads/photo", "1");
    pair.deliver().unwrap();

    fs::remove_dir_all(pair.path("project")).unwrap();
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "uploads/photo=1");
}

#[test]
fn a_conflict_is_named_and_changes_nothing() {
    let pair = Pair::new();
    pair.write("project/a", "1");
    pair.write("project/b", "1");
    pair.deliver().unwrap();
    pair.write("copy/b", "task");
    pair.write("copy/c", "task");
    for file in ["project/a", "project/b", "project/c"] {
        pair.write(file, "2");
    }

    assert_eq!(pair.deliver().unwrap_err().to_string(), "both a task and the project have changed b, c");
    assert_eq!(pair.listing("copy"), "a=1 b=task c=task");

    pair.write("project/b", "task");
    fs::remove_file(pair.path("copy/c")).unwrap();
    pair.deliver().unwrap();
    assert_eq!(pair.listing("copy"), "a=2 b=task c=2");
}

#[test]
fn owners_modes_and_times_arrive() {
    let pair = Pair::new();
    pair.write("project/d/key", "1");
    fs::File::open(pair.path("project/d/key")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    for modes in [[0o700, 0o1777, 0o640], [0o755, 0o750, 0o4755]] {
        let entries = ["", "d", "d/key"].into_iter().zip(modes);
        for (path, mode) in entries.clone() {
            chown(pair.path("project").join(path), Some(1000 + mode), Some(50)).unwrap();
            fs::set_permissions(pair.path("project").join(path), Permissions::from_mode(mode)).unwrap();
        }

        pair.deliver().unwrap();

        for (path, mode) in entries {
            let found = pair.path("copy").join(path).metadata().unwrap();
            assert_eq!((found.uid(), found.gid(), found.mode() & 0o7777), (1000 + mode, 50, mode), "{path}");
        }
    }
    assert_eq!(pair.path("copy/d/key").metadata().unwrap().mtime(), 0);
}

#[test]
fn a_symlink_of_the_task_leads_nothing_out_of_the_copy() {
    let pair = Pair::new();
    pair.write("project/d/file", "1");
    pair.write("outside/file", "1");
    pair.deliver().unwrap();
    fs::remove_dir_all(pair.path("copy/d")).unwrap();
    symlink(pair.path("outside"), pair.path("copy/d")).unwrap();

    pair.write("project/d/file", "2");
    assert!(matches!(pair.deliver(), Err(Error::Conflict(paths)) if paths == [Path::new("d/file")]));
    fs::remove_file(pair.path("project/d/file")).unwrap();
    fs::set_permissions(pair.path("project/d"), Permissions::from_mode(0o777)).unwrap();
    pair.deliver().unwrap();

    assert_eq!(pair.listing("outside"), "file=1");
    assert_eq!(pair.path("outside").metadata().unwrap().mode() & 0o002, 0);
}

#[test]
fn a_copy_of_the_third_release_is_taken_over_with_its_owners() {
    let pair = Pair::new();
    for folder in ["project", "archive", "copy"] {
        pair.write(&format!("{folder}/app.conf"), "1");
    }
    pair.write("copy/app.log", "task");
    chown(pair.path("copy"), Some(33), None).unwrap();
    chown(pair.path("copy/app.conf"), Some(33), None).unwrap();

    pair.write("project/app.conf", "2");
    pair.deliver().unwrap();

    assert_eq!(pair.listing("copy"), "app.conf=2 app.log=task");
    assert_eq!(pair.path("copy").metadata().unwrap().uid(), 33);
    assert_eq!(pair.path("copy/app.conf").metadata().unwrap().uid(), 33);
    assert!(!pair.path("archive").exists());
}

#[test]
fn another_checkout_means_the_same_unless_access_depends_on_its_owner() {
    let checkout = |user: u32, mode: u32| {
        let pair = Pair::new();
        pair.write("project/file", "1");
        chown(pair.path("project/file"), Some(user), None).unwrap();
        fs::set_permissions(pair.path("project/file"), Permissions::from_mode(mode)).unwrap();
        pair.index()
    };
    let mut coarse = checkout(0, 0o644);
    coarse.0.remove(Path::new(""));

    for (one, other, access, is_same) in [
        (checkout(1, 0o644), checkout(2, 0o664), Access::ReadOnly, true),
        (checkout(1, 0o644), checkout(2, 0o644), Access::Writable, false),
        (checkout(1, 0o600), checkout(2, 0o600), Access::ReadOnly, false),
        (checkout(1, 0o644), checkout(1, 0o755), Access::ReadOnly, false),
        (coarse.clone(), checkout(2, 0o640), Access::Writable, true),
        (coarse, checkout(2, 0o600), Access::Writable, false),
    ] {
        assert_eq!(one.means_the_same(&other, access), is_same, "{one:?} {other:?}");
    }
}

#[test]
fn a_folder_beyond_the_limit_is_refused_before_it_is_read() {
    let pair = Pair::new();
    fs::File::create(pair.path("project/video")).unwrap().set_len(1 << 40).unwrap();
    let error = Folder::list(&LocalTree, &pair.path("project"), &[], &[]).err().unwrap();
    assert_eq!(error.to_string(), "it has more than 1 GiB or 500000 files");
}

/// Writes or removes a path, and replaces whatever is in its way.
fn edit(pair: &Pair, side: &str, (path, text): &(String, Option<String>)) {
    let full = pair.path(side).join(path);
    for step in full.ancestors().take_while(|step| *step != pair.path(side)) {
        if step.is_file() {
            fs::remove_file(step).unwrap();
        }
    }
    if full.is_dir() {
        fs::remove_dir_all(&full).unwrap();
    }
    if let Some(text) = text {
        pair.write(&format!("{side}/{path}"), text);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_file_of_the_task_is_lost_and_every_edit_arrives(
        rounds in prop::collection::vec(
            (prop::collection::vec(("[ab](/[ab]){0,2}", prop::option::of("[0-9]")), 0..4),
             prop::collection::vec(("[ab](/[ab]){0,2}", prop::option::of("task[0-9]")), 0..2)),
            1..4,
        ),
    ) {
        let pair = Pair::new();
        let mut delivered = BTreeMap::new();
        for (of_project, of_task) in rounds {
            of_project.iter().for_each(|change| edit(&pair, "project", change));
            of_task.iter().for_each(|change| edit(&pair, "copy", change));
            let before = pair.files("copy");

            let outcome = pair.deliver();

            let after = pair.files("copy");
            if let Err(error) = outcome {
                prop_assert!(matches!(error, Error::Conflict(_)), "{error}");
                prop_assert_eq!(after, before);
                continue;
            }
            for (path, text) in before.iter().filter(|(_, text)| text.starts_with("task")) {
                prop_assert_eq!(after.get(path), Some(text));
            }
            let project = pair.files("project");
            for (path, text) in project.iter().filter(|(path, text)| delivered.get(*path) != Some(*text)) {
                prop_assert_eq!(after.get(path), Some(text));
            }
            prop_assert_eq!(Index::decode(&pair.index().encode()).unwrap(), pair.index());
            delivered = project;
        }
    }
}

/// The archive of a project that has these files, from the checkout `id`. Git tracks none of them.
fn from_checkout(id: u64, files: &[&'static str], overwritten: &[&str]) -> Vec<u8> {
    let tree = BTreeMap::from_iter(files.iter().map(|file| (*file, id.to_string())));
    let mut folder = Folder::list(&tree, Path::new("/p"), &[], &[]).unwrap();
    folder.mark(&tree, &Checkout { id, overwritten: overwritten.iter().map(PathBuf::from).collect() });
    folder.pack(&tree, Vec::new()).unwrap()
}

#[test]
fn a_file_leaves_only_with_its_own_checkout_or_if_its_folder_is_overwritten() {
    let pair = Pair::new();
    let deliver = |version: &str, archive: Vec<u8>| {
        let delivery = Delivery { files: &pair.path("copy"), state: pair.0.path() };
        delivery.deliver(version, Cursor::new(archive), (7, 7)).unwrap();
        pair.listing("copy")
    };

    deliver("1", from_checkout(1, &["/p/a", "/p/key", "/p/up/1"], &[]));
    assert_eq!(deliver("2", from_checkout(2, &["/p/a", "/p/b"], &[])), "a=2 b=2 key=1 up/1=1");
    assert_eq!(deliver("3", from_checkout(1, &["/p/a", "/p/up/1"], &[])), "a=1 b=2 up/1=1");
    assert_eq!(deliver("4", from_checkout(3, &["/p/a", "/p/up/2"], &["/p/up"])), "a=3 b=2 up/2=3");
}

#[test]
fn a_read_only_archive_takes_over_the_files_of_another_checkout() {
    let first = from_checkout(1, &["/p/a", "/p/keys/tls"], &[]);
    let merged = carry_over(&from_checkout(2, &["/p/a"], &[]), &first).unwrap().unwrap();

    let paths = Vec::from_iter(Index::of_small_archive(&merged).unwrap().0.into_keys());
    assert_eq!(paths, ["", "a", "keys", "keys/tls"].map(PathBuf::from));
    assert_eq!(carry_over(&from_checkout(1, &["/p/a"], &[]), &merged).unwrap(), None);
}
