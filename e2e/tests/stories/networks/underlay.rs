//! Changes in the network below the overlay networks, and their effect on tasks and users.

mod clouds_and_homes;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use e2e::{Host, Lab, TIMEOUT, TaskProcess, TaskRow, wait};

const PREFIX: &str = "10.0.9.";
/// Longer than three heartbeats, so that a node that misses them would be marked as down.
const LONG: Duration = Duration::from_secs(8);

/// A swarm with short heartbeats and a task on each of three hosts.
fn web(story: &str) -> (Lab, Vec<TaskRow>) {
    let lab = Lab::swarm_with(story, 1, 2, "--dispatcher-heartbeat 2s");
    lab.host(1).create_network("net", "10.0.9.0/24");
    let mut tasks = lab.host(1).create_web(&lab, "web", "net", 3);
    tasks.sort_by(|one, other| one.node.cmp(&other.node));
    let nodes: Vec<&str> = tasks.iter().map(|task| task.node.as_str()).collect();
    assert_eq!(nodes, ["h1", "h2", "h3"], "one task on each host");
    (lab, tasks)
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

fn joined(one: TaskProcess, other: &TaskRow) -> bool {
    one.reaches(other.address(PREFIX))
}

#[test]
fn a_link_that_goes_down_and_up_restarts_nothing() {
    let (lab, tasks) = web("a link that goes down and up");
    let before = pids(&lab, &tasks);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let far = lab.enter(&tasks[0]);

    // The link is down only briefly, as when a cable is moved to another port.
    h2.sh("ip link set eth0 down").ok();
    assert!(!joined(far, &tasks[1]));
    h2.sh("ip link set eth0 up").ok();
    wait_joined(&lab, &tasks);

    h1.wait_nodes(3);
    assert_eq!(pids(&lab, &h1.wait_running("web", 3)), before, "a task was touched");
}

#[test]
fn tunnels_follow_a_worker_to_its_new_address() {
    let (lab, tasks) = web("a worker whose address changes");
    let before = pids(&lab, &tasks);
    let (h1, h2) = (lab.host(1), lab.host(2));

    h2.change_address(112);
    wait_joined(&lab, &tasks);
    h1.wait_nodes(3);
    assert_eq!(pids(&lab, &h1.wait_running("web", 3)), before, "a task was touched");
    assert_eq!(h1.inspect("node", "h2")["Status"]["Addr"], "192.168.77.112");
    assert_eq!(h2.sh("swarmctl info --format json").objects()[0]["Swarm"]["NodeAddr"], "192.168.77.112");

    // The worker uses its new address after a restart too, and runs new tasks.
    h2.kill();
    h2.start();
    h1.sh("swarmctl service scale web=6").ok();
    wait_joined(&lab, &h1.wait_running("web", 6));
}

#[test]
fn a_partition_between_two_workers_affects_no_other_path() {
    let (lab, tasks) = web("a partition between two workers");
    let before = pids(&lab, &tasks);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let inside: Vec<TaskProcess> = tasks.iter().map(|task| lab.enter(task)).collect();

    let drop = "nft 'table ip partition { chain in { type filter hook input priority 0;
        ip saddr 192.168.77.13 drop; }; }'";
    h2.sh(drop).ok();
    assert!(!joined(inside[1], &tasks[2]) && !joined(inside[2], &tasks[1]));
    // The story shows that nothing else happens within a fixed time.
    let start = std::time::Instant::now();
    while start.elapsed() < LONG {
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0)] {
            assert!(
                joined(inside[from], &tasks[to]),
                "{} no longer reaches {}",
                tasks[from].name,
                tasks[to].name
            );
        }
        assert!(h1.nodes().iter().all(|node| node.status == "Ready"), "{:#?}", h1.nodes());
    }
    assert!(!joined(inside[1], &tasks[2]));

    h2.sh("nft delete table ip partition").ok();
    wait_joined(&lab, &tasks);
    assert_eq!(pids(&lab, &h1.wait_running("web", 3)), before, "a task was touched");
}

