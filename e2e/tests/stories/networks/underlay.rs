//! Changes in the network below the overlay networks, and their effect on tasks and users.

mod clouds_and_homes;

use std::collections::BTreeMap;
use std::time::Duration;

use e2e::{Host, Lab, TIMEOUT, TaskProcess, TaskRow, wait};

use super::tasks::wait_until;

const PREFIX: &str = "10.0.9.";
const ROUTER: &str = "192.168.77.1";

/// Runs one task on each host, on the network `net`. Returns the tasks in the order of their hosts.
fn web_on_each_host(lab: &Lab) -> Vec<TaskRow> {
    let h1 = lab.host(1);
    let count = lab.hosts().len();
    h1.create_network("net", "10.0.9.0/24");
    // Without `--detach`, the command would watch the running tasks for several seconds.
    h1.sh(&format!("swarmctl service create --detach --name web --network net --replicas {count} $IMG")).ok();

    let mut tasks = h1.wait_running("web", count);
    tasks.sort_by(|one, other| one.node.cmp(&other.node));
    assert!(tasks.iter().zip(lab.hosts()).all(|(task, host)| task.node == host.name()), "{tasks:#?}");
    wait_joined(lab, &tasks);
    tasks
}

fn pids(lab: &Lab, tasks: &[TaskRow]) -> BTreeMap<String, i32> {
    tasks.iter().map(|task| (task.id.clone(), lab.enter(task).pid)).collect()
}

/// Waits until all tasks reach each other.
#[track_caller]
fn wait_joined(lab: &Lab, tasks: &[TaskRow]) {
    let inside: Vec<TaskProcess> = tasks.iter().map(|task| lab.enter(task)).collect();
    wait("all tasks to reach each other", TIMEOUT, || {
        for (from, task) in inside.iter().zip(tasks) {
            if let Some(other) = tasks.iter().find(|other| !from.reaches(other.address(PREFIX))) {
                return Err(format!("{} does not reach {}", task.name, other.name));
            }
        }
        Ok(())
    });
}

fn reaches(lab: &Lab, from: &TaskRow, to: &TaskRow) -> bool {
    lab.enter(from).reaches(to.address(PREFIX))
}

#[test]
fn tasks_keep_running_while_the_network_of_a_worker_changes() {
    // With short heartbeats, the worker soon notices that its connection is dead.
    let lab = Lab::swarm_with("the network of a worker changes", 1, 2, "--dispatcher-heartbeat 2s");
    let h1 = lab.host(1);
    let tasks = web_on_each_host(&lab);
    let before = pids(&lab, &tasks);

    a_link_goes_down_and_up(&lab, &tasks);
    a_partition_between_workers_affects_no_other_path(&lab, &tasks);
    tunnels_follow_a_worker_to_its_new_address(&lab, &tasks);
    assert_eq!(pids(&lab, &h1.wait_running("web", 3)), before, "a task was touched");

    // The worker uses its new address after a restart too, and runs new tasks.
    lab.host(2).kill();
    lab.host(2).start();
    h1.sh("swarmctl service create -d --name new --network net --constraint node.hostname==h2 $IMG").ok();
    let new = h1.wait_running("new", 1).remove(0);
    wait_until("the new task to reach h1", || reaches(&lab, &new, &tasks[0]));

    // No periodic audit interferes with these: the first one comes a minute after the restart.
    network_audit_reports_and_repairs_changes(&lab, &new, &tasks[0]);
    egress_returns_when_a_firewall_is_reloaded(&lab, &new);
}

/// The link is down only briefly, as when a cable is moved to another port.
fn a_link_goes_down_and_up(lab: &Lab, tasks: &[TaskRow]) {
    lab.host(2).sh("ip link set eth0 down").ok();
    assert!(!reaches(lab, &tasks[0], &tasks[1]));

    lab.host(2).sh("ip link set eth0 up").ok();
    wait_joined(lab, tasks);
}

fn a_partition_between_workers_affects_no_other_path(lab: &Lab, tasks: &[TaskRow]) {
    let chain = "chain in { type filter hook input priority 0; ip saddr 192.168.77.13 drop; }";
    lab.host(2).sh(&format!("nft 'table ip partition {{ {chain}; }}'")).ok();
    assert!(!reaches(lab, &tasks[1], &tasks[2]));
    wait_until("the other paths", || tasks[1..].iter().all(|task| reaches(lab, &tasks[0], task)));
    lab.host(1).wait_nodes(3);

    lab.host(2).sh("nft delete table ip partition").ok();
    wait_joined(lab, tasks);
}

