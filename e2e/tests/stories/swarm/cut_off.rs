//! A worker is cut off from the others: its tasks soon run elsewhere, and its return disturbs nothing.

use std::time::{Duration, Instant};

use e2e::{AddressWatch, Host, Lab, TIMEOUT, TaskRow, wait};

/// A short heartbeat keeps the stories short: what they wait for are multiples of it.
const HEARTBEAT: Duration = Duration::from_secs(2);
const PREFIX: &str = "10.0.9.";

/// Three missed heartbeats, and as much again to schedule, pull and start tasks on a loaded machine.
const REPLACED: Duration = HEARTBEAT.saturating_mul(6);

fn lab(story: &str) -> Lab {
    Lab::swarm_with(story, 1, 2, "--dispatcher-heartbeat 2s")
}

fn leave_h3(tasks: &[TaskRow], count: usize) -> Option<Vec<TaskRow>> {
    let elsewhere = tasks.iter().filter(|task| task.running() && task.node != "h3");
    let elsewhere: Vec<_> = elsewhere.cloned().collect();
    (elsewhere.len() == count).then_some(elsewhere)
}

/// Waits until the processes of the tasks that ran on the host have ended.
fn wait_old_tasks_stopped(host: &Host, pids: &[i32]) {
    wait(&format!("the old tasks of {} to be stopped", host.name()), TIMEOUT, || {
        let left: Vec<_> = pids.iter().filter(|pid| e2e::resident_kib(**pid).is_some()).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} run")) }
    });
}

#[test]
fn tasks_of_a_host_that_is_cut_off_are_replaced_and_no_address_is_used_twice() {
    let lab = lab("a host that is cut off");
    let (h1, h3) = (lab.host(1), lab.host(3));
    // The subnet has few addresses, so that one that is released too early would soon be assigned again.
    h1.create_network("net", "10.0.9.0/28");
    let tasks = h1.create_web(&lab, "web", "net", 3);
    let pids: Vec<_> =
        tasks.iter().filter(|task| task.node == "h3").map(|task| lab.enter(task).pid).collect();
    assert!(!pids.is_empty(), "no task on h3: {tasks:#?}");
    let watch = AddressWatch::start(&lab, PREFIX);

    h3.disconnect();
    let cut = Instant::now();
    let moved = h1.wait_tasks("three tasks elsewhere", REPLACED, "web", |tasks| leave_h3(tasks, 3));
    assert!(cut.elapsed() >= HEARTBEAT, "a node is not given up at once");
    assert_eq!(h1.node("h3").status, "Down");
    assert!(lab.enter(&moved[0]).reaches(moved[1].address(PREFIX)));
    assert!(pids.iter().all(|pid| e2e::resident_kib(*pid).is_some()), "a cut-off node keeps its tasks");

    // Scaling up and down assigns every address that the managers consider free.
    for count in ["6", "3", "6", "3"] {
        h1.sh(&format!("swarmctl service scale web={count}")).ok();
        h1.wait_tasks("the scaled service", TIMEOUT, "web", |tasks| leave_h3(tasks, count.parse().unwrap()));
    }

    h3.reconnect();
    h1.wait_status("h3", "Ready", TIMEOUT);
    wait_old_tasks_stopped(h3, &pids);
    h1.wait_running("web", 3);
    watch.finish();
}

#[test]
fn a_swarmd_that_hangs_keeps_its_tasks_for_a_while_and_stops_replaced_ones_later() {
    let lab = Lab::swarm_with("a swarmd that hangs", 1, 2, "--dispatcher-heartbeat 1s");
    let (h1, h3) = (lab.host(1), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 3);
    let pids: Vec<_> =
        tasks.iter().filter(|task| task.node == "h3").map(|task| lab.enter(task).pid).collect();
    let watch = AddressWatch::start(&lab, PREFIX);

    h3.freeze();
    h1.wait_status("h3", "Disconnected", TIMEOUT);
    let shown = h1.sh("swarmctl service ps web").ok();
    assert!(shown.contains("waits for swarmd on h3"), "{shown}");
    h3.resume();
    h1.wait_status("h3", "Ready", TIMEOUT);
    assert_eq!(h1.tasks("web").len(), 3, "a task was replaced");

    h3.freeze();
    h1.wait_tasks("three tasks elsewhere", TIMEOUT, "web", |tasks| leave_h3(tasks, 3));
    h3.resume();
    h1.wait_status("h3", "Ready", TIMEOUT);
    wait_old_tasks_stopped(h3, &pids);
    h1.wait_running("web", 3);
    watch.finish();
}

#[test]
fn a_short_disconnection_moves_no_task() {
    let lab = lab("a short disconnection");
    let (h1, h3) = (lab.host(1), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    let mut before: Vec<_> = h1.create_web(&lab, "web", "net", 3).into_iter().map(|task| task.id).collect();

    h3.disconnect();
    std::thread::sleep(Duration::from_secs(1));
    h3.reconnect();

    // The story shows that nothing happens within a fixed time, which is longer than three heartbeats.
    let mut after = Vec::new();
    let start = Instant::now();
    while start.elapsed() < HEARTBEAT * 4 {
        after = h1.running("web").into_iter().map(|task| task.id).collect();
    }
    before.sort();
    after.sort();
    assert_eq!(after, before);
    assert_eq!(h1.node("h3").status, "Ready");
}

#[test]
fn the_death_of_a_machine_affects_only_its_own_tasks() {
    // With the default heartbeat, only the unanswered pings can get the tasks replaced in time.
    let lab = Lab::swarm("the death of a machine", 1, 2);
    let (h1, h3) = (lab.host(1), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    let before = h1.create_web(&lab, "web", "net", 3);
    let watch = AddressWatch::start(&lab, PREFIX);

    h3.power_off();
    let moved = h1.wait_tasks("three tasks elsewhere", REPLACED, "web", |tasks| leave_h3(tasks, 3));
    for task in before.iter().filter(|task| task.node != "h3") {
        assert!(moved.iter().any(|now| now.id == task.id), "{} was touched", task.name);
    }

    h3.power_on();
    h3.start();
    h1.wait_nodes(3);
    h1.sh("swarmctl service scale web=6").ok();
    let tasks = h1.wait_running("web", 6);
    let returned =
        tasks.iter().find(|task| task.node == "h3").unwrap_or_else(|| panic!("none on h3: {tasks:#?}"));
    for task in &tasks {
        assert!(lab.enter(returned).reaches(task.address(PREFIX)), "h3 does not reach {}", task.name);
    }
    watch.finish();
}
