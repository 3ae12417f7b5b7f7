//! Automatic failover. h1 is a manager, h2 has the volume, and h3 its standby.

mod robustness;

use std::path::PathBuf;
use std::time::Duration;

use e2e::{Host, Lab, TaskProcess, wait};

/// A failover waits for the node to be down, for the lease, and for the new task.
const BOUND: Duration = Duration::from_secs(120);

const METRICS: [&str; 2] = ["--metrics-addr", "127.0.0.1:9323"];
const SCRAPE: &str = "curl -fsS --noproxy '*' 127.0.0.1:9323/metrics";

/// A server that appends each query to a file in its volume, and answers with the whole file.
const DATABASE: &str = r#"
mkdir -p /tmp/cgi-bin
cat >/tmp/cgi-bin/add <<'END'
#!/bin/sh
echo "$QUERY_STRING" >>/data/rows
printf 'Content-Type: text/plain\r\n\r\n'
cat /data/rows
END
chmod +x /tmp/cgi-bin/add
exec httpd -f -h /tmp"#;

/// The standby has the row "copied", and is not refreshed again.
fn armed(lab: Lab) -> Lab {
    let manager = lab.host(1);
    manager
        .sh(&format!(
            "swarmctl node update --availability pause h3
        swarmctl network create --driver overlay back
        swarmctl service create --detach --name db --network back --mount src=rows,dst=/data --at-most-one \
            --constraint node.hostname!=h1 --publish mode=host,published=8080,target=80 \
            --stop-grace-period 0s --restart-delay 0s $IMG sh -c {}",
            e2e::quoted(DATABASE)
        ))
        .ok();
    manager.wait_running("db", 1);
    wait_write(&lab, 2, "copied");

    manager
        .sh("swarmctl node update --availability active h3
        swarmctl volume update --standby 1 --every 1h --failover auto --max-age 3h --lease 8s rows")
        .ok();
    wait_armed(&lab);
    lab
}

/// Adds a row through the port of this host, and returns all rows.
fn write(lab: &Lab, host: usize, row: &str) -> Result<String, e2e::Output> {
    let address = lab.host(host).addr();
    let output =
        lab.host(1).sh(&format!("curl -fsS -m 2 --noproxy '*' 'http://{address}:8080/cgi-bin/add?{row}'"));
    if output.code == 0 { Ok(output.stdout) } else { Err(output) }
}

#[track_caller]
fn wait_write(lab: &Lab, host: usize, row: &str) -> String {
    wait(&format!("a write on h{host}"), BOUND, || write(lab, host, row))
}

fn has_fence(host: &Host) -> bool {
    host.sh("nft list tables").ok().contains("swarmd_fence")
}

#[track_caller]
fn wait_armed(lab: &Lab) {
    wait("an armed failover", BOUND, || {
        let list = lab.host(1).sh("swarmctl volume standby ls");
        if list.stdout.contains(" armed") && has_fence(lab.host(2)) { Ok(()) } else { Err(list) }
    });
}

#[track_caller]
fn wait_lifted(host: &Host) {
    wait("a lifted fence", BOUND, || if has_fence(host) { Err("it is still up") } else { Ok(()) });
}

/// Drops the packets for the host itself that match. Those for its tasks still pass.
fn block(host: &Host, packets: &str) {
    let chain = format!("type filter hook input priority -10; {packets} drop;");
    host.sh(&format!("echo 'table inet story {{ chain input {{ {chain} }}; }}' | nft -f -")).ok();
}

fn unblock(host: &Host) {
    host.sh("nft delete table inet story").ok();
}

/// Keeps writing to the old task until the new one answers.
fn assert_fenced_failover(lab: &Lab) {
    let rows = wait("the new task", BOUND, || {
        let new = write(lab, 3, "new");
        let old = write(lab, 2, "lost");
        assert!(new.is_err() || old.is_err(), "the old task accepts writes beside the new one");
        new
    });
    assert!(rows.contains("copied") && !rows.contains("lost"), "{rows}");
}

fn assert_old_node_steps_back(lab: &Lab) {
    wait_lifted(lab.host(2));
    lab.host(1).wait_status("h2", "Ready", BOUND);
    lab.host(1).wait_output("swarmctl status", "diverged");
    assert!(write(lab, 2, "late").is_err());
    assert_eq!(lab.host(1).wait_running("db", 1)[0].node, "h3");
}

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
fn a_node_that_reaches_only_its_standby_and_its_clients_is_cut_off() {
    let lab = armed(Lab::swarm("failover in a partition", 1, 2));
    let writer = lab.host(2);

    block(lab.host(1), &format!("ip saddr {} th sport != 8080", writer.addr()));
    assert_fenced_failover(&lab);

    unblock(lab.host(1));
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
fn three_managers_fail_over_among_themselves() {
    let lab = armed(Lab::swarm("failover among managers", 3, 0));
    lab.host(2).power_off();
    assert_fenced_failover(&lab);
}