fn tunnels_follow_a_worker_to_its_new_address(lab: &Lab, tasks: &[TaskRow]) {
    let h1 = lab.host(1);
    let h2 = lab.host(2);
    h2.change_address(112);
    wait_joined(lab, tasks);

    h1.wait_nodes(3);
    assert_eq!(h1.inspect("node", "h2")["Status"]["Addr"], "192.168.77.112");
    assert_eq!(h2.sh("swarmctl info --format json").objects()[0]["Swarm"]["NodeAddr"], "192.168.77.112");
}

fn network_audit_reports_and_repairs_changes(lab: &Lab, task: &TaskRow, remote: &TaskRow) {
    let host = lab.host_named(&task.node);
    let audit = || host.sh("swarmctl network audit").ok();
    assert_eq!(audit(), "this node's network is as it should be");

    lab.expect_repairs();
    let network = lab.host(1).sh("swarmctl network inspect --format '{{.Id}}' net").ok();
    let ip = format!("nsenter --net={}/netns/n-{network} ip", host.exec_root().display());
    let address = remote.address(PREFIX);
    host.sh(&format!("{ip} neighbour delete {address} dev vx0; {ip} link set br0 mtu 1300")).ok();

    let output = audit();
    assert_eq!(output.lines().count(), 2, "{output}");
    assert!(output.contains("br0: set MTU 1450"), "{output}");
    assert!(output.contains(&format!("vx0: put neighbour {address}")), "{output}");
    assert_eq!(host.sh("swarmctl info --format json").objects()[0]["NetworkMended"], 2);
    assert_eq!(audit(), "this node's network is as it should be");
}

fn egress_returns_when_a_firewall_is_reloaded(lab: &Lab, task: &TaskRow) {
    const BEFORE_THE_NEXT_AUDIT: Duration = Duration::from_secs(20);
    let inside = lab.enter(task);

    lab.host_named(&task.node).sh("nft flush ruleset").ok();
    wait("the task to reach the outside", BEFORE_THE_NEXT_AUDIT, || {
        if inside.reaches(ROUTER) { Ok(()) } else { Err("it does not") }
    });
}

#[test]
fn what_a_machine_lacks_is_reported() {
    let lab = Lab::new("what a machine lacks", 1);
    the_daemon_names_a_missing_program(&lab);

    lab.host(1).start();
    lab.host(1).init("");
    a_task_names_a_port_in_use_and_starts_once_it_is_free(&lab);
    a_small_mtu_gets_a_warning(lab.host(1));
}

fn the_daemon_names_a_missing_program(lab: &Lab) {
    let h1 = lab.host(1);
    // The folder has all programs but `nft`, which every task needs.
    let programs = lab.folder().join("programs");
    let links = format!(
        "mkdir {0}; for folder in /usr/local/sbin /usr/local/bin /usr/sbin /usr/bin /sbin /bin; do
             find $folder/ -maxdepth 1 ! -type d ! -name nft -exec ln -sf -t {0} {{}} + ; done",
        programs.display()
    );
    h1.sh(&links).ok();
    h1.launch_with_path(&programs);
    assert!(!h1.wait_exit().success());
    let log = h1.read_log();
    let last = log.lines().last().unwrap_or_default();
    assert!(last.contains("this machine cannot be a node") && last.contains("install nftables"), "{last}");
}

/// The kernel tests of `netdriver` cover the other conflicts: a VNI or the name of a device.
fn a_task_names_a_port_in_use_and_starts_once_it_is_free(lab: &Lab) {
    let h1 = lab.host(1);
    let squatter = h1.bind_udp(("0.0.0.0", 4789));
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create --detach --name web --restart-delay 100ms --network net $IMG").ok();
    wait("service ps to name the port", TIMEOUT, || {
        let shown = h1.sh("swarmctl service ps --no-trunc web").ok();
        if shown.contains("UDP port 4789 is in use by another program of this host") {
            Ok(())
        } else {
            Err(shown)
        }
    });

    drop(squatter);
    let task = lab.enter(&h1.wait_running("web", 1)[0]);
    wait_until("the task to reach the outside", || task.reaches(ROUTER));
}

fn a_small_mtu_gets_a_warning(h1: &Host) {
    let warned = || h1.warning("the MTU of eth0").is_some();
    assert!(!warned());
    h1.sh("ip link set eth0 mtu 1300").ok();
    wait("a warning of the MTU", TIMEOUT, || if warned() { Ok(()) } else { Err("none") });
    let shown = h1.sh("swarmctl info").ok();
    assert!(shown.contains("WARNING: the MTU of eth0"), "{shown}");
    assert!(h1.read_log().contains("at least 1330 are needed"));
}
