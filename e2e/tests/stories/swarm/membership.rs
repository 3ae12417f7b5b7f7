//! Nodes join, change their role and leave without disturbing the others.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, Ping, TIMEOUT, wait};

/// A planned handover is fast, because it does not wait for an election timeout.
const HANDED_OVER: Duration = Duration::from_secs(2);

fn info(host: &Host, pointer: &str) -> String {
    let info = host.sh("swarmctl info --format json").objects().remove(0);
    info.pointer(pointer).and_then(|value| value.as_str()).unwrap_or_default().to_owned()
}

fn wait_manager_status(manager: &Host, hostname: &str, statuses: &[&str]) {
    wait(&format!("{hostname} to be one of {statuses:?}"), TIMEOUT, || {
        let node = manager.node(hostname);
        if statuses.contains(&node.manager_status.as_str()) { Ok(()) } else { Err(format!("{node:?}")) }
    });
}

fn wait_ended(pids: &[i32]) {
    wait("the processes to end", TIMEOUT, || {
        let left: Vec<_> = pids.iter().filter(|pid| e2e::resident_kib(**pid).is_some()).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} run")) }
    });
}

#[test]
fn a_removed_node_stops_its_tasks_and_can_join_again() {
    let lab = Lab::swarm("a removed node", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 2);
    let pids: Vec<_> =
        tasks.iter().filter(|task| task.node == "h2").map(|task| lab.enter(task).pid).collect();
    assert!(!pids.is_empty(), "no task on h2: {tasks:#?}");

    h1.sh("swarmctl node rm --force h2").ok();
    wait("h2 to say that it was removed", TIMEOUT, || {
        let (state, error) = (info(h2, "/Swarm/LocalNodeState"), info(h2, "/Swarm/Error"));
        if state == "error" && error.contains("was removed") {
            Ok(())
        } else {
            Err(format!("{state}: {error}"))
        }
    });
    wait_ended(&pids);
    // The node still says so after a restart of the daemon.
    h2.kill();
    h2.start();
    wait("h2 to report the removal again", TIMEOUT, || {
        let state = info(h2, "/Swarm/LocalNodeState");
        if state == "error" { Ok(()) } else { Err(state) }
    });
    assert!(h2.join(&h1.token("worker"), h1).refused().contains("swarm leave"));
    h2.sh("swarmctl swarm leave").ok();
    h2.join(&h1.token("worker"), h1).ok();
    h1.wait_nodes(2);
}

