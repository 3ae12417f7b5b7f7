//! Many short tasks and sudden crashes leave nothing on a node and do not disturb its other tasks.

mod runtime_crashes;

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use e2e::leaks::{wait_no_trace, warm_up};
use e2e::{Lab, TIMEOUT, TaskProcess, TaskRow, open_files, resident_kib, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

fn end(pid: i32) {
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
}

fn processes(lab: &Lab, tasks: &[TaskRow]) -> BTreeMap<String, i32> {
    tasks.iter().map(|task| (task.id.clone(), lab.enter(task).pid)).collect()
}

/// The limit for the growth of `swarmd`'s memory through caches and buffers. `worker/tests/churn.rs` looks for
/// small leaks over more tasks.
const GROWTH_KIB: u64 = 8 << 10;

#[test]
fn short_tasks_leave_nothing_on_their_node() {
    let lab = Lab::swarm("sixty short tasks", 1, 0);
    let h1 = lab.host(1);
    let before = warm_up(&lab, h1);
    let containerd = h1.processes("containerd")[0];
    let files = || [open_files(h1.pid()), open_files(containerd)];
    let files_before = files();

    h1.create_network("net", "10.0.9.0/24");
    let out = lab.folder().join("out");
    std::fs::create_dir(&out).unwrap();
    let bind = format!("type=bind,source={},target=/out", out.display());
    // The tasks exit with 0, because failed tasks would be restarted with ever longer delays.
    h1.sh(&format!(
        "swarmctl service create --detach --replicas 5 --restart-delay 1ms --network net --mount \
         {bind} --name short $IMG sh -c 'echo ran; echo >>/out/runs'"
    ))
    .ok();
    let wait_runs = |count: usize| {
        wait(&format!("{count} tasks to have run"), 2 * TIMEOUT, || {
            let runs = std::fs::read_to_string(out.join("runs")).unwrap_or_default().lines().count();
            if runs >= count { Ok(()) } else { Err(format!("{runs} so far")) }
        });
        resident_kib(h1.pid()).unwrap()
    };
    let (early, late) = (wait_runs(20), wait_runs(60));
    assert!(late <= early + GROWTH_KIB, "{early} KiB after 20 tasks, {late} after 60");

    // Ended tasks keep their output while they are in the history, which has 5 for each slot.
    let folders = h1.container_state().iter().filter(|line| line.starts_with("container's folder")).count();
    assert!(folders <= 5 * (5 + 3), "{folders} folders of containers");
    h1.sh("swarmctl service rm short").ok();
    wait_no_trace(h1, &before);
    wait("files to be closed", TIMEOUT, || {
        let now = files();
        let few = now.iter().zip(files_before).all(|(now, before)| *now <= before + 8);
        if few { Ok(()) } else { Err(format!("{now:?} files are open, {files_before:?} were")) }
    });
}

#[test]
fn a_node_recovers_from_sigkill_of_swarmd_at_any_time() {
    let lab = Lab::swarm("sigkill at any time", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let before = warm_up(&lab, h2);
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create --detach --replicas 0 --constraint node.hostname==h2 \
        --network net --name web $IMG")
        .ok();

    for round in 0..8_u64 {
        let replicas = if round % 2 == 0 { "web=6" } else { "web=0" };
        h1.sh(&format!("swarmctl service scale --detach {replicas}")).ok();
        // The kills range from the first assignments to the last steps of stopping.
        std::thread::sleep(Duration::from_millis(40 + 110 * round));
        h2.kill();
        h2.start();
    }
    h1.sh("swarmctl service scale --detach web=6").ok();
    let tasks = h1.wait_running("web", 6);
    let inside: Vec<TaskProcess> = tasks.iter().map(|task| lab.enter(task)).collect();
    for task in &tasks {
        let address = task.address("10.0.9.");
        assert!(inside.iter().all(|from| from.reaches(address)), "{} is not reached", task.name);
    }
    let shims = h2.processes("containerd-shim");
    assert_eq!(shims.len(), 6, "one shim for each task: {shims:?}");

    h1.sh("swarmctl service rm web").ok();
    wait_no_trace(h2, &before);
}

/// Failpoints of `worker` and `netdriver`, each pair one step of starting a task and one step of removing it.
/// A pair must not undo its own test: what is left of a network is removed before the network is created
/// again.
const KILL_POINTS: [(&str, &str); 13] = [
    ("database: write task", "remove namespace@1"),
    ("task: Report(Accepted)", "unmount namespace@1"),
    ("task: Report(Preparing)", "unmount namespace@2"),
    ("task: pull", "remove the file of a namespace@2"),
    ("task: attach", "remove nftables table"),
    ("mount a namespace@1", "task: Stop"),
    ("vx0: create", "container: note end"),
    ("mount a namespace@2", "container: remove task"),
    ("add static entry", "task: Detach"),
    ("set nftables table", "task: Clean"),
    ("write load balancer", "container: remove files"),
    ("container: make task", "container: remove output"),
    ("container: start process", "database: write removal"),
];

#[test]
fn a_node_recovers_from_sigkill_at_each_step_of_starting_and_removing_a_task() {
    let lab = Lab::swarm("sigkill at each step", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let before = warm_up(&lab, h2);
    h1.create_network("net", "10.0.9.0/24");
    let create = |host: &str, name: &str| {
        let placed = format!("node.hostname=={host}");
        h1.sh(&format!(
            "swarmctl service create --detach --restart-delay 1ms --constraint {placed} \
             --network net --name {name} $IMG"
        ))
        .ok();
    };
    create("h1", "other");
    let other = lab.enter(&h1.wait_running("other", 1)[0]);
    let die = |step: &str| assert_eq!(h2.wait_exit().signal(), Some(9), "at {step}");
    h2.kill();

    for (attaching, detaching) in KILL_POINTS {
        eprintln!("{attaching}, {detaching}");
        h2.launch_with_failpoint(attaching);
        h2.wait_ready();
        wait_no_trace(h2, &before);
        create("h2", "web");
        die(attaching);

        h2.launch_with_failpoint(detaching);
        let tasks = h1.wait_running("web", 1);
        let address = tasks[0].address("10.0.9.");
        assert!(other.reaches(address), "the task cannot be reached after a crash at {attaching}");
        let errors: Vec<String> = h1.tasks("web").into_iter().map(|task| task.error).collect();
        assert!(
            !errors.iter().any(|error| error.contains("non-zero exit")),
            "the program is blamed: {errors:?}"
        );
        h1.sh("swarmctl service rm web").ok();
        die(detaching);
    }
    h2.start();
    wait_no_trace(h2, &before);
}

#[test]
fn tasks_survive_a_crash_of_containerd_and_are_replaced_when_they_end() {
    let lab = Lab::swarm("tasks survive a crash of containerd", 1, 0);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let tasks = h1.create_web(&lab, "web", "net", 3);
    let before = processes(&lab, &tasks);
    let containerd = |gone: i32| {
        wait("another containerd", TIMEOUT, || {
            let found = h1.processes("containerd").into_iter().find(|pid| *pid != gone);
            found.ok_or("none runs")
        })
    };

    let first = containerd(0);
    end(first);
    let second = containerd(first);
    // The new containerd starts tasks, and the others were not touched.
    h1.sh("swarmctl service scale web=4").ok();
    let after = processes(&lab, &h1.wait_running("web", 4));
    assert!(before.iter().all(|(task, pid)| after.get(task) == Some(pid)), "{before:?} then {after:?}");

    // A task that ends while containerd is away is noticed and replaced.
    let (lost, pid) = before.iter().next().unwrap();
    end(second);
    end(*pid);
    let third = containerd(second);
    let replaced = |lost: &str| {
        h1.wait_tasks("a replacement", TIMEOUT, "web", |tasks| {
            let running: Vec<_> = tasks.iter().filter(|task| task.running()).cloned().collect();
            (running.len() == 4 && running.iter().all(|task| task.id != lost)).then_some(running)
        })
    };
    replaced(lost);

    // `swarmd` and containerd die at once, as when the machine is out of memory, and one task with them.
    let (lost, pid) = before.iter().nth(1).unwrap();
    h1.kill();
    end(third);
    end(*pid);
    h1.start();
    let running = processes(&lab, &replaced(lost));
    let (kept, pid) = before.iter().nth(2).unwrap();
    assert_eq!(running.get(kept), Some(pid), "the third was never touched");
    assert!(resident_kib(*pid).is_some());
    h1.sh("swarmctl service rm web").ok();
    wait("shims to go", TIMEOUT, || {
        let left = h1.processes("containerd-shim");
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    });
}
