//! An image whose files are damaged on the disk is repaired, or fetched again.

use std::io::Cursor;
use std::process::Command;

use engine::runtime::{ContainerConfig, Runtime};
use tokio::sync::watch;

use crate::image;
use crate::node::{IMAGE, Node};
use crate::registry::Registry;

const EMPTY_FILES: &str = "find *.snapshotter.*/snapshots -type f -exec truncate -s 0 {} +";
const EMPTY_BLOBS: &str = "truncate -s 0 *.content/blobs/*/*";
const OVERWRITE_LAYERS: &str = "find *.content/blobs -type f -size +2k -exec shred -x -n 1 {} +";
/// Version 0.3 has written no labels.
const REMOVE_LABELS: &str = r#"
    snapshots="ctr -n swarm -a $(find "$EXEC_ROOT" -name containerd.sock) snapshots"
    keys=$($snapshots ls | grep -o '^sha256:[0-9a-f]*')
    for key in $keys; do $snapshots label $key swarm.directory= swarm.fingerprint=; done"#;

/// Runs the scripts in the root directory of the node's containerd.
fn damage(node: &Node, scripts: &[&str]) {
    let mut shell = Command::new("sh");
    shell.current_dir(node.config.data_root.join("containerd")).env("EXEC_ROOT", &node.config.exec_root);
    assert!(shell.args(["-ec", &scripts.join("\n")]).status().unwrap().success());
}

async fn assert_runs(node: &Node, image: &str) {
    let id = format!("c{}", rand::random::<u32>());
    let config = ContainerConfig { image: image.into(), ..node.script(&id, "cat /etc/marker") };
    assert_eq!(node.stdout_of(&config).await.trim(), "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_files_are_restored_without_a_registry() {
    let mut node = Node::start().await;
    for scripts in [
        &[EMPTY_FILES][..],
        &[EMPTY_FILES, REMOVE_LABELS],
        &["rm -r *.snapshotter.*/snapshots/*/fs/bin"],
        &["find . -name marker -exec shred -x {} +"],
    ] {
        damage(&node, scripts);
        node.restart().await;
        assert_runs(&node, IMAGE).await;
    }

    // Without a restart, one container has to fail.
    damage(&node, &[EMPTY_FILES]);
    node.runtime().create(&node.script("fails", "true")).await.unwrap();
    if node.runtime().start("fails").await.is_ok() {
        node.runtime().wait("fails").await.unwrap();
    }
    assert_runs(&node, IMAGE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_blobs_are_fetched_or_loaded_again() {
    let mut node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.0/8".into()]).await;
    let mut registry = Registry::start(node.place.root.join("registry")).await;
    registry.push("app:v1", &image::plain()).await;
    let name = format!("{}/app:v1", registry.host);
    let pinned = format!("{name}@{}", node.pull(&name).await.unwrap().digest);

    for blobs in [EMPTY_BLOBS, OVERWRITE_LAYERS, "rm *.content/blobs/*/*"] {
        damage(&node, &[EMPTY_FILES, blobs]);
        node.restart().await;
        node.pull(&pinned).await.unwrap();
        assert_runs(&node, &name).await;
    }

    // Containers need no blobs, but a holder must not claim to have them. A user's pull brings them back.
    damage(&node, &[OVERWRITE_LAYERS]);
    node.runtime().hold_for_swarm(&pinned).await.unwrap_err();
    assert_runs(&node, &name).await;
    node.images().pull(&name, None, &watch::Sender::default()).await.unwrap();
    node.runtime().hold_for_swarm(&pinned).await.unwrap();

    registry.stop();
    damage(&node, &[EMPTY_FILES, EMPTY_BLOBS]);
    node.restart().await;
    let error = node.pull(&name).await.unwrap_err().to_string();
    assert!(error.ends_with("is damaged, so pull, load or build it again"), "{error}");
    node.images().load_named(Box::new(Cursor::new(image::plain().oci_archive(&name)))).await.unwrap();
    assert_runs(&node, &name).await;
}
