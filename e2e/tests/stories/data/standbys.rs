//! A standby follows its volume, and takes over from a node that has died.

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
fn a_standby_takes_over_and_the_old_node_keeps_its_data_aside() {
    let lab = Lab::swarm_with_own_folders("standby-promote", 1, 1);
    let manager = lab.host(1);
    deploy(manager);
    wait("a refresh that sends only changes", TIMEOUT, || {
        let sent = manager.sh("swarmctl volume standby ls --format '{{.SentBytes}}'").ok();
        if sent.trim().parse().is_ok_and(|bytes: u64| bytes < 40_000) { Ok(()) } else { Err(sent) }
    });

    lab.host(2).sh("swarmctl swarm leave").fails("latest writes to shop_db");

    // No refresh is under way once one has failed.
    manager.sh("swarmctl volume update --before-copy shop_db:false shop_db").ok();
    wait_for_standby(manager, "h2 h1 failing");
    exec(manager, "shop_db", "echo lost >>/data/rows");
    lab.host(2).power_off();
    manager.wait_output("swarmctl service ps --no-trunc shop_db", "swarmctl volume promote");

    manager.sh("swarmctl volume update --before-copy '' --every 1h shop_db").ok();
    manager.sh("swarmctl volume promote shop_db </dev/null 2>&1 || true").prints("all later writes");
    manager.sh("swarmctl volume promote --force shop_db").ok();
    assert_eq!(node_of(manager, "shop_db"), "h1");
    assert_eq!(exec(manager, "shop_db", "echo $(cat /data/rows /wal/log)").trim(), "copied copied");

    manager.sh("swarmctl status || true").prints("later writes are only on h2, which is down");

    lab.host(2).power_on();
    lab.host(2).start();
    manager.wait_output("swarmctl status || true", "swarmctl volume revert shop_db");
    let diverged = format!("cat {}/volumes/.copies/*/data/rows || true", lab.host(2).data_root().display());
    lab.host(2).wait_output(&diverged, "lost");
}
