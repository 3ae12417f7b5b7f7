//! Three managers: acknowledged writes survive the death of any of them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, Ping, TIMEOUT, wait, wait_precisely};
use parking_lot::Mutex;

/// The time limit from the death of the leader until another manager accepts a write.
const TAKEOVER: Duration = Duration::from_secs(5);

fn leader<'a>(lab: &'a Lab, manager: &Host) -> &'a Host {
    wait("a leader", TIMEOUT, || {
        let nodes = manager.nodes();
        let leader = nodes.iter().find(|node| node.manager_status == "Leader");
        leader.map(|node| lab.host_named(&node.hostname)).ok_or_else(|| format!("{nodes:#?}"))
    })
}

/// Returns a manager other than `not`.
fn other<'a>(lab: &'a Lab, not: &Host) -> &'a Host {
    lab.hosts().iter().take(3).find(|host| host.name() != not.name()).unwrap()
}

/// Waits until all three managers are reachable.
fn wait_managers(manager: &Host) {
    wait("three managers", TIMEOUT, || {
        let nodes = manager.nodes();
        let part =
            nodes.iter().filter(|node| ["Leader", "Reachable"].contains(&node.manager_status.as_str()));
        if part.count() == 3 { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

/// Creates the network as soon as a manager accepts the write; returns how long that took since `start`.
fn create_when_possible(host: &Host, name: &str, subnet: &str, start: Instant) -> Duration {
    wait_precisely("a manager to accept a write", TAKEOVER, || {
        let bound = Duration::from_secs(2);
        let create = format!("swarmctl network create --driver overlay --subnet {subnet} {name}");
        let output = host.sh_within(bound, &create);
        // An attempt that timed out may have succeeded.
        let done = output.succeeded() || output.stderr.contains("exist");
        if done { Ok(()) } else { Err(output) }
    });
    start.elapsed()
}

fn with_the_leader_gone(lab: &Lab, lose: impl Fn(&Host), recover: impl Fn(&Host)) {
    let first = lab.host(1);
    wait_managers(first);
    first.create_network("net", "10.0.9.0/24");
    let tasks = first.create_web(lab, "web", "net", 5);
    let on = |host: &str| tasks.iter().find(|task| task.node == host).unwrap();
    let pids: Vec<_> = tasks.iter().map(|task| lab.enter(task).pid).collect();
    let ping = Ping::start(lab.enter(on("h4")), on("h5").address("10.0.9."));
    let lost = leader(lab, first);

    lose(lost);
    let start = Instant::now();
    let manager = other(lab, lost);
    let took = create_when_possible(manager, "after", "10.0.10.0/24", start);
    assert!(took <= TAKEOVER, "took {took:?}");
    assert_ne!(leader(lab, manager).name(), lost.name());
    // The service runs on the workers, because the managers keep assigning tasks to the lost machine for
    // three heartbeats.
    manager.sh("swarmctl service create --replicas 2 --name after --constraint node.role==worker --network after $IMG").ok();
    manager.wait_running("after", 2);

    // Workers kept their sessions or moved them to another manager, and no task was touched.
    for node in manager.nodes().iter().filter(|node| node.manager_status.is_empty()) {
        assert_eq!(node.status, "Ready", "{node:?}");
    }
    assert!(pids.iter().all(|pid| e2e::resident_kib(*pid).is_some()), "a task was stopped");
    let report = ping.finish();
    assert!(report.lost.is_empty(), "lost {:?} of {} pings", report.lost, report.sent);

    recover(lost);
    wait_managers(manager);
    wait("the returned manager to have the new network", TIMEOUT, || {
        let known = lost.sh("swarmctl network inspect after");
        if known.succeeded() { Ok(()) } else { Err(known) }
    });
}

#[test]
fn another_manager_takes_over_when_the_leader_is_killed() {
    let lab = Lab::swarm("the leader is killed", 3, 2);
    with_the_leader_gone(&lab, Host::kill, Host::start);
}

#[test]
fn another_manager_takes_over_when_the_leader_is_cut_off() {
    let lab = Lab::swarm("the leader is cut off", 3, 2);
    with_the_leader_gone(&lab, Host::disconnect, Host::reconnect);
}

#[test]
fn promoted_workers_are_managers_and_demoted_ones_are_not() {
    let lab = Lab::swarm("promoted workers are managers", 1, 2);
    let h1 = lab.host(1);
    h1.sh("swarmctl node promote h2 h3").ok();
    wait_managers(h1);
    wait("the promoted node to answer as a manager", TIMEOUT, || {
        let answer = lab.host(2).sh("swarmctl node ls");
        if answer.succeeded() { Ok(()) } else { Err(answer) }
    });
    // Each of them accepts writes, whichever is the leader.
    lab.host(2).create_network("by-h2", "10.0.9.0/24");
    lab.host(3).create_network("by-h3", "10.0.10.0/24");
    assert_eq!(h1.networks().iter().filter(|network| network.name.starts_with("by-")).count(), 2);

    h1.kill();
    create_when_possible(lab.host(2), "later", "10.0.11.0/24", Instant::now());
    h1.start();
    wait_managers(lab.host(2));

    lab.host(2).sh("swarmctl node demote h1").ok();
    wait("h1 to be a worker", TIMEOUT, || {
        let node = lab.host(2).node("h1");
        if node.manager_status.is_empty() && node.status == "Ready" {
            Ok(())
        } else {
            Err(format!("{node:?}"))
        }
    });
    wait("h1 to refuse a manager's command", TIMEOUT, || {
        let answer = h1.sh("swarmctl node ls");
        if answer.succeeded() { Err(answer) } else { Ok(()) }
    });
    lab.host(3).create_network("last", "10.0.12.0/24");
}

#[test]
fn each_manager_reads_its_own_writes() {
    let lab = Lab::swarm("managers read their own writes", 3, 0);
    wait_managers(lab.host(1));
    for (number, host) in lab.hosts().iter().cycle().take(12).enumerate() {
        let name = format!("net{number}");
        host.create_network(&name, &format!("10.1.{number}.0/24"));
        let known = host.networks().iter().any(|network| network.name == name);
        assert!(known, "{} forgot {name} at once", host.name());
    }
}

/// Kills all managers again and again while a client writes. Every write that was acknowledged must survive.
#[test]
fn acknowledged_writes_survive_sigkill_of_all_managers() {
    let lab = Lab::swarm("acknowledged writes survive", 3, 0);
    let acknowledged = Mutex::new(BTreeSet::new());
    for round in 0..4_u64 {
        wait_managers(lab.host(1));
        let known = acknowledged.lock().len();
        std::thread::scope(|scope| {
            scope.spawn(|| write_until_refused(lab.host(1), round, &acknowledged));
            wait("a write to be acknowledged", TIMEOUT, || {
                if acknowledged.lock().len() > known { Ok(()) } else { Err("none is") }
            });
            // The managers are killed at a different moment in each round.
            std::thread::sleep(Duration::from_millis(170 * round));
            lab.hosts().iter().for_each(Host::kill);
        });
        lab.hosts().iter().for_each(Host::launch);
        lab.hosts().iter().for_each(Host::wait_ready);
    }
    wait_managers(lab.host(1));
    let acknowledged = acknowledged.into_inner();
    for host in lab.hosts() {
        wait(&format!("{} to know all", host.name()), TIMEOUT, || {
            let known: BTreeSet<_> = host.networks().into_iter().map(|network| network.name).collect();
            let missing: Vec<_> = acknowledged.difference(&known).collect();
            if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?} are lost")) }
        });
    }
}

fn write_until_refused(host: &Host, round: u64, acknowledged: &Mutex<BTreeSet<String>>) {
    for number in 0..200 {
        let (name, subnet) = (format!("net-{round}-{number}"), format!("10.{}.{number}.0/24", 10 + round));
        let create = format!("swarmctl network create --driver overlay --subnet {subnet} {name}");
        if !host.sh_within(Duration::from_secs(5), &create).succeeded() {
            return;
        }
        acknowledged.lock().insert(name);
    }
}

#[test]
fn a_rotated_join_token_replaces_the_old_one() {
    let lab = Lab::new("a rotated token", 2);
    lab.hosts().iter().for_each(Host::start);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.init("");
    let (old, manager) = (h1.token("worker"), h1.token("manager"));
    let new = h1.sh("swarmctl swarm join-token --rotate -q worker").ok();
    assert_ne!(old, new);
    assert_eq!(h1.token("manager"), manager, "the other role's token stays");

    let error = h2.join(&old, h1).refused();
    assert!(error.contains("not valid"), "{error}");
    h2.join(&new, h1).ok();
    h1.wait_nodes(2);
}
