//! Placement of tasks on nodes, and their replacement.
//!
//! The manager's tests of its loops prove the rules. These stories show that commands and real nodes reach them.

mod docker_worker;

use std::collections::BTreeMap;

use e2e::{Lab, TIMEOUT, TaskRow, wait};

use super::{start_service, wait_error};

fn per_node(tasks: &[TaskRow]) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    tasks.iter().for_each(|task| *counts.entry(task.node.as_str()).or_default() += 1);
    counts
}

#[test]
fn tasks_follow_a_node_from_its_join_to_its_removal() {
    let mut lab = Lab::swarm("the life of a node", 1, 0);
    lab.add_host();
    lab.host(2).start();

    a_node_that_joins_gets_its_global_task(&lab);
    a_task_waits_for_a_node_that_meets_its_constraints(&lab);
    a_drained_node_runs_no_tasks_until_it_is_active_again(&lab);
    a_node_that_has_left_is_removed_and_joins_again(&lab);
}

fn a_node_that_joins_gets_its_global_task(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let first =
        start_service(lab, "agent", 1, "--mode global --network net --stop-grace-period 0s $IMG").remove(0);

    lab.host(2).join(&h1.token("worker"), h1).ok();
    let tasks = h1.wait_running("agent", 2);
    assert_eq!(per_node(&tasks), BTreeMap::from([("h1", 1), ("h2", 1)]));

    let newcomer = lab.enter(tasks.iter().find(|task| task.node == "h2").unwrap());
    wait("the new task to reach the first one", TIMEOUT, || {
        if newcomer.reaches(first.address("10.0.9.")) { Ok(()) } else { Err("no answer") }
    });
}

fn a_task_waits_for_a_node_that_meets_its_constraints(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh("swarmctl node update --label-add disk=ssd h1
           swarmctl service create --detach --name fast --stop-grace-period 0s \
               --constraint node.labels.disk==ssd --constraint node.role!=manager $IMG")
        .ok();
    wait_error(lab, "fast", &["2 nodes", "constraint"]);

    h1.sh("swarmctl node update --label-add disk=ssd h2").ok();
    assert_eq!(h1.wait_running("fast", 1)[0].node, "h2");
    h1.sh("swarmctl service rm fast").ok();
}

fn a_drained_node_runs_no_tasks_until_it_is_active_again(lab: &Lab) {
    let h1 = lab.host(1);
    let tasks = start_service(lab, "web", 2, "--replicas 2 --stop-grace-period 0s $IMG");
    assert_eq!(per_node(&tasks).len(), 2);

    h1.sh("swarmctl node update --availability drain h2").ok();
    for (service, count) in [("web", 2), ("agent", 1)] {
        h1.wait_tasks(&format!("{service} to leave h2"), TIMEOUT, service, |tasks| {
            let running: Vec<_> = tasks.iter().filter(|task| task.running()).cloned().collect();
            (per_node(&running) == BTreeMap::from([("h1", count)])).then_some(())
        });
    }

    h1.sh("swarmctl node update --availability active h2").ok();
    assert_eq!(per_node(&h1.wait_running("agent", 2)).get("h2"), Some(&1));
    h1.sh("swarmctl service rm agent").ok();
}

fn a_node_that_has_left_is_removed_and_joins_again(lab: &Lab) {
    let h1 = lab.host(1);
    lab.host(2).sh("swarmctl swarm leave").ok();
    assert_eq!(h1.inspect("node", "h2")["Status"]["Message"], "the node has left the swarm");

    h1.sh("swarmctl node rm h2").ok();
    assert_eq!(h1.nodes().len(), 1);

    lab.host(2).join(&h1.token("worker"), h1).ok();
    h1.wait_nodes(2);
}

/// The container itself records when it starts, so delays of the test do not distort the times.
pub fn a_task_that_exits_is_replaced_in_its_slot_after_the_restart_delay(lab: &Lab) {
    let (h1, image) = (lab.host(1), lab.web_image());
    let starts = lab.folder().join("starts");
    std::fs::create_dir(&starts).unwrap();
    let mount = format!("type=bind,source={},target=/starts", starts.display());
    let script = "date +%s >>/starts/log; exit 7";
    h1.sh(&format!(
        "swarmctl service create --detach --name short --restart-delay 2s --mount {mount} \
         {image} sh -c '{script}'"
    ))
    .ok();

    let log = wait("two starts", TIMEOUT, || {
        let log = std::fs::read_to_string(starts.join("log")).unwrap_or_default();
        let times: Vec<u64> = log.lines().map(|line| line.parse().unwrap()).collect();
        if times.len() >= 2 { Ok(times) } else { Err(format!("{} so far", times.len())) }
    });
    assert!(log[1] - log[0] >= 2, "no pause between the starts: {log:?}");

    let tasks = h1.tasks("short");
    assert!(tasks.iter().all(|task| task.slot == 1), "{tasks:#?}");
    assert!(tasks.iter().filter(|task| task.should_run()).count() <= 1, "{tasks:#?}");
    let failed = tasks.iter().find(|task| task.current_state.starts_with("Failed")).unwrap();
    assert!(failed.error.contains("(7)"), "the error names the exit code: {failed:?}");
    h1.sh("swarmctl service rm short").ok();
}

pub fn force_replaces_tasks_one_by_one(lab: &Lab) {
    let h1 = lab.host(1);
    let old = start_service(lab, "forced", 2, "--replicas 2 --stop-grace-period 0s $IMG");

    h1.sh("swarmctl service update --detach --force --update-parallelism 1 forced").ok();
    h1.wait_tasks("two new tasks", TIMEOUT, "forced", |tasks| {
        let running: Vec<_> = tasks.iter().filter(|task| task.running()).collect();
        assert!(!running.is_empty(), "more than one is replaced at a time: {tasks:#?}");
        let new = running.iter().all(|task| old.iter().all(|old| old.id != task.id));
        (running.len() == 2 && new).then_some(())
    });
}