#[test]
fn a_role_change_keeps_the_session_and_the_tasks() {
    let lab = Lab::swarm("a role change keeps the session", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 2);
    let on = |host: &str| tasks.iter().find(|task| task.node == host).unwrap();
    let ping = Ping::start(lab.enter(on("h2")), on("h1").address("10.0.9."));
    let pids: Vec<_> = tasks.iter().map(|task| lab.enter(task).pid).collect();

    for _ in 0..2 {
        h1.sh("swarmctl node promote h2").ok();
        wait_manager_status(h1, "h2", &["Reachable", "Leader"]);
        wait("h2 to answer as a manager", TIMEOUT, || {
            let answer = h2.sh("swarmctl node ls");
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
        h1.sh("swarmctl node demote h2").ok();
        wait_manager_status(h1, "h2", &[""]);
        wait("h2 to refuse a manager's command", TIMEOUT, || {
            let answer = h2.sh("swarmctl node ls");
            if answer.stderr.contains("not a swarm manager") { Ok(()) } else { Err(answer) }
        });
        assert_eq!(h1.node("h2").status, "Ready");
    }
    assert!(pids.iter().all(|pid| e2e::resident_kib(*pid).is_some()), "a task was stopped");
    let report = ping.finish();
    assert!(report.lost.is_empty(), "lost {:?} of {} pings", report.lost, report.sent);
}

#[test]
fn a_demoted_leader_transfers_the_leadership_and_becomes_a_worker() {
    let lab = Lab::swarm("a demoted leader", 3, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    wait_manager_status(h1, "h1", &["Leader"]);
    wait_manager_status(h1, "h3", &["Reachable"]);
    h1.sh("swarmctl node demote h1").ok();
    wait_manager_status(h2, "h1", &[""]);
    wait("h1 to refuse a manager's command", TIMEOUT, || {
        let answer = h1.sh("swarmctl node ls");
        if answer.stderr.contains("not a swarm manager") { Ok(()) } else { Err(answer) }
    });
    h2.wait_nodes(3);
    h2.create_network("net", "10.0.9.0/24");
}

/// The node is demoted and promoted while it is suspended, so that it never learns of the demotion.
#[test]
fn a_manager_demoted_and_promoted_while_suspended_joins_the_raft_group_again() {
    let lab = Lab::swarm("a manager demoted while suspended", 3, 0);
    let (h1, h3) = (lab.host(1), lab.host(3));
    wait_manager_status(h1, "h3", &["Reachable"]);
    h3.freeze();
    wait_manager_status(h1, "h3", &["Unreachable"]);
    h1.sh("swarmctl node demote h3").ok();
    wait_manager_status(h1, "h3", &[""]);
    h1.sh("swarmctl node promote h3").ok();
    h3.resume();
    wait_manager_status(h1, "h3", &["Reachable"]);
    h3.create_network("net", "10.0.9.0/24");
}

#[test]
fn sigterm_to_the_leader_transfers_the_leadership_at_once() {
    let lab = Lab::swarm("sigterm to the leader", 3, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    for host in ["h2", "h3"] {
        wait_manager_status(h1, host, &["Reachable"]);
    }
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 4);
    let pids: Vec<_> = tasks.iter().map(|task| lab.enter(task).pid).collect();

    let start = Instant::now();
    std::thread::scope(|scope| {
        let stopping = scope.spawn(|| h1.terminate());
        wait("another leader", HANDED_OVER, || {
            let nodes = h2.nodes();
            let leads = nodes.iter().any(|node| node.manager_status == "Leader" && node.hostname != "h1");
            if leads { Ok(()) } else { Err(format!("{nodes:#?}")) }
        });
        h2.create_network("after", "10.0.10.0/24");
        println!("a write was taken {:?} after SIGTERM", start.elapsed());
        assert!(stopping.join().unwrap().success());
        println!("swarmd ended {:?} after SIGTERM", start.elapsed());
    });
    h1.start();
    h2.wait_nodes(4);
    assert!(pids.iter().all(|pid| e2e::resident_kib(*pid).is_some()), "a task was stopped");
    assert_eq!(h2.wait_running("web", 4).len(), 4);
}

#[test]
fn an_interrupted_join_is_completed_or_undone() {
    let mut lab = Lab::swarm("an interrupted join", 1, 0);
    let token = lab.host(1).token("manager");
    lab.add_host();
    let (h1, h2) = (lab.host(1), lab.host(2));
    for after in [20, 60, 120, 200, 350] {
        h2.start();
        std::thread::scope(|scope| {
            let joining = scope.spawn(|| h2.join(&token, h1));
            // The daemon is killed after different delays, so that each step is interrupted once.
            std::thread::sleep(Duration::from_millis(after));
            h2.kill();
            drop(joining.join());
        });
        h2.start();
        let state = info(h2, "/Swarm/LocalNodeState");
        println!("killed after {after} ms: {state}");
        if state == "active" {
            let id = info(h2, "/Swarm/NodeID");
            wait("h2 to be a manager", TIMEOUT, || {
                let nodes = h1.nodes();
                let joined = nodes.iter().any(|node| node.id == id && node.manager_status == "Reachable");
                if joined { Ok(()) } else { Err(format!("{nodes:#?}")) }
            });
            h1.sh(&format!("swarmctl node demote {id}")).ok();
            wait("h2 to be a worker", TIMEOUT, || {
                let left = h2.sh("swarmctl swarm leave");
                if left.succeeded() { Ok(()) } else { Err(left) }
            });
        } else {
            assert_eq!(state, "inactive");
        }
        h2.kill();
    }
    h2.start();
    h2.join(&token, h1).ok();
    let id = info(h2, "/Swarm/NodeID");
    assert!(h1.nodes().iter().any(|node| node.id == id && node.manager_status == "Reachable"));
}

#[test]
fn an_interrupted_init_can_be_repeated() {
    let lab = Lab::new("an interrupted init", 1);
    let h1 = lab.host(1);
    h1.launch_with_failpoint("init: certificate");
    h1.wait_ready();
    assert!(!h1.sh(&format!("swarmctl swarm init --advertise-addr {}", h1.addr())).succeeded());
    h1.wait_exit();
    h1.start();
    assert_eq!(info(h1, "/Swarm/LocalNodeState"), "inactive");
    h1.init("");
    let nodes: Vec<String> = h1.nodes().into_iter().map(|node| node.id).collect();
    assert_eq!(nodes, [info(h1, "/Swarm/NodeID")]);
    h1.wait_nodes(1);
}

#[test]
fn a_manager_that_the_leader_cannot_reach_is_refused_and_not_listed() {
    let mut lab = Lab::swarm("a manager that cannot be reached", 1, 0);
    lab.add_host();
    let (h1, h2) = (lab.host(1), lab.host(2));
    h2.start();
    let close = "nft -f - <<'END'\n\
                 table inet closed { chain input { \
                 type filter hook input priority 0; tcp dport 2377 drop; }; }\nEND";
    h2.sh(close).ok();
    let refused = h2.join(&h1.token("manager"), h1).refused();
    assert!(refused.contains("192.168.77.12:2377 cannot be reached from the leader"), "{refused}");
    assert_eq!(info(h2, "/Swarm/LocalNodeState"), "inactive");
    assert_eq!(h1.nodes().len(), 1);
    // The rotation does not wait for the refused node.
    h1.sh("swarmctl swarm ca --rotate").ok();
    h2.sh("nft delete table inet closed").ok();
    let taken = h2.in_netns(|| TcpListener::bind("0.0.0.0:2377").unwrap());
    let refused = h2.join(&h1.token("manager"), h1).refused();
    assert!(refused.contains("cannot listen"), "{refused}");
    assert_eq!(h1.nodes().len(), 1);
    drop(taken);
    h2.join(&h1.token("manager"), h1).ok();
    h1.wait_nodes(2);
}

#[test]
fn the_last_manager_can_leave_by_force_and_create_a_new_swarm() {
    let lab = Lab::swarm("the last manager leaves", 1, 0);
    let h1 = lab.host(1);
    assert!(h1.sh("swarmctl swarm leave").refused().contains("--force"));
    h1.sh("swarmctl swarm leave --force").ok();
    assert_eq!(info(h1, "/Swarm/LocalNodeState"), "inactive");
    assert!(!h1.read_log().contains("have not removed its vote"));
    assert!(h1.sh("swarmctl node ls").refused().contains("not a swarm manager"));
    h1.init("");
    h1.wait_nodes(1);
}

#[test]
fn data_path_port_sets_the_vxlan_port() {
    let lab = Lab::swarm_with("the port of the data path", 1, 1, "--data-path-port 4799");
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 2);
    for host in lab.hosts() {
        let links = host.namespaces().into_iter().map(|path| {
            let inside = format!("nsenter --net={} ip -d link show type vxlan", path.display());
            host.sh(&inside).ok()
        });
        let links: String = links.collect();
        assert!(links.contains("dstport 4799"), "{}: {links}", host.name());
    }
    let on = |host: &str| tasks.iter().find(|task| task.node == host).unwrap();
    assert!(lab.enter(on("h1")).reaches(on("h2").address("10.0.9.")));
}

#[test]
fn a_second_daemon_on_the_same_folder_is_refused() {
    let lab = Lab::new("a second daemon", 1);
    let h1 = lab.host(1);
    h1.start();
    let folder = h1.folder().display();
    for (flag, data, exec) in [("--data-root", "data", "run2"), ("--exec-root", "data2", "run")] {
        let second = format!(
            "{} --data-root {folder}/{data} --exec-root {folder}/{exec} --host unix://{folder}/second.sock",
            swarmd()
        );
        let refused = h1.sh(&format!("{second} 2>&1 | grep 'another daemon uses it'"));
        assert!(refused.stdout.contains(flag), "{refused}");
    }
    h1.sh("swarmctl info").ok();
}

fn swarmd() -> String {
    let own = std::env::current_exe().unwrap();
    own.parent().unwrap().parent().unwrap().join("swarmd").display().to_string()
}

/// The only manager answers reads while its disk is full, and accepts changes again once there is space.
#[test]
fn a_manager_recovers_from_a_full_disk() {
    let lab = Lab::new("a manager with a full disk", 1);
    let h1 = lab.host(1);
    let raft = h1.folder().join("data/raft").display().to_string();
    h1.sh(&format!("mkdir -p {raft} && mount -t tmpfs -o size=4M mg-raft {raft}")).ok();
    h1.start();
    h1.init("");
    h1.create_network("before", "10.0.9.0/24");

    h1.sh(&format!("dd if=/dev/zero of={raft}/filler bs=64k 2>/dev/null || true")).ok();
    let mut names = (0..).map(|number| format!("full{number}"));
    wait("the manager to say that its disk is full", TIMEOUT, || {
        // The log still has some allocated space, which a few large requests use up.
        let labels: Vec<_> = (0..16).map(|label| format!("--label={label}={}", "x".repeat(4000))).collect();
        let create = format!(
            "swarmctl network create --driver overlay {} {}",
            labels.join(" "),
            names.next().unwrap()
        );
        let create = h1.sh_within(Duration::from_secs(15), &create);
        let error = info(h1, "/Swarm/Error");
        if error.contains("No space left") { Ok(()) } else { Err(format!("{error:?} {create}")) }
    });
    assert!(h1.networks().into_iter().any(|network| network.name == "before"));
    h1.sh(&format!("rm {raft}/filler")).ok();
    wait("the manager to accept a write", TIMEOUT, || {
        let create = "swarmctl network create --driver overlay --subnet 10.0.11.0/24 after";
        let create = h1.sh_within(Duration::from_secs(15), create);
        if create.succeeded() { Ok(()) } else { Err(create) }
    });
    let names: Vec<_> = h1.networks().into_iter().map(|network| network.name).collect();
    assert!(names.contains(&"before".into()), "{names:?}");
    wait("no error to be left", TIMEOUT, || {
        let error = info(h1, "/Swarm/Error");
        if error.is_empty() { Ok(()) } else { Err(error) }
    });
}
