//! A standby follows its volume, and takes over from a node that has died or lost its data.

mod slow;

use std::time::{Duration, Instant};

use e2e::{Host, Lab, TIMEOUT, quoted, wait};

use super::moves::{exec, node_of};

const PROJECT: &str = "
services:
  db:
    image: $IMG
    network_mode: none
    volumes: ['db:/data', /wal]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1s}}
volumes:
  db:
    x-swarmd: {standby: 1, every: 1s}
";

/// Deploys the stack `shop` on h2, and waits until h1 has the row `copied`.
fn deploy(manager: &Host) {
    manager
        .sh(&format!(
            "mkdir -p /srv/shop; cd /srv/shop; printf %s {} >compose.yaml
            swarmctl node update --availability pause h1
            swarmctl stack deploy",
            quoted(PROJECT)
        ))
        .prints("update volume shop_db: standby, every");
    exec(
        manager,
        "shop_db",
        "echo copied | tee /data/rows >/wal/log; head -c 4000000 /dev/urandom >/data/table",
    );
    manager.wait_output("swarmctl status || true", "standby missing");

    manager.sh("swarmctl node update --availability active h1").ok();
    wait_for_standby(manager, "h2 h1 fresh");
}

#[track_caller]
fn wait_for_standby(manager: &Host, expected: &str) {
    manager.wait_output("swarmctl volume standby ls --format '{{.Source}} {{.Node}} {{.State}}'", expected);
}

/// Waits until the only standby has all writes up to now.
#[track_caller]
pub(super) fn wait_for_refresh(manager: &Host) {
    let called = Instant::now();
    wait("a refresh", 3 * TIMEOUT, || {
        let elapsed = called.elapsed();
        let row = manager.sh("swarmctl volume standby ls --format '{{.Age}} {{.State}} {{.Reason}}'").ok();
        let age = row.split_once(" fresh").and_then(|(age, _)| proto::units::parse_duration(age));
        // The age is rounded down to seconds.
        age.filter(|age| *age + Duration::from_secs(1) < elapsed).ok_or(row)
    });
}

#[test]
fn a_wiped_volume_comes_back_whether_or_not_the_standby_has_seen_the_wipe() {
    let lab = Lab::swarm_with_own_folders("standby-wiped", 1, 1);
    let manager = lab.host(1);
    let wipe = || exec(manager, "shop_db", "rm /data/table; echo initialised | tee /data/rows >/wal/log");
    let rows = || exec(manager, "shop_db", "echo $(cat /data/rows /wal/log) $(ls /data)");
    deploy(manager);

    let before = manager.sh("date --utc +%FT%T.%NZ").ok();
    wipe();
    wait_for_refresh(manager);
    manager.sh("swarmctl volume history shop_db").prints("-3.8");
    manager.sh("swarmctl volume revert --force --to 1h shop_db").fails("its oldest copy is from");

    let revert = format!("swarmctl volume revert --to {} shop_db", before.trim());
    manager.sh(&format!("{revert} </dev/null")).fails("from the standby copy on h1");
    manager.sh(&format!("{revert} --force")).ok();
    assert_eq!(rows().trim(), "copied copied rows table");

    // The data that the revert has replaced is the only ordinary copy.
    wait_for_standby(manager, "h1 h2 fresh");
    manager.sh("swarmctl volume revert --force shop_db").ok();
    assert_eq!(rows().trim(), "initialised initialised rows");
    manager.sh(&format!("{revert} --force")).ok();

    // No refresh is under way once one has failed.
    wait_for_standby(manager, "h1 h2 fresh");
    manager.sh("swarmctl volume update --before-copy shop_db:false shop_db").ok();
    wait_for_standby(manager, "h1 h2 failing");
    wipe();
    manager.sh("swarmctl volume promote shop_db </dev/null").fails("has lost the data of shop_db");
    manager.sh("swarmctl volume promote --force shop_db").ok();
    assert_eq!(rows().trim(), "copied copied rows table");
}

#[test]
fn a_removed_volume_comes_back_from_its_last_copy() {
    let lab = Lab::swarm_with_own_folders("standby-removed", 1, 1);
    let manager = lab.host(1);
    let source = lab.host(2);
    deploy(manager);

    manager.sh("swarmctl stack rm shop").ok();
    wait_for_refresh(manager);
    manager.sh("swarmctl volume standby ls --format '{{.Volumes}}'").prints("shop_db,shop_db.1-wal-");
    source.wait_output("swarmctl volume rm shop_db 2>&1 || true", "in use by a standby");
    source.sh("swarmctl volume prune --all --force && swarmctl volume rm --discard shop_db").ok();
    manager.wait_output("swarmctl status || true", "volume shop_db: last copy");

    manager.sh("cd /srv/shop; swarmctl stack diff 2>&1 || true").prints("swarmctl volume revert shop_db");
    manager.sh("swarmctl volume revert shop_db </dev/null").fails("replaces the data of shop_db");
    manager.sh("swarmctl volume revert --force shop_db && cd /srv/shop && swarmctl stack deploy").ok();
    assert_eq!(exec(manager, "shop_db", "cat /data/rows").trim(), "copied");
}

#[test]
fn a_task_that_stops_for_copies_runs_during_the_bulk_of_the_first_one() {
    let lab = Lab::swarm("standby-stopped", 1, 1);
    let manager = lab.host(1);
    manager
        .sh("swarmctl node update --availability pause h1
        swarmctl service create --detach --name db --mount src=rows,dst=/data --stop-grace-period 0s $IMG")
        .ok();
    let first = manager.wait_running("db", 1).remove(0);
    exec(manager, "db", "head -c 20000000 /dev/urandom >/data/table");

    // At this rate, the copy outlasts the story.
    manager
        .sh("swarmctl node update --availability active h1
        swarmctl volume update --standby 1 --every 1h --copy-mode stop --rate-limit 64k rows")
        .ok();
    manager.wait_output("swarmctl volume operation ls", "MiB)");
    assert_eq!(manager.wait_running("db", 1)[0].id, first.id);

    manager.sh("swarmctl volume update --rate-limit 0 rows").ok();
    manager.sh("swarmctl volume operation cancel $(swarmctl volume operation ls --quiet)").ok();
    manager.sh("swarmctl volume update --every 5s rows").ok();
    wait_for_standby(manager, "h2 h1 fresh");
    manager.sh("swarmctl volume update --every 1h rows").ok();
    assert_ne!(manager.wait_running("db", 1)[0].id, first.id);
}
