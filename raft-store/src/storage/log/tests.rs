use std::path::PathBuf;

use openraft::StorageError;
use openraft::storage::RaftLogStorageExt as _;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt as _;

use super::*;
use crate::Term;
use crate::raft::replica::Replica;
use crate::raft_types::{Address, Members, Payload, log_id};
use crate::state::command::Command;
use crate::storage::snapshot::Snapshots;
use crate::watch::{Feed, View};

fn key(dir: &Path) -> DataKey {
    DataKey::load_or_create(&dir.join("data-key")).unwrap()
}

/// A directory in memory: nothing here depends on a real disk, on which the many syncs would take seconds.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

fn open(dir: &Path) -> Result<Log, Error> {
    Log::open(dir, key(dir), 7, Limits::default())
}

/// Opens the log with so small segments and so small a cache that a few entries fill them.
fn open_small(dir: &Path) -> Result<Log, Error> {
    Log::open(
        dir,
        key(dir),
        7,
        Limits { segment_bytes: 16 << 10, cached_bytes: 16 << 10, ..Limits::default() },
    )
}

fn entry(term: u64, index: u64, text: &str) -> Entry {
    let command = Command::new(text.as_bytes().to_vec().into());
    Entry::new(log_id(Term(term), index), Payload::Normal(command))
}

async fn append(log: &mut Log, entries: Vec<Entry>) {
    log.blocking_append(entries).await.unwrap();
}

async fn texts(log: &mut Log) -> Vec<String> {
    let entries = log.try_get_log_entries(..).await.unwrap();
    let text = |entry: Entry| match entry.payload {
        Payload::Normal(command) => String::from_utf8(command.bytes.to_vec()).unwrap(),
        other => format!("{other:?}"),
    };
    entries.into_iter().map(text).collect()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("log-")).collect();
    paths.sort();
    paths
}

/// The suite installs one store's snapshot in another one, so they share a key.
struct Builder(DataKey);

impl StoreBuilder<Group, Log, Replica, tempfile::TempDir> for Builder {
    async fn build(&self) -> Result<(tempfile::TempDir, Log, Replica), StorageError<Group>> {
        let dir = directory();
        let log = Log::open(dir.path(), self.0.clone(), 7, Limits::default()).unwrap();
        let feed = Arc::new(Feed::new(View::default()));
        let replica = Replica::new(feed, Snapshots::new(dir.path(), self.0.clone()).unwrap(), &log).unwrap();
        Ok((dir, log, replica))
    }
}

#[test]
fn openrafts_storage_suite_passes() {
    let dir = directory();
    let builder = Builder(key(dir.path()));
    Group::run(async { Suite::test_all(builder).await.unwrap() });
}

/// Found by the simulation: entries 82 and later went to a follower that had those up to 8.
#[tokio::test]
async fn a_follower_that_needs_purged_entries_gets_none_from_behind_the_gap() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, (0..5).map(|index| entry(1, index, "x")).collect()).await;
    log.purge(log_id(Term(1), 2)).await.unwrap();
    assert!(log.limited_get_log_entries(1, 5).await.unwrap().is_empty());
    assert!(log.lacks_after(Some(&log_id(Term(1), 1))) && !log.lacks_after(Some(&log_id(Term(1), 2))));
    let left = log.limited_get_log_entries(3, 5).await.unwrap();
    assert_eq!(left.iter().map(Entry::index).collect::<Vec<_>>(), [3, 4]);
}

#[tokio::test]
async fn only_the_newest_small_entries_stay_in_memory() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    let count = index::MAX_CACHED_ENTRIES + 2;
    append(&mut log, (0..count as u64).map(|index| entry(1, index, "x")).collect()).await;

    let oldest = log.0.index.lock().read(..3, usize::MAX);
    assert!(matches!(
        oldest[..],
        [EntrySource::OnDisk(..), EntrySource::OnDisk(..), EntrySource::InMemory(_)]
    ));
    assert_eq!(texts(&mut log).await, vec!["x"; count]);
}

#[tokio::test]
async fn everything_is_there_after_reopening() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a"), entry(1, 1, "b")]).await;
    append(&mut log, vec![entry(1, 2, "c")]).await;
    log.save_vote(&Vote::new_committed(3, 9)).await.unwrap();
    log.save_committed(Some(log_id(Term(1), 1))).await.unwrap();
    log.truncate_after(Some(log_id(Term(1), 1))).await.unwrap();
    append(&mut log, vec![entry(3, 2, "d")]).await;
    drop(log);

    let mut log = open(dir.path()).unwrap();
    assert_eq!(texts(&mut log).await, ["a", "b", "d"]);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(3, 9)));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(Term(1), 1)));
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(Term(3), 2)));
    assert_eq!(log.raft_id(), 7);
}

