//! A manager whose log is damaged gets its state from the others, and the only one says how to go on.

use std::path::Path;
use std::sync::Arc;

use raft_store::{Options, Store};

use crate::common::{Manager, Tcp, bounded, create_node, eventually, files, group, has_node, leader};

fn options(dir: &Path, name: &str) -> Options {
    Options::new(dir.join(name), name.into(), "127.0.0.1:0".into(), Arc::new(Tcp(name.into())))
}

/// Changes one byte in the middle of the manager's log.
fn damage_log(dir: &Path, manager: &str) {
    let log = files(dir, manager, "log-").pop().unwrap();
    let mut bytes = std::fs::read(&log).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(log, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_managers_with_a_damaged_log_gets_its_state_from_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    for number in 0..20 {
        create_node(&managers[0].store, &format!("node{number}")).await;
    }
    has_node(&managers[2].store, "node19").await;
    let damaged = managers.pop().unwrap();
    let (old_id, addr) = (damaged.store.raft_id(), damaged.addr.clone());
    damaged.stop().await;
    damage_log(dir.path(), "c");

    let new = Manager::start_with(dir.path(), "c", &addr, |_| {}).await;
    assert_ne!(new.store.raft_id(), old_id, "it must not vote as the member that has lost entries");
    assert_eq!(new.store.view().nodes().len(), 0);
    let first = &managers[leader(&managers).await].store;
    bounded("it joins", first.membership().add("c".into(), addr.clone())).await.unwrap();
    has_node(&new.store, "node19").await;
    let members = || first.membership().members();
    eventually("three members", || (members().len() == 3).then_some(())).await;
    assert!(members().iter().all(|member| member.voter && member.raft_id != old_id));

    // The damaged files are kept until the manager has a vote again.
    let aside = dir.path().join("c.damaged");
    assert!(aside.exists());
    new.stop().await;
    let again = Manager::start_with(dir.path(), "c", &addr, |_| {}).await;
    has_node(&again.store, "node19").await;
    assert!(!aside.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_manager_with_a_damaged_log_continues_with_the_entries_before_the_damage() {
    let dir = tempfile::tempdir().unwrap();
    let only = group(dir.path(), &["a"]).await.remove(0);
    for number in 0..20 {
        create_node(&only.store, &format!("node{number}")).await;
    }
    only.stop().await;
    damage_log(dir.path(), "a");

    let refused = Store::open(options(dir.path(), "a")).await.err().unwrap().to_string();
    for part in ["log-", "is damaged at offset", "later changes", "swarm init --force-new-cluster"] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
    Store::force_new_cluster(&options(dir.path(), "a"), |_, _| {}).await.unwrap();
    let manager = Manager::start(dir.path(), "a").await;
    has_node(&manager.store, "node0").await;
    let left = manager.store.view().nodes().len();
    assert!((1..20).contains(&left), "{left} of 20 nodes are left");
    create_node(&manager.store, "afterwards").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_whose_snapshot_is_missing_does_not_begin_with_an_empty_state() {
    let dir = tempfile::tempdir().unwrap();
    let only = group(dir.path(), &["a"]).await.remove(0);
    only.stop().await;
    // The new group has its whole state in the snapshot.
    Store::force_new_cluster(&options(dir.path(), "a"), |_, _| {}).await.unwrap();
    files(dir.path(), "a", "snapshot-").into_iter().for_each(|path| std::fs::remove_file(path).unwrap());
    let refused = Store::open(options(dir.path(), "a")).await.err().unwrap().to_string();
    assert!(refused.contains("is missing") && refused.contains("snapshot restore"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_without_its_vote_does_not_begin_as_another_member_with_the_same_state() {
    let dir = tempfile::tempdir().unwrap();
    let only = group(dir.path(), &["a"]).await.remove(0);
    only.stop().await;
    // The new group has no log yet.
    Store::force_new_cluster(&options(dir.path(), "a"), |_, _| {}).await.unwrap();
    std::fs::remove_file(dir.path().join("a/raft-state")).unwrap();
    let refused = Store::open(options(dir.path(), "a")).await.err().unwrap().to_string();
    assert!(refused.contains("raft-state is damaged or missing"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_the_state_of_the_damaged_files_if_all_other_managers_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b"]).await;
    for number in 0..20 {
        create_node(&managers[0].store, &format!("node{number}")).await;
    }
    let lost = managers.pop().unwrap();
    managers.remove(0).stop().await;
    lost.kill().await;
    damage_log(dir.path(), "a");

    let empty = Manager::start(dir.path(), "a").await;
    assert_eq!(empty.store.view().nodes().len(), 0);
    empty.stop().await;
    Store::force_new_cluster(&options(dir.path(), "a"), |_, _| {}).await.unwrap();
    let manager = Manager::start(dir.path(), "a").await;
    has_node(&manager.store, "node0").await;
    create_node(&manager.store, "afterwards").await;
}
