//! Nodes join, change their role and leave without disturbing the others.

use std::net::TcpListener;
use std::time::Duration;

use e2e::{Host, Lab, TIMEOUT, wait};

use super::nodes::{
    info, leader, other_manager, wait_answers_as_manager, wait_answers_as_worker, wait_managers,
};
use super::web::{Web, assert_lossless};

/// The status of a worker is empty.
#[track_caller]
fn wait_manager_status(manager: &Host, hostname: &str, status: &str) {
    wait(&format!("{hostname} to have the manager status {status:?}"), TIMEOUT, || {
        let node = manager.node(hostname);
        if node.manager_status == status { Ok(()) } else { Err(format!("{node:?}")) }
    });
}

#[track_caller]
fn wait_reports_removal(host: &Host) {
    wait("the node to say that it was removed", TIMEOUT, || {
        let state = info(host, "/Swarm/LocalNodeState");
        let error = info(host, "/Swarm/Error");
        if state == "error" && error.contains("was removed") {
            Ok(())
        } else {
            Err(format!("{state}: {error}"))
        }
    });
}

#[test]
fn a_removed_node_stops_its_tasks_and_can_join_again_with_the_current_token() {
    let lab = Lab::swarm("a removed node", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let web = Web::start(&lab);
    let old_token = h1.token("worker");
    let manager_token = h1.token("manager");

    h1.sh("swarmctl node rm --force h2 2>&1").prints("swarmctl swarm join-token --rotate worker");
    wait_reports_removal(h2);
    web.on(h2).wait_ended();

    h2.kill();
    h2.start();
    wait_reports_removal(h2);
    assert!(h2.join(&old_token, h1).refused().contains("swarm leave"));
    h2.sh("swarmctl swarm leave").ok();

    let new_token = h1.sh("swarmctl swarm join-token --rotate -q worker").ok();
    assert_eq!(h1.token("manager"), manager_token, "the other role's token stays");
    assert!(h2.join(&old_token, h1).refused().contains("not valid"));
    h2.join(&new_token, h1).ok();
    h1.wait_nodes(2);
}

#[test]
fn a_role_change_keeps_the_session_and_the_tasks() {
    let lab = Lab::swarm("a role change keeps the session", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let web = Web::start(&lab);
    let ping = web.on(h2).ping(web.on(h1));

    // The second round promotes a daemon that has been a manager before.
    for _ in 0..2 {
        h1.sh("swarmctl node promote h2").ok();
        wait_managers(h1, 2);
        wait_answers_as_manager(h2);

        h1.sh("swarmctl node demote h2").ok();
        wait_manager_status(h1, "h2", "");
        wait_answers_as_worker(h2);
        assert_eq!(h1.node("h2").status, "Ready");
    }

    web.assert_untouched(h1);
    assert_lossless(ping);
}

#[test]
fn promoted_workers_take_over_from_a_demoted_leader() {
    let lab = Lab::swarm("a demoted leader", 1, 2);
    let h1 = lab.host(1);

    h1.sh("swarmctl node promote h2 h3").ok();
    wait_managers(h1, 3);
    for promoted in &lab.hosts()[1..] {
        wait_answers_as_manager(promoted);
        promoted.sh(&format!("swarmctl network create --driver overlay by-{}", promoted.name())).ok();
    }
    h1.sh("swarmctl network inspect --consistency=linearizable by-h2 by-h3").ok();

    let demoted = leader(&lab, h1);
    let manager = other_manager(&lab, demoted);
    demoted.sh(&format!("swarmctl node demote {}", demoted.name())).ok();
    wait_manager_status(manager, demoted.name(), "");
    wait_answers_as_worker(demoted);
    manager.wait_nodes(3);
    manager.create_network("net", "10.0.9.0/24");
}

/// The node never learns of the demotion.
#[test]
fn a_manager_demoted_and_promoted_while_suspended_joins_the_raft_group_again() {
    let lab = Lab::swarm("a manager demoted while suspended", 3, 0);
    let [h1, h3] = [1, 3].map(|number| lab.host(number));
    wait_managers(h1, 3);

    h3.freeze();
    wait_manager_status(h1, "h3", "Unreachable");
    h1.sh("swarmctl node demote h3").ok();
    wait_manager_status(h1, "h3", "");
    h1.sh("swarmctl node promote h3").ok();

    h3.resume();
    wait_managers(h1, 3);
    h3.create_network("net", "10.0.9.0/24");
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
    let web = Web::start(&lab);
    web.on(lab.host(1)).wait_reaches(web.on(lab.host(2)));

    for host in lab.hosts() {
        let links = host.namespaces().into_iter().map(|path| {
            let inside = format!("nsenter --net={} ip -d link show type vxlan", path.display());
            host.sh(&inside).ok()
        });
        let links: String = links.collect();
        assert!(links.contains("dstport 4799"), "{}: {links}", host.name());
    }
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
            e2e::program("swarmd")
        );
        let refused = h1.sh(&format!("{second} 2>&1 | grep 'another daemon uses it'"));
        assert!(refused.stdout.contains(flag), "{refused}");
    }
    h1.sh("swarmctl info").ok();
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
