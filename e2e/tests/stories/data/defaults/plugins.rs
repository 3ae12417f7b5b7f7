//! A plugin's volume holds its task if its scope is `local`, and has one writer if it is `global`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use e2e::{Background, quoted, wait};

use super::*;

const PLUGIN: &str = include_str!("plugin.py");

/// Each task has a host name of its own.
const WRITER: &str = "while :; do hostname >>/data/log; sleep 0.1; done";

/// Runs the plugin `shelf` on both workers. `volumes` chooses its directory on each.
fn start_plugins(lab: &Lab, scope: &str, volumes: impl Fn(&Host) -> PathBuf) -> [Background; 2] {
    [2, 3].map(|number| {
        let host = lab.host(number);
        let [socket, volumes] = [host.folder().join("plugins/shelf.sock"), volumes(host)];
        let arguments = ["-c", PLUGIN, socket.to_str().unwrap(), scope, volumes.to_str().unwrap()];
        let plugin = host.start_program("python3", &arguments);

        lab.host(1).wait_output(&format!("swarmctl node inspect {}", host.name()), "shelf");
        plugin
    })
}

#[test]
fn a_volume_of_a_local_plugin_holds_its_task_and_is_backed_up() {
    let lab = three_hosts("a local plugin");
    let manager = lab.host(1);
    let _plugins = start_plugins(&lab, "local", |host| host.folder().join("shelf"));

    let project = "{services: {db: {image: $IMG, volumes: ['db:/data']}}, volumes: {db: {driver: shelf}}}";
    manager.sh(&format!("echo {} | swarmctl stack deploy -c - shop", quoted(project))).ok();
    exec(manager, "shop_db", "echo order >/data/rows");
    assert!(lab.host(2).folder().join("shelf/shop_db/rows").exists());
    open_h3(manager);

    manager.sh("swarmctl node update --availability drain h2").ok();
    assert_waits_for_h2(manager, "shop_db");
    manager.sh("swarmctl node update --availability active h2").ok();
    assert_eq!(exec(manager, "shop_db", "cat /data/rows"), "order");

    let store = lab.folder().join("store").display().to_string();
    let patiently = |script: &str| manager.sh_within(4 * TIMEOUT, script);
    patiently(&format!("mkdir {store}; swarmctl backup target add nas {store}")).ok();
    patiently("swarmctl backup create --stack shop").prints("complete");
    exec(manager, "shop_db", "echo mistake >/data/rows");
    patiently("swarmctl backup restore --force --volume shop_db").ok();
    assert_eq!(exec(manager, "shop_db", "cat /data/rows"), "order");
}

#[test]
fn a_single_replica_on_shared_storage_waits_while_its_node_is_cut_off() {
    let lab = three_hosts("shared storage");
    let [manager, worker] = [1, 2].map(|number| lab.host(number));
    let _plugins = start_plugins(&lab, "global", |_| lab.folder().join("shelf"));
    let log = lab.folder().join("shelf/db/log");

    let flags = "--name db --stop-grace-period 1s --mount source=db,target=/data,volume-driver=shelf";
    manager.sh(&format!("swarmctl service create --detach {flags} $IMG sh -c {}", quoted(WRITER))).ok();
    assert_eq!(node_of(manager, "db"), "h2");
    open_h3(manager);

    worker.disconnect();
    manager.wait_status("h2", "Down", TIMEOUT);
    manager.wait_output("swarmctl service ps --no-trunc db", "swarmctl node rm h2");
    let before = lines(&log).len();
    wait("the old task to write on", TIMEOUT, || {
        (lines(&log).len() > before + 20).then_some(()).ok_or("it has not")
    });
    assert_eq!(writers(&log).len(), 1);

    worker.power_off();
    manager.sh("swarmctl node rm h2").ok();
    wait("the successor to write", TIMEOUT, || (writers(&log).len() > 1).then_some(()).ok_or("it has not"));
    assert_eq!(node_of(manager, "db"), "h3");

    let turns = writers(&log);
    assert_eq!(BTreeSet::from_iter(&turns).len(), turns.len(), "two tasks have written in turns");
}

fn lines(log: &Path) -> Vec<String> {
    fs::read_to_string(log).unwrap().lines().map(String::from).collect()
}

/// The tasks in the order in which they have written.
fn writers(log: &Path) -> Vec<String> {
    let mut names = lines(log);
    names.dedup();
    names
}
