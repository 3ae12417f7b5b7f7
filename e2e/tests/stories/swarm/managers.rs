//! Three managers: when the leader is lost, another one takes over, and no task notices.

use std::thread;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, TIMEOUT, wait, wait_precisely};

use super::nodes::{leader, other_manager, wait_managers};
use super::web::{Replica, Web, assert_lossless};

/// The time limit from the death of the leader until another manager accepts a write.
const TAKEOVER: Duration = Duration::from_secs(5);
/// A planned handover is fast, because it does not wait for an election timeout.
const HANDOVER: Duration = Duration::from_secs(2);

#[test]
fn another_manager_takes_over_when_the_leader_is_stopped_killed_or_cut_off() {
    let lab = Lab::swarm("the leader is lost", 3, 1);
    wait_managers(lab.host(1), 3);
    let web = Web::start(&lab);

    stop_the_leader(&lab);
    lose_the_leader(&lab, &web, "after-kill", Host::kill, Host::start);
    web.assert_untouched(lab.host(1));

    // This comes last, because the task of a machine that is cut off may be replaced.
    lose_the_leader(&lab, &web, "after-cut", Host::disconnect, Host::reconnect);
}

fn stop_the_leader(lab: &Lab) {
    let stopped = leader(lab, lab.host(1));
    let survivor = other_manager(lab, stopped);

    thread::scope(|scope| {
        scope.spawn(|| assert!(stopped.terminate().success()));
        wait_new_leader(survivor, stopped, HANDOVER);
        survivor.sh("swarmctl network create --driver overlay after-stop").ok();
    });

    stopped.start();
    wait_caught_up(stopped, "after-stop");
}

/// While the leader is gone, the others create a network and a service, both with this `name`.
fn lose_the_leader(lab: &Lab, web: &Web, name: &str, lose: fn(&Host), recover: fn(&Host)) {
    let lost = leader(lab, lab.host(1));
    let survivor = other_manager(lab, lost);
    let worker = lab.host(4);
    let ping = web.on(worker).ping(web.on(survivor));

    lose(lost);
    let took = create_network_when_possible(survivor, name);
    assert!(took <= TAKEOVER, "{name} took {took:?}");
    wait_new_leader(survivor, lost, TIMEOUT);

    // The worker has kept its session, or moved it to another manager.
    let options = format!("--name {name} --network {name} --constraint node.role==worker");
    survivor.sh(&format!("swarmctl service create --detach {options} $IMG")).ok();
    survivor.wait_running(name, 1);
    assert_eq!(survivor.node(worker.name()).status, "Ready");
    assert!(web.replicas.iter().all(Replica::is_alive), "a task was stopped");
    assert_lossless(ping);

    recover(lost);
    wait_caught_up(lost, name);
}

#[track_caller]
fn wait_new_leader(manager: &Host, old: &Host, bound: Duration) {
    wait("another leader", bound, || {
        let nodes = manager.nodes();
        let found = nodes.iter().any(|node| node.manager_status == "Leader" && node.hostname != old.name());
        if found { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

/// Waits until a manager that has returned knows `network`, and counts as a manager again.
#[track_caller]
fn wait_caught_up(manager: &Host, network: &str) {
    manager.wait_output("swarmctl network ls --consistency=linearizable", network);
    wait_managers(manager, 3);
}

/// Returns the time until `manager` has accepted the write.
fn create_network_when_possible(manager: &Host, name: &str) -> Duration {
    let create = format!("swarmctl network create --driver overlay {name}");
    let start = Instant::now();
    wait_precisely("a manager to accept a write", TAKEOVER, || {
        let output = manager.sh_within(Duration::from_secs(2), &create);
        // An attempt that timed out may have succeeded.
        let done = output.succeeded() || output.stderr.contains("exist");
        if done { Ok(()) } else { Err(output) }
    });
    start.elapsed()
}
