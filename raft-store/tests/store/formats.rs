//! Reads the files of earlier versions.
//!
//! `fixtures/<format>/` holds the directory of a manager with its data key, as written by the version that introduced
//! this format of the log, the snapshots and the hard state. The fixtures never change. A new format gets a new
//! fixture, made with `FORMAT=<name> cargo nextest run -p raft-store --run-ignored all -E
//! 'test(=formats::writes_a_fixture)'`, and its name is added to `FORMATS`.

use std::path::{Path, PathBuf};

use proto::model::{Cluster, Meta};
use raft_store::{Actor, Object, Options, Transaction};

use crate::common::{Manager, create_node, eventually, objects};

/// The formats, the oldest first.
const FORMATS: [&str; 1] = ["1"];

/// The number of nodes. The first ones are in a snapshot, the others in the log.
const NODES: u32 = 50;

fn fixture(format: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(format)
}

fn small(options: &mut Options) {
    options.segment_bytes = 1 << 10;
}

fn content(cluster: Cluster) -> Vec<Object> {
    let task = objects::attached(objects::task("task", "web", 1), "net", "10.0.9.3/24");
    vec![
        cluster.into(),
        objects::allocated("net", "10.0.9.0/24", 4097).into(),
        objects::service("web", &["net"]).into(),
        task.into(),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_every_earlier_version_are_read() {
    for format in FORMATS {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("a");
        std::fs::create_dir(&copy).unwrap();
        for file in std::fs::read_dir(fixture(format)).unwrap() {
            let path = file.unwrap().path();
            std::fs::copy(&path, copy.join(path.file_name().unwrap())).unwrap();
        }
        let manager = Manager::start_with(dir.path(), "a", "127.0.0.1:0", small).await;
        create_node(&manager.store, "new").await;
        let view = manager.store.view();
        assert_eq!(view.nodes().len() as u32, NODES + 1, "format {format}");
        for number in 0..NODES {
            assert!(
                view.node(&format!("node{number}").as_str().into()).is_some(),
                "format {format}: {number}"
            );
        }
        let net = "net".into();
        let owner = view.addresses().owner(&net, "10.0.9.3".parse().unwrap());
        assert!(owner.is_some(), "format {format}: the task's address is free");
        // The store sets the version and the times.
        let found: Vec<Object> = view.objects().map(|object| object.with_meta(Meta::default())).collect();
        for expected in content(objects::cluster()) {
            assert!(found.contains(&expected), "format {format}: {expected:?} is not in {found:?}");
        }
        assert_eq!(raft_store::allocation_errors(&view), [], "format {format}");
        manager.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "once a format: FORMAT=<name>"]
async fn writes_a_fixture() {
    let target = fixture(&std::env::var("FORMAT").unwrap());
    assert!(!target.exists(), "fixtures are never changed");
    let dir = tempfile::tempdir().unwrap();
    let manager = Manager::start_with(dir.path(), "a", "127.0.0.1:0", small).await;
    manager.store.bootstrap(content(objects::cluster_with_snapshots(20, 0, 5))).await.unwrap();
    for number in 0..NODES {
        create_node(&manager.store, &format!("node{number}")).await;
    }
    let change = |tx: &mut Transaction| {
        let node = proto::model::Node::clone(tx.node(&"node0".into()).unwrap());
        tx.update(node);
        let meta = tx.cluster().unwrap().meta;
        tx.update(Cluster { meta, ..objects::cluster() });
        Ok::<_, std::convert::Infallible>(())
    };
    manager.store.update(&Actor::System, change).await.unwrap();
    let written = dir.path().join("a");
    let files = || std::fs::read_dir(&written).unwrap().map(|file| file.unwrap().path());
    let has =
        |start: &str| files().any(|path| path.file_name().unwrap().to_str().unwrap().starts_with(start));
    eventually("a snapshot", || has("snapshot-0").then_some(())).await;
    manager.stop().await;
    std::fs::create_dir_all(&target).unwrap();
    for path in files() {
        std::fs::copy(&path, target.join(path.file_name().unwrap())).unwrap();
    }
}