#[track_caller]
fn wait_error(manager: &Host, expected: &str) {
    wait(&format!("service ps to say {expected:?}"), TIMEOUT, || {
        let shown = manager.sh("swarmctl service ps --no-trunc web").ok();
        if shown.contains(expected) { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn tasks_report_ports_and_devices_in_use_and_start_once_they_are_free() {
    let lab = Lab::swarm("ports and devices in use", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("net", "10.0.9.0/24");
    // The allocator gives a network its identifier after `network create` has returned.
    let vni = wait("the network's VXLAN identifier", TIMEOUT, || {
        let options = h1.inspect("network", "net")["Options"].take();
        options["com.docker.network.driver.overlay.vxlanid_list"].as_str().map(str::to_owned).ok_or(options)
    });
    let other = format!("ip link add other type vxlan id {vni} dstport 4789 local {}", h2.addr());
    let create = || {
        h1.sh("swarmctl service create --detach --name web --constraint node.hostname==h2 \
            --restart-delay 100ms --network net $IMG")
            .ok();
    };
    let runs = || {
        let tasks = h1.wait_running("web", 1);
        let gateway: Ipv4Addr = "192.168.77.1".parse().unwrap();
        assert!(lab.enter(&tasks[0]).reaches(gateway), "the task does not reach the outside");
        h1.sh("swarmctl service rm web").ok();
        wait("the task to be gone", TIMEOUT, || {
            let left = h2.namespaces();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        });
    };

    let squatter = h2.bind_udp(("0.0.0.0", 4789));
    create();
    wait_error(h1, "UDP port 4789 is in use by another program of this host");
    drop(squatter);
    runs();

    h2.sh(&other).ok();
    create();
    wait_error(h1, "is in use by another VXLAN device of this host on UDP port 4789");
    h2.sh("ip link delete other").ok();
    runs();

    // Another program has created a bridge of this name.
    h2.sh("ip link add swarm_gwbridge type bridge; ip address add 10.77.0.1/24 dev swarm_gwbridge").ok();
    create();
    wait_error(h1, "swarm_gwbridge");
    h2.sh("ip address show dev swarm_gwbridge | grep -q 10.77.0.1").ok();
    h2.sh("ip link delete swarm_gwbridge").ok();
    runs();
}

#[test]
fn network_audit_reports_and_repairs_changes_in_the_kernel() {
    let lab = Lab::swarm("network audit", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let network = h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 2);
    let (near, far) =
        (tasks.iter().find(|t| t.node == "h1").unwrap(), tasks.iter().find(|t| t.node == "h2").unwrap());
    let audit = || h2.sh("swarmctl network audit").ok();
    assert_eq!(audit(), "this node's network is as it should be");

    lab.expect_repairs();
    let netns = format!("nsenter --net={}/netns/n-{network}", h2.exec_root().display());
    h2.sh(&format!("{netns} ip neigh flush dev vx0 nud permanent; {netns} ip link set br0 mtu 1300")).ok();
    assert!(!joined(lab.enter(far), near));
    let output = audit();
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines.len(), 2, "{output}");
    assert!(
        output.contains("br0: set MTU 1450") && output.contains("vx0: put neighbour 10.0.9."),
        "{output}"
    );
    assert!(joined(lab.enter(far), near));
    assert_eq!(h2.sh("swarmctl info --format json").objects()[0]["NetworkMended"], 2);
    assert_eq!(audit(), "this node's network is as it should be");
}

#[test]
fn a_task_keeps_its_way_out_when_a_firewall_is_loaded_again() {
    let lab = Lab::swarm("a reloaded firewall", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 2);
    let inside = lab.enter(tasks.iter().find(|task| task.node == "h2").unwrap());
    let outside: Ipv4Addr = "192.168.77.1".parse().unwrap();
    // The next periodic audit comes a minute after the start.
    assert!(h2.terminate().success());
    h2.start();
    wait("an audit", TIMEOUT, || {
        let audited = h2.sh("swarmctl network audit");
        if audited.succeeded() { Ok(()) } else { Err(audited) }
    });

    lab.expect_repairs();
    h2.sh("nft flush ruleset").ok();
    wait("the task to reach the outside", Duration::from_secs(10), || {
        if inside.reaches(outside) { Ok(()) } else { Err("it does not") }
    });
}

#[test]
fn a_missing_program_and_a_small_mtu_are_reported() {
    let lab = Lab::new("a missing program and a small mtu", 1);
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

    h1.start();
    h1.init("");
    let warned = || h1.warning("the MTU of eth0").is_some();
    assert!(!warned());
    h1.sh("ip link set eth0 mtu 1300").ok();
    wait("a warning of the MTU", TIMEOUT, || if warned() { Ok(()) } else { Err("none") });
    let shown = h1.sh("swarmctl info").ok();
    assert!(shown.contains("WARNING: the MTU of eth0"), "{shown}");
    assert!(h1.read_log().contains("at least 1330 are needed"));
}
