//! Failovers from a node that hangs, restarts its task or shuts down, and among managers.

use std::path::PathBuf;

use e2e::TaskProcess;

use super::*;

#[test]
fn the_task_of_a_frozen_daemon_is_cut_off_before_its_successor_starts() {
    let lab = armed(Lab::swarm("failover from a frozen daemon", 1, 2));
    let writer = lab.host(2);
    writer.sh("swarmctl swarm leave").fails("--move-volumes");
    let old_task = lab.enter(&lab.host(1).wait_running("db", 1)[0]);

    writer.freeze();
    // The managers would wait a minute for a machine that answers.
    block(writer, "icmp type echo-request");
    assert_fenced_failover(&lab);
    // Only the fence has silenced the old task.
    old_task.sh("wget -qO- http://127.0.0.1/cgi-bin/add?local").prints("copied");
    // A paused machine would outlive its lease, so its peers have dropped the task too.
    wait("h3 to forget the old task", BOUND, || {
        let script = |netns: &PathBuf| format!("nsenter --net={} bridge fdb show\n", netns.display());
        let entries = lab.host(3).sh(&String::from_iter(lab.host(3).namespaces().iter().map(script)));
        let has_forgotten =
            entries.stdout.contains("vx0") && !entries.stdout.contains(&writer.addr().to_string());
        if has_forgotten { Ok(()) } else { Err(entries) }
    });

    unblock(writer);
    writer.resume();
    assert_old_node_steps_back(&lab);
}

#[test]
fn a_task_that_its_node_restarts_stays_behind_the_fence() {
    let lab = armed(Lab::swarm("restart behind a fence", 1, 2));
    let writer = lab.host(2);
    let crash = || {
        let mut servers = e2e::find_processes("httpd", "/tmp").into_iter().map(|pid| TaskProcess { pid });
        let server = servers.find(|server| writer.runs(*server)).unwrap();
        writer.sh(&format!("kill -9 {}", server.pid)).ok();
    };
    let wait_restarts = |count| {
        wait("a restart", BOUND, || {
            let restarts = writer.read_log().matches("restarting a task").count();
            if restarts == count { Ok(()) } else { Err(restarts) }
        });
    };

    // Both grantors go silent together, since the holder would ask a remaining one to waive the fence.
    lab.host(1).kill();
    block(writer, &format!("ip saddr {}", lab.host(3).addr()));
    wait("the fence to close", BOUND, || write(&lab, 2, "early").err().ok_or("it is open"));
    crash();
    wait_restarts(1);
    assert!(write(&lab, 2, "fenced").is_err());

    // The standby's node answers again.
    unblock(writer);
    assert!(!wait_write(&lab, 2, "open").contains("fenced"));
    crash();
    wait_restarts(2);
    assert!(wait_write(&lab, 2, "restarted").contains("copied"));
}

#[test]
fn a_machine_that_shuts_down_hands_over_its_last_writes() {
    let lab = armed(Lab::swarm("failover after a shutdown", 1, 2));
    let writer = lab.host(2);
    wait_write(&lab, 2, "recent");

    // Without systemd, a shutdown takes a new process. A clean stop of the old one would disarm the failover.
    writer.kill();
    writer.launch_with_more(&["shutdown"]);
    assert!(writer.wait_exit().success());
    writer.power_off();

    assert!(wait_write(&lab, 3, "new").contains("recent"));
}

#[test]
fn a_node_that_returns_to_a_blocked_failover_keeps_its_writes() {
    let lab = armed(Lab::swarm("return to a blocked failover", 1, 2));
    let [manager, writer, standby] = [1, 2, 3].map(|number| lab.host(number));

    manager.kill();
    wait_lifted(writer);
    for host in [manager, standby] {
        block(host, &format!("ip saddr {} th sport != 8080", writer.addr()));
    }
    wait_write(&lab, 2, "recent");

    manager.start();
    wait("a blocked failover", BOUND, || {
        let list = manager.sh("swarmctl volume standby ls");
        if list.stdout.contains("blocked") { Ok(()) } else { Err(list) }
    });

    // The node reaches its standby first, and learns there of the revocation.
    unblock(standby);
    writer.wait_log("the lease has expired");
    unblock(manager);
    assert!(wait_write(&lab, 2, "returned").contains("recent"));
    wait_armed(&lab);
}

#[test]
fn three_managers_fail_over_among_themselves() {
    let lab = armed(Lab::swarm("failover among managers", 3, 0));
    lab.host(2).power_off();
    assert_fenced_failover(&lab);
}
