//! A standby takes over from a node that dies.

use super::*;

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