#[tokio::test]
async fn entries_are_encrypted_on_disk() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a very secret value")]).await;
    drop(log);
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        assert!(!bytes.windows(6).any(|window| window == b"secret"));
    }
    std::fs::remove_file(dir.path().join("data-key")).unwrap();
    assert!(matches!(open(dir.path()), Err(Error::Key { offset: 24, .. })));
}

#[tokio::test]
async fn an_incomplete_record_at_the_end_is_removed() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    drop(log);
    let segment = segments(dir.path()).remove(0);
    let whole = std::fs::metadata(&segment).unwrap().len();
    // Two entries of one write: any part of it may have reached the disk, which has the state from before.
    let state = dir.path().join("raft-state");
    let before = std::fs::read(&state).unwrap();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 1, "b"), entry(1, 2, "c")]).await;
    drop(log);
    let bytes = std::fs::read(&segment).unwrap();
    for length in (usize::try_from(whole).unwrap()..bytes.len()).rev() {
        // The file may have been longer before, in zeros.
        for prepared in [length, bytes.len() + 100] {
            let mut torn = bytes[..length].to_vec();
            torn.resize(prepared, 0);
            std::fs::write(&segment, &torn).unwrap();
            std::fs::write(&state, &before).unwrap();
            let found = texts(&mut open(dir.path()).unwrap()).await;
            assert!(found == ["a"] || found == ["a", "b"], "{found:?} of {length} bytes");
            assert!(std::fs::metadata(&segment).unwrap().len() <= length as u64);
        }
    }
    // The first page of the last write is missing, the second one is there.
    let mut holed = bytes.clone();
    holed[whole as usize..whole as usize + 40].fill(0);
    std::fs::write(&segment, &holed).unwrap();
    std::fs::write(&state, &before).unwrap();
    let mut log = open(dir.path()).unwrap();
    assert_eq!(texts(&mut log).await, ["a"]);
    append(&mut log, vec![entry(2, 1, "e")]).await;
    drop(log);
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await, ["a", "e"]);
}

/// The process was killed, so the space that was reserved for more entries is still there.
#[tokio::test]
async fn a_log_continues_after_the_process_was_killed() {
    let (dir, copy) = (directory(), directory());
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let segment = segments(copy.path()).remove(0);
    let prepared = std::fs::metadata(&segment).unwrap().len();
    let mut log = open(copy.path()).unwrap();
    append(&mut log, vec![entry(1, 1, "b")]).await;
    assert_eq!(
        std::fs::metadata(&segment).unwrap().len(),
        prepared,
        "the record fits into the reserved space"
    );
    drop(log);
    assert_eq!(texts(&mut open(copy.path()).unwrap()).await, ["a", "b"]);
    assert!(std::fs::metadata(&segment).unwrap().len() < prepared / 100, "the unused space is given back");
}

/// Raft's own tasks hold the log for seconds after it has stopped.
#[tokio::test]
async fn a_closed_log_writes_no_more_to_its_files() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    log.close().await;
    let mut next = open(dir.path()).unwrap();
    append(&mut next, vec![entry(1, 1, "b")]).await;
    log.blocking_append([entry(1, 1, "x")]).await.unwrap_err();
    drop(log);
    append(&mut next, vec![entry(1, 2, "c")]).await;
    drop(next);
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn damage_before_the_end_is_refused_with_its_offset() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    drop(log);
    let segment = segments(dir.path()).remove(0);
    let second = std::fs::metadata(&segment).unwrap().len();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 1, "b")]).await;
    append(&mut log, vec![entry(1, 2, "c")]).await;
    drop(log);
    let bytes = std::fs::read(&segment).unwrap();
    for place in [0, 5, 9, 13, 17, 40] {
        let mut damaged = bytes.clone();
        damaged[second as usize + place] ^= 0x55;
        std::fs::write(&segment, &damaged).unwrap();
        match open(dir.path()) {
            Err(Error::Damaged { path, offset }) => assert_eq!((path, offset), (segment.clone(), second)),
            other => panic!("byte {place}: {:?}", other.err()),
        }
        assert_eq!(std::fs::read(&segment).unwrap(), damaged, "the damaged file is not changed");
    }
}

#[tokio::test]
async fn a_log_without_its_last_entries_is_refused() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    drop(log);
    let segment = segments(dir.path()).remove(0);
    let first = std::fs::metadata(&segment).unwrap().len();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 1, "b")]).await;
    drop(log);
    let bytes = std::fs::read(&segment).unwrap();
    let refused = || open(dir.path()).err().unwrap();

    std::fs::write(&segment, &bytes[..bytes.len() - 1]).unwrap();
    assert!(matches!(refused(), Error::Damaged { offset, .. } if offset == first));
    std::fs::write(&segment, &bytes[..usize::try_from(first).unwrap()]).unwrap();
    assert!(matches!(refused(), Error::Cut { end: 1, .. }));
    std::fs::remove_file(&segment).unwrap();
    assert!(matches!(refused(), Error::Cut { end: 0, .. }));

    // Entries that Raft has removed are not missed.
    std::fs::write(&segment, &bytes).unwrap();
    let mut log = open(dir.path()).unwrap();
    log.truncate_after(Some(log_id(Term(1), 0))).await.unwrap();
    drop(log);
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await, ["a"]);
}

