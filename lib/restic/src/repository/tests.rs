//! Runs the machine's restic on a folder. One repository serves all steps, because creating it takes seconds.

use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, chown};
use std::process::Stdio;
use std::time::Instant;

use super::*;
use crate::storage::Settings;

#[tokio::test]
async fn a_repository_gives_its_files_back_or_says_why_not() {
    let scratch = tempfile::tempdir().unwrap();
    let root = scratch.path();
    let key = RecoveryKey::generate();
    let storage = Storage::new(Settings { url: root.to_str().unwrap(), ..Settings::default() }, b"").unwrap();

    let unmounted = Repository::open(storage.clone(), &key, "volumes/db");
    assert_eq!(unmounted.init().await.unwrap_err().kind, ErrorKind::NotMounted);
    assert_eq!(fs::read_dir(root).unwrap().count(), 0);

    let repository = Repository::open(storage, &key, SWARM_REPOSITORY);
    let files = root.join(key.folder()).join(SWARM_REPOSITORY);
    repository.init().await.unwrap();
    repository.init().await.unwrap();
    assert_eq!(unmounted.snapshots().await.unwrap_err().kind, ErrorKind::NotFound);

    let tree = owners_times_and_holes_come_back(&repository, root).await;
    let note = repository.backup_stream("note", &b"a\n\xff"[..], &["note"]).await.unwrap().snapshot_id;
    assert_eq!(repository.dump(&note, "note").await.unwrap(), b"a\n\xff");

    leave_a_stale_lock(&repository, &files).await;
    repository.forget(&[&note]).await.unwrap();
    assert!(matches!(&repository.snapshots().await.unwrap()[..], [only] if only.has_tag("tree")));

    let stranger = Repository { password: String::from("wrong").into(), ..repository.clone() };
    assert_eq!(stranger.snapshots().await.unwrap_err().kind, ErrorKind::WrongKey);

    repository.check().await.unwrap();
    fs::remove_dir_all(files.join("data")).unwrap();
    assert!(matches!(&repository.snapshot_ids().await.unwrap()[..], [only] if only.starts_with(&tree)));
    assert_eq!(repository.check().await.unwrap_err().kind, ErrorKind::Damaged);
    let error = repository.restore(&tree, &root.join("damaged"), &|_| {}).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "{error}");
}

#[tokio::test]
async fn the_key_of_an_interrupted_init_is_noticed() {
    let scratch = tempfile::tempdir().unwrap();
    let key = RecoveryKey::generate();
    let settings = Settings { url: scratch.path().to_str().unwrap(), ..Settings::default() };
    let repository = Repository::open(Storage::new(settings, b"").unwrap(), &key, SWARM_REPOSITORY);
    repository.create().await.unwrap();

    fs::remove_file(scratch.path().join(key.folder()).join("swarm/config")).unwrap();
    let error = repository.create().await.unwrap_err();
    assert!(error.is_damage(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_listing_may_take_hours_while_the_storage_answers() {
    let listing = || async {
        tokio::time::sleep(Duration::from_hours(3)).await;
        Ok(())
    };
    while_answering(listing(), || async { Ok(Vec::new()) }).await.unwrap();

    let silent = while_answering(listing(), || in_time(std::future::pending())).await;
    assert_eq!(silent.unwrap_err().kind, ErrorKind::Unreachable);
}

#[test]
fn a_clock_that_was_ahead_does_not_make_a_snapshot_the_newest() {
    let day = |number: u64| std::time::UNIX_EPOCH + Duration::from_hours(24 * number);
    let snapshot = |clock, stamp| Snapshot {
        id: String::new(),
        time: day(clock),
        tags: vec![crate::order_tag(day(stamp))],
    };
    assert!(snapshot(30, 30).order() < snapshot(1, 31).order());
}

/// Returns the id of the snapshot.
async fn owners_times_and_holes_come_back(repository: &Repository, root: &Path) -> String {
    let original = root.join("data/sparse");
    fs::create_dir(root.join("data")).unwrap();
    chown(root.join("data"), Some(70), Some(70)).unwrap();
    File::create(&original).unwrap().write_all_at(b"end", 8 << 20).unwrap();

    let missing = repository.backup(root, &["data", "gone"], &[], &|_| {}).await;
    assert_eq!(missing.unwrap_err().kind, ErrorKind::Incomplete);
    let summary = repository.backup(root, &["data"], &["tree"], &|_| {}).await.unwrap();
    repository.restore(&summary.snapshot_id, &root.join("back"), &|_| {}).await.unwrap();

    let restored = root.join("back/data/sparse");
    let modified = |path: &Path| path.metadata().unwrap().modified().unwrap();
    assert!(fs::read(&restored).unwrap() == fs::read(&original).unwrap());
    assert!(restored.metadata().unwrap().blocks() * 512 < 1 << 20);
    assert_eq!(modified(&restored), modified(&original));
    assert_eq!(root.join("back/data").metadata().unwrap().uid(), 70);
    summary.snapshot_id
}

async fn leave_a_stale_lock(repository: &Repository, files: &Path) {
    let mut call = repository.call(&["backup", "--stdin"], None).unwrap();
    let mut restic = call.command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();

    // A file that is still being written has a longer name.
    let has_lock =
        || fs::read_dir(files.join("locks")).unwrap().any(|it| it.unwrap().file_name().len() == 64);
    let deadline = Instant::now() + SHORT_CALL_TIMEOUT;
    while !has_lock() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    restic.kill().unwrap();
    restic.wait().unwrap();
    assert!(has_lock());
}
