//! A worker is cut off from the others: its tasks soon run elsewhere, and its return disturbs nothing.
//!
//! The tests of `manager::infra::nodes::liveness` prove when a node is given up. These stories show what follows.

use std::time::Duration;

use e2e::{AddressWatch, Host, Lab, TIMEOUT, TaskRow};

use super::web::{PREFIX, Web};

/// Less than the three default periods after which missing heartbeats alone would get a node declared down.
const BEFORE_HEARTBEATS_EXPIRE: Duration = Duration::from_secs(12);

/// Waits until `count` tasks of `web` run on the manager itself.
#[track_caller]
fn wait_running_on(manager: &Host, count: usize) -> Vec<TaskRow> {
    manager.wait_tasks(&format!("{count} tasks on the manager"), TIMEOUT, "web", |tasks| {
        let mut own = tasks.to_vec();
        own.retain(|task| task.running() && task.node == manager.name());
        (own.len() == count).then_some(own)
    })
}

#[test]
fn tasks_of_a_host_that_is_cut_off_are_replaced_and_no_address_is_used_twice() {
    let lab = Lab::swarm("a host that is cut off", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    // Beside the gateway and the service, the subnet has room for four tasks.
    let web = Web::start_in(&lab, "10.0.9.0/29");
    let watch = AddressWatch::start(&lab, PREFIX);

    h2.disconnect();
    let moved = wait_running_on(h1, 2);
    assert_eq!(h1.node("h2").status, "Down");
    assert!(lab.enter(&moved[0]).reaches(moved[1].address(PREFIX)));

    // The fourth replica needs the address of the task that is cut off.
    h1.sh("swarmctl service scale --detach web=4").ok();
    wait_running_on(h1, 3);
    h1.wait_output("swarmctl service ps --no-trunc web", "no free address");
    assert!(web.on(h2).is_alive(), "a cut-off node keeps its tasks");

    h2.reconnect();
    h1.wait_status("h2", "Ready", TIMEOUT);
    web.on(h2).wait_ended();
    h1.wait_running("web", 4);
    watch.finish();
}

#[test]
fn a_swarmd_that_hangs_keeps_its_tasks() {
    let lab = Lab::swarm_with("a swarmd that hangs", 1, 1, "--dispatcher-heartbeat 1s");
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let web = Web::start(&lab);

    h2.freeze();
    h1.wait_status("h2", "Disconnected", TIMEOUT);
    h1.sh("swarmctl service ps web").prints("waits for swarmd on h2");

    h2.resume();
    h1.wait_status("h2", "Ready", TIMEOUT);
    h1.wait_running("web", 2);
    web.assert_untouched(h1);
}

#[test]
fn the_death_of_a_machine_affects_only_its_own_tasks() {
    let lab = Lab::swarm("the death of a machine", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let before = Web::start(&lab);
    let watch = AddressWatch::start(&lab, PREFIX);
    wait_pinged(h2);

    h2.power_off();
    h1.wait_status("h2", "Down", BEFORE_HEARTBEATS_EXPIRE);
    let running = wait_running_on(h1, 2);
    assert!(before.on(h1).is_among(&running), "the task on h1 was replaced");

    h2.power_on();
    h2.start();
    h1.wait_nodes(2);
    let after = Web::scale(&lab, 3);
    for replica in &after.replicas {
        after.on(h2).wait_reaches(replica);
    }
    watch.finish();
}

/// The leader counts unanswered pings only for a machine that has answered one before.
fn wait_pinged(host: &Host) {
    host.wait_output("nstat --ignore --noupdate IcmpOutEchoReps", "IcmpOutEchoReps");
}