#[tokio::test]
async fn other_formats_and_missing_files_are_refused() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    drop(log);
    let segment = segments(dir.path()).remove(0);
    let bytes = std::fs::read(&segment).unwrap();
    let mut newer = bytes.clone();
    newer[8] = 9;
    std::fs::write(&segment, &newer).unwrap();
    assert!(matches!(open(dir.path()), Err(Error::Format { found: 9, .. })));

    std::fs::write(&segment, &bytes).unwrap();
    let mut log = open_small(dir.path()).unwrap();
    let large = "x".repeat(9 << 10);
    for index in 1..7 {
        append(&mut log, vec![entry(1, index, &large)]).await;
    }
    drop(log);
    let all = segments(dir.path());
    assert_eq!(all.len(), 3);
    std::fs::remove_file(&all[1]).unwrap();
    assert!(matches!(open(dir.path()), Err(Error::Gap { .. })));
}

#[tokio::test]
async fn the_members_of_a_damaged_log_are_not_those_from_before_its_snapshot() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    let nodes = std::collections::BTreeMap::from([(1_u64, Address::default())]);
    let members = Members::new(vec![[1].into()], nodes).unwrap();
    let change = Entry::new(log_id(Term(1), 0), Payload::Membership(members.clone()));
    append(&mut log, vec![change, entry(1, 1, "a")]).await;
    drop(log);
    let members_from = |first| salvage(dir.path(), &key(dir.path()), first).unwrap().members;
    assert_eq!(members_from(0), Some(members));
    assert_eq!(members_from(1), None);
}

#[tokio::test]
async fn old_entries_are_read_from_disk_and_purged_by_the_file() {
    let dir = directory();
    let mut log = open_small(dir.path()).unwrap();
    // More than is kept in memory.
    let text = |index: u64| format!("{index}:{}", "y".repeat(4 << 10));
    for index in 0..12 {
        append(&mut log, vec![entry(1, index, &text(index))]).await;
    }
    for index in 0..12 {
        let read = log.try_get_log_entries(index..=index).await.unwrap();
        assert_eq!(read, [entry(1, index, &text(index))]);
    }

    let before = segments(dir.path()).len();
    log.purge(log_id(Term(1), 7)).await.unwrap();
    assert!(segments(dir.path()).len() < before);
    drop(log);
    let mut log = open(dir.path()).unwrap();
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 4);
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, Some(log_id(Term(1), 7)));

    // As after a snapshot from the leader: the log continues at another index.
    log.purge(log_id(Term(2), 100)).await.unwrap();
    append(&mut log, vec![entry(2, 101, "z")]).await;
    drop(log);
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await, ["z"]);
}

#[tokio::test]
async fn a_message_to_a_follower_is_bounded() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    let large = "x".repeat(MESSAGE_BYTES);
    append(&mut log, (0..3).map(|index| entry(1, index, &large)).collect()).await;
    assert_eq!(log.limited_get_log_entries(0, 3).await.unwrap().len(), 1);
}

#[tokio::test]
async fn many_appends_are_in_flight_at_once() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    let mut flushed = Vec::new();
    for index in 0..200 {
        let (sender, receiver) = Group::oneshot();
        log.append([entry(1, index, "v")], IOFlushed::signal(sender)).await.unwrap();
        flushed.push(receiver);
    }
    // Readable before they are durable.
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 200);
    for flush in flushed {
        flush.await.unwrap().unwrap();
    }
    drop(log);
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await.len(), 200);
}

#[tokio::test]
async fn after_a_failed_write_nothing_more_is_written_and_durable_entries_stay() {
    let dir = directory();
    let mut log = open(dir.path()).unwrap();
    append(&mut log, vec![entry(1, 0, "a")]).await;
    // The hard state cannot be replaced while something else has its temporary name.
    std::fs::create_dir(dir.path().join("raft-state.tmp")).unwrap();
    assert!(log.save_vote(&Vote::new(2, 7)).await.is_err());
    assert_eq!(log.read_vote().await.unwrap(), None, "a vote counts once it is durable");
    // The append stays unanswered until the errors are reported.
    let (mut waiting, entries) = (log.clone(), vec![entry(1, 1, "b")]);
    let mut append = std::pin::pin!(waiting.blocking_append(entries));
    tokio::select! {
        biased;
        answer = &mut append => panic!("{answer:?}"),
        passed = log.barrier() => passed.unwrap(),
    }
    log.report_errors();
    assert!(append.await.is_err());
    assert!(log.blocking_append(vec![entry(1, 2, "c")]).await.is_err());
    drop(log);
    std::fs::remove_dir(dir.path().join("raft-state.tmp")).unwrap();
    assert_eq!(texts(&mut open(dir.path()).unwrap()).await, ["a"]);
}
