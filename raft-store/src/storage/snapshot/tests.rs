use std::time::SystemTime;

use super::*;
use crate::raft_types::log_id;
use crate::state::change_set::{Proposal, Write};
use crate::state::machine::Position;
use crate::{Term, fixtures as make};

fn state() -> ReplicatedState {
    let mut state = ReplicatedState::default();
    let mut writes = vec![
        Write::Create(make::cluster().into()),
        Write::Create(make::allocated("net", "10.0.0.0/16", 4097).into()),
        Write::Create(make::service("a-known-name", &["net"]).into()),
    ];
    for number in 2..2000u32 {
        let address = format!("10.0.{}.{}/16", number / 256, number % 256);
        let task = make::task(&format!("task{number}"), "a-known-name", u64::from(number));
        writes.push(Write::Create(make::attached(task, "net", &address).into()));
    }
    for (index, write) in (1..).zip(writes) {
        let at = SystemTime::UNIX_EPOCH;
        let id = u128::from(index);
        let proposal = Proposal {
            id,
            base: 0,
            at,
            term: None,
            writes: vec![write],
            expected: Vec::new(),
            audit_entries: vec![proto::account::AuditEntry {
                target: index.to_string(),
                ..Default::default()
            }],
        };
        state.apply(proposal, Position { index, term: Term(1) });
    }
    state
}

fn meta(state: &ReplicatedState) -> SnapshotMeta {
    let last_log_id = Some(log_id(Term(1), state.tables.index()));
    SnapshotMeta { last_log_id, ..SnapshotMeta::default() }
}

fn snapshots(dir: &Path) -> Snapshots {
    let key = DataKey::load_or_create(&dir.join("data-key")).unwrap();
    Snapshots::new(dir, key).unwrap()
}

#[test]
fn a_restored_state_equals_the_original_and_behaves_like_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut state = state();
    let meta = meta(&state);
    // A start removes what an earlier run left unfinished.
    let unfinished = snapshots(dir.path()).build(&meta, &state).unwrap();
    snapshots(dir.path()).keep(&meta, unfinished, 0).unwrap_err();

    let snapshots = snapshots(dir.path());
    let file = snapshots.build(&meta, &state).unwrap();
    snapshots.keep(&meta, file, 0).unwrap();
    let loaded = snapshots.load(0..0).unwrap().unwrap();
    let mut restored = loaded.state;
    assert_eq!(loaded.meta, meta);
    assert!(state.tables.diff(&restored.tables).is_empty());
    assert!(state.tables.cursors().last_addresses().eq(restored.tables.cursors().last_addresses()));
    assert!(state.tables.audit_log().entries().eq(restored.tables.audit_log().entries()));
    assert!(state.answered.iter().eq(restored.answered.iter()));
    assert_eq!(state.tables.moment(), restored.tables.moment());
    assert_eq!(state.tables.cursors().last_vni(), restored.tables.cursors().last_vni());

    // Both states recognise a repeated proposal.
    let again = |state: &mut ReplicatedState| {
        let writes = vec![Write::Create(make::node("new").into())];
        let at = SystemTime::UNIX_EPOCH;
        let proposal = Proposal {
            id: 1,
            base: 0,
            at,
            term: None,
            writes,
            expected: Vec::new(),
            audit_entries: Vec::new(),
        };
        state.apply(proposal, Position { index: 5000, term: Term(1) })
    };
    assert_eq!(again(&mut state), again(&mut restored));
}

