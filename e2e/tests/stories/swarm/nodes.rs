//! Asks nodes for their states and roles, and waits until these change.

use e2e::{Host, Lab, TIMEOUT, wait};

/// Returns the text at a JSON pointer in `swarmctl info`, or an empty one.
pub fn info(host: &Host, pointer: &str) -> String {
    let info = host.sh("swarmctl info --format json").objects().remove(0);
    info.pointer(pointer).and_then(|value| value.as_str()).unwrap_or_default().to_owned()
}

/// Waits until `manager` lists a leader, and returns it.
#[track_caller]
pub fn leader<'a>(lab: &'a Lab, manager: &Host) -> &'a Host {
    wait("a leader", TIMEOUT, || {
        let nodes = manager.nodes();
        let leader = nodes.iter().find(|node| node.manager_status == "Leader");
        leader.map(|node| lab.host_named(&node.hostname)).ok_or_else(|| format!("{nodes:#?}"))
    })
}

/// Returns another manager than this one, in a swarm that has several.
pub fn other_manager<'a>(lab: &'a Lab, manager: &Host) -> &'a Host {
    lab.hosts().iter().find(|host| host.name() != manager.name()).unwrap()
}

/// Waits until exactly `count` managers are reachable.
#[track_caller]
pub fn wait_managers(manager: &Host, count: usize) {
    wait(&format!("{count} managers"), TIMEOUT, || {
        let nodes = manager.nodes();
        let reachable =
            nodes.iter().filter(|node| matches!(node.manager_status.as_str(), "Leader" | "Reachable"));
        if reachable.count() == count { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

#[track_caller]
pub fn wait_answers_as_manager(host: &Host) {
    host.wait_output("swarmctl node ls", "Leader");
}

#[track_caller]
pub fn wait_answers_as_worker(host: &Host) {
    host.wait_output("swarmctl node ls", "not a swarm manager");
}
