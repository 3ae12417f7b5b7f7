//! Large swarms and light daemons. These stories count work and memory, and measure no time.

#[path = "../../../fleet/mod.rs"]
mod fleet;

use std::collections::HashSet;

use e2e::{Lab, TIMEOUT, anonymous_kib, wait};

/// A small fleet of simulated workers goes through all steps of `make fleet`.
#[test]
fn the_managers_send_a_fleet_only_what_has_changed() {
    let (nodes, tasks) = (20, 60);
    let steps = fleet::run(fleet::Size { managers: 3, nodes, tasks, parallelism: nodes }, &[]);
    assert!(steps.iter().all(|step| step.problems.is_empty()), "{steps:#?}");

    let counts = |name: &str| steps.iter().find(|step| step.step == name).unwrap().counts;
    for quiet in ["idle", "snapshot", "service-ls", "node-ls"] {
        assert_eq!((counts(quiet).received_tasks, counts(quiet).received_endpoints), (0, 0), "{quiet}");
    }
    let created = counts("large-service");
    assert_eq!((created.received_tasks, created.received_endpoints), (tasks, 0));
    // Stopping the old task and starting the new one take only a desired state each.
    let updated = counts("update");
    assert_eq!((updated.received_tasks, updated.received_endpoints), (tasks, 0));
    // A node learns that a task starts, and that it is ready. The first directory of the network may repeat either.
    let overlay = counts("large-overlay");
    assert!(overlay.received_endpoints <= 3 * overlay.new_tasks * nodes, "{overlay:?}");
}

#[test]
fn a_list_of_several_pages_is_complete() {
    let lab = Lab::quiet_swarm("pages", 1, 0);
    let (h1, image) = (lab.host(1), lab.web_image());
    for name in ["a", "b", "c"] {
        h1.sh(&format!(
            "swarmctl service create -d --name {name} --replicas 700 --constraint node.role==worker {image}"
        ))
        .ok();
    }
    wait("each task to be listed once", TIMEOUT, || {
        let ids = h1.sh("swarmctl task ls --quiet").ok();
        let counts = (ids.lines().count(), ids.lines().collect::<HashSet<_>>().len());
        if counts == (2100, 2100) { Ok(()) } else { Err(format!("{counts:?}")) }
    });
}

/// A release build needs much less than this limit.
#[test]
fn idle_daemons_need_little_memory() {
    let lab = Lab::swarm("light", 1, 1);
    for host in lab.hosts() {
        let mib = anonymous_kib(host.pid()).unwrap() >> 10;
        assert!(mib < 28, "{} has {mib} MiB", host.name());
    }
}