#[test]
fn a_damaged_or_cut_snapshot_is_refused_and_nothing_in_it_is_readable() {
    let dir = tempfile::tempdir().unwrap();
    let state = state();
    let meta = meta(&state);
    let snapshots = snapshots(dir.path());
    let file = snapshots.build(&meta, &state).unwrap();
    snapshots.keep(&meta, file, 0).unwrap();
    let path = snapshots.list().unwrap().remove(0);
    let bytes = std::fs::read(&path).unwrap();
    assert!(!bytes.windows(12).any(|window| window == b"a-known-name"));
    let restore = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        snapshots.load(0..u64::MAX)
    };
    assert!(restore(&bytes).is_ok());
    for length in [0, 11, 40, bytes.len() / 2, bytes.len() - 1] {
        assert!(matches!(restore(&bytes[..length]), Err(Error::Damaged { .. })), "{length} bytes");
    }
    // Whole frames are missing at the end.
    let last = 8 + 24 + 16;
    assert!(matches!(restore(&bytes[..bytes.len() - last]), Err(Error::Damaged { .. })));
    for place in [3, 30, bytes.len() / 2] {
        let mut damaged = bytes.clone();
        damaged[place] ^= 1;
        assert!(matches!(restore(&damaged), Err(Error::Damaged { .. })), "byte {place}");
    }
    let mut newer = bytes;
    newer[8] = 2;
    assert!(matches!(restore(&newer), Err(Error::Format { found: 2, .. })));
}

#[test]
fn an_invalid_record_refuses_the_snapshot_however_many_chunks_follow() {
    let dir = tempfile::tempdir().unwrap();
    let (snapshots, state) = (snapshots(dir.path()), state());
    let chunks = Vec::from_iter(state::chunks(&meta(&state), &state));
    let (second_meta, cut_record) = (&chunks[0][..], &[9, 0][..]);
    for (invalid, expected) in [(second_meta, "a second meta record"), (cut_record, "a record is cut off")] {
        for place in [1, chunks.len()] {
            let mut parts = Vec::from_iter(chunks.iter().map(Vec::as_slice));
            parts.insert(place, invalid);
            let mut writer = snapshots.writer().unwrap();
            parts.into_iter().try_for_each(|chunk| writer.push(chunk)).unwrap();
            let error = snapshots.restore(&writer.finish().unwrap()).unwrap_err();
            assert!(matches!(&error, Error::Content { reason, .. } if reason.contains(expected)), "{error}");
        }
    }
}

/// Snapshots of the same state, one for each of these indexes.
fn with_snapshots_at(dir: &Path, indexes: &[u64]) -> Snapshots {
    let (snapshots, mut state) = (snapshots(dir), ReplicatedState::default());
    for index in indexes {
        state.tables.set_index(*index);
        let file = snapshots.build(&meta(&state), &state).unwrap();
        snapshots.keep(&meta(&state), file, 9).unwrap();
    }
    snapshots
}

#[test]
fn an_older_snapshot_is_used_only_if_the_log_continues_it() {
    for (log, usable) in [
        (0..25, true),
        (11..21, true),
        // Entry 11 is missing.
        (12..25, false),
        // The contents of the damaged snapshot exist nowhere else.
        (0..20, false),
        (21..25, false),
        (0..0, false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = with_snapshots_at(dir.path(), &[5, 10, 20]);
        let newest = snapshots.list().unwrap().pop().unwrap();
        std::fs::write(&newest, "damaged").unwrap();
        let loaded = snapshots.load(log.clone());
        assert_eq!(newest.exists(), !usable);
        match loaded {
            Ok(loaded) => assert_eq!((loaded.unwrap().state.tables.index(), usable), (10, true), "{log:?}"),
            Err(Error::Damaged { path, .. }) => assert_eq!((path, usable), (newest, false), "{log:?}"),
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn the_requested_number_of_older_snapshots_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let snapshots = with_snapshots_at(dir.path(), &[1, 2, 3, 4, 5]);
    let indexes = || snapshots.list().unwrap().iter().filter_map(|path| index_of(path)).collect::<Vec<_>>();
    for (older, left) in
        [(9, vec![1, 2, 3, 4, 5]), (4, vec![1, 2, 3, 4, 5]), (2, vec![3, 4, 5]), (0, vec![5])]
    {
        snapshots.trim(older).unwrap();
        assert_eq!(indexes(), left);
        assert_eq!(snapshots.oldest().unwrap(), left.first().copied());
    }
}
