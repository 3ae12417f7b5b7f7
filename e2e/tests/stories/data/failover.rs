//! Automatic failover. h1 is a manager, h2 has the volume, and h3 its standby.

mod robustness;
mod slow;

use std::time::Duration;

use e2e::{Host, Lab, wait};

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
fn a_node_that_reaches_only_its_standby_and_its_clients_is_cut_off() {
    let lab = armed(Lab::swarm("failover in a partition", 1, 2));
    let writer = lab.host(2);

    block(lab.host(1), &format!("ip saddr {} th sport != 8080", writer.addr()));
    assert_fenced_failover(&lab);

    unblock(lab.host(1));
    assert_old_node_steps_back(&lab);
}
