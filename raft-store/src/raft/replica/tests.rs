use super::*;
use crate::Term;
use crate::raft_types::log_id;
use crate::storage::key::tests::mark::Mark;
use crate::watch::View;

/// Regression test: the newest snapshot was encrypted with a key that had been removed.
#[tokio::test]
async fn a_snapshot_installed_while_the_data_key_is_replaced_gets_the_new_key() {
    let dir = tempfile::tempdir().unwrap();
    let key = DataKey::load(&dir.path().join("data-key"), None).unwrap();
    let snapshots = Snapshots::new(dir.path(), key.clone()).unwrap();
    let log = Log::open(dir.path(), key.clone(), 7, crate::storage::log::Limits::default()).unwrap();
    let feed = Arc::new(Feed::new(View::default()));
    let mut replica = Replica::new(feed, snapshots.clone(), &log).unwrap();
    replica.finish_replay();
    let meta = |index| SnapshotMeta { last_log_id: Some(log_id(Term(1), index)), ..SnapshotMeta::default() };
    let mut state = ReplicatedState::default();
    state.tables.set_index(9);
    let from_the_leader = snapshots.build(&meta(9), &state).unwrap();

    key.replace_envelopes(Some(Arc::new(Mark(1)))).unwrap();
    assert!(!replica.retire(&key, key.epoch()).unwrap(), "there is no snapshot at all");
    replica.install_snapshot(&meta(9), Arc::new(from_the_leader)).await.unwrap();
    assert!(replica.retire(&key, key.epoch()).unwrap());
    let key = DataKey::load(&dir.path().join("data-key"), Some(Arc::new(Mark(1)))).unwrap();
    let loaded = Snapshots::new(dir.path(), key).unwrap().load(0..0).unwrap().unwrap();
    assert_eq!(loaded.meta, meta(9));
}

/// Regression test: a disk that stalled at this point stopped all threads of the daemon.
#[tokio::test]
async fn tasks_need_not_wait_while_a_snapshot_is_put_in_place() {
    let dir = tempfile::tempdir().unwrap();
    let key = DataKey::load(&dir.path().join("data-key"), None).unwrap();
    let snapshots = Snapshots::new(dir.path(), key.clone()).unwrap();
    let log = Log::open(dir.path(), key, 7, crate::storage::log::Limits::default()).unwrap();
    let replica = Replica::new(Arc::new(Feed::new(View::default())), snapshots, &log).unwrap();

    let before_the_rename = || {
        assert!(!replica.0.kept.is_locked());
        assert!(!replica.0.inner.is_locked());
        0
    };
    replica.keep(&SnapshotMeta::default(), &ReplicatedState::default(), None, before_the_rename).unwrap();

    assert_eq!(replica.oldest_snapshot(), Some(0));
}
