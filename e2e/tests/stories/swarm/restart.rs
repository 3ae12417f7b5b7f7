//! Restarts of one `swarmd`, or of all, disturb nothing; after a reboot of all machines everything returns.

mod shutdown;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixStream;

use e2e::{Host, Lab, Ping, PingReport, TaskRow, wait};

const PREFIX: &str = "10.0.9.";

fn web(lab: &Lab, replicas: usize) -> Vec<TaskRow> {
    lab.host(1).create_network("net", "10.0.9.0/24");
    lab.host(1).create_web(lab, "web", "net", replicas)
}

/// Returns the process id of each task. If it stays the same, the task was not touched.
fn pids(lab: &Lab, tasks: &[TaskRow]) -> BTreeMap<String, i32> {
    tasks.iter().map(|task| (task.id.clone(), lab.enter(task).pid)).collect()
}

fn on<'a>(tasks: &'a [TaskRow], host: &str) -> &'a TaskRow {
    tasks.iter().find(|task| task.node == host).unwrap_or_else(|| panic!("no task on {host}: {tasks:#?}"))
}

#[track_caller]
fn assert_lossless(report: &PingReport) {
    assert!(report.lost.is_empty(), "lost {:?} of {} pings", report.lost, report.sent);
}

/// Waits until the daemon has its session again: its node is ready and its reports are current.
fn wait_session(lab: &Lab, host: &Host) {
    lab.host(1).wait_status(host.name(), "Ready", e2e::TIMEOUT);
}

#[test]
fn sigkill_of_a_workers_swarmd_disturbs_neither_tasks_nor_traffic() {
    let lab = Lab::swarm("sigkill of a workers swarmd", 1, 1);
    let tasks = web(&lab, 2);
    let before = pids(&lab, &tasks);
    let (one, two) = (on(&tasks, "h1"), on(&tasks, "h2"));
    let pings =
        [Ping::start(lab.enter(one), two.address(PREFIX)), Ping::start(lab.enter(two), one.address(PREFIX))];

    for _ in 0..3 {
        lab.host(2).kill();
        lab.host(2).start();
        wait_session(&lab, lab.host(2));
    }
    // The session works again: a new task starts on the node.
    lab.host(1).sh("swarmctl service scale web=4").ok();
    let more = lab.host(1).wait_running("web", 4);

    pings.into_iter().for_each(|ping| assert_lossless(&ping.finish()));
    assert!(before.iter().all(|(task, pid)| pids(&lab, &more).get(task) == Some(pid)), "a task was touched");
}

/// A worker that restarts while no manager can be reached answers DNS queries from its saved directory.
#[test]
fn names_and_service_addresses_work_without_any_manager_after_a_sigkill() {
    let lab = Lab::swarm("names without any manager", 1, 1);
    let tasks = web(&lab, 2);
    let (far, near) = (on(&tasks, "h1"), lab.enter(on(&tasks, "h2")));
    let both = |answer: &e2e::Answer| answer.records.len() == 2;
    let members = near.wait_lookup("both replicas", e2e::TIMEOUT, "tasks.web", both);
    let address = near.lookup("web");
    // Only the directory has the id of the task on the other node.
    let database = lab.host(2).data_root().join("worker/tasks.db");
    wait("the directory to be kept", e2e::TIMEOUT, || {
        let bytes = std::fs::read(&database).map_err(|error| error.to_string())?;
        let id = far.id.as_bytes();
        if bytes.windows(id.len()).any(|window| window == id) { Ok(()) } else { Err("it is not".to_owned()) }
    });

    lab.host(1).kill();
    lab.host(2).kill();
    lab.host(2).start();
    let answers = |answer: &e2e::Answer| *answer == members;
    near.wait_lookup("names as they were known", e2e::TIMEOUT, "tasks.web", answers);
    assert_eq!(near.lookup("web"), address);
    let vip: std::net::IpAddr = address.records[0].parse().unwrap();
    let reached = near.in_netns(|| std::net::TcpStream::connect_timeout(&(vip, 80).into(), e2e::TIMEOUT));
    reached.expect("the service's address leads to a task");

    // With the manager back, everything works again.
    lab.host(1).start();
    lab.host(1).wait_nodes(2);
    lab.host(1).sh("swarmctl service scale web=3").ok();
    lab.host(1).wait_running("web", 3);
    near.wait_lookup("the third replica", e2e::TIMEOUT, "tasks.web", |answer| answer.records.len() == 3);
}

/// The client, its manager and the node of the task are interrupted one after the other, as in an upgrade.
#[test]
fn followed_logs_continue_over_restarts() {
    let lab = Lab::swarm("followed logs continue", 1, 1);
    let (h1, image) = (lab.host(1), lab.web_image());
    let count = "i=0; while :; do test ! -e /tmp/end || echo end; echo $i; i=$((i + 1)); sleep 0.1; done";
    h1.sh(&format!(
        "swarmctl service create --detach --constraint node.hostname==h2 --name counter {image} \
         sh -c '{count}'"
    ))
    .ok();
    let task = h1.wait_running("counter", 1).remove(0);
    let own = std::env::current_exe().unwrap();
    let swarmctl = own.ancestors().nth(2).unwrap().join("swarmctl");
    let file = lab.folder().join("followed");
    let follow = format!(
        "{} -H {} service logs --follow --raw counter | sed -u /end/q >{}",
        swarmctl.display(),
        h1.socket(),
        file.display()
    );
    std::thread::scope(|scope| {
        let following = scope.spawn(|| h1.sh(&follow));
        wait("the first lines", e2e::TIMEOUT, || {
            std::fs::metadata(&file).is_ok_and(|file| file.len() > 0).then_some(()).ok_or("there are none")
        });
        for host in lab.hosts() {
            assert!(host.terminate().success());
            host.start();
        }
        h1.wait_nodes(2);
        lab.enter(&task).sh("touch /tmp/end").ok();
        following.join().unwrap().ok();
    });
    let followed = std::fs::read_to_string(&file).unwrap();
    let whole = h1.sh("swarmctl service logs --raw counter").ok();
    assert!(followed.ends_with("end\n"), "{followed}");
    assert!(whole.starts_with(&followed), "lines are missing or repeated: {followed}");
}

#[test]
fn sigterm_leaves_tasks_running_and_the_next_start_adopts_them() {
    let lab = Lab::swarm("sigterm leaves tasks running", 1, 1);
    let tasks = web(&lab, 2);
    let before = pids(&lab, &tasks);
    let ping = Ping::start(lab.enter(on(&tasks, "h1")), on(&tasks, "h2").address(PREFIX));

    for host in lab.hosts() {
        assert!(host.terminate().success(), "SIGTERM ends swarmd cleanly");
        host.start();
    }
    lab.host(1).wait_nodes(2);
    let after = lab.host(1).wait_running("web", 2);

    assert_lossless(&ping.finish());
    assert_eq!(pids(&lab, &after), before);

    // An adopted task can be stopped.
    lab.host(1).sh("swarmctl service rm web").ok();
    for pid in before.into_values() {
        wait("the adopted task to end", e2e::TIMEOUT, || match e2e::resident_kib(pid) {
            None => Ok(()),
            Some(_) => Err(format!("process {pid} runs")),
        });
    }
}

#[test]
fn a_task_that_ends_while_swarmd_is_down_is_replaced_after_its_restart() {
    let lab = Lab::swarm("a task that ends while swarmd is down", 1, 1);
    let tasks = web(&lab, 2);
    let lost = on(&tasks, "h2");
    let pid = lab.enter(lost).pid;

    lab.host(2).kill();
    lab.host(2).sh(&format!("kill -KILL {pid}")).ok();
    lab.host(2).start();
    let after = lab.host(1).wait_tasks("a replacement", e2e::TIMEOUT, "web", |tasks| {
        let running: Vec<_> = tasks.iter().filter(|task| task.running()).cloned().collect();
        (running.len() == 2 && running.iter().all(|task| task.id != lost.id)).then_some(running)
    });
    assert!(after.iter().any(|task| task.slot == lost.slot), "{after:#?}");
}

#[test]
fn a_restart_of_all_daemons_disturbs_no_task() {
    let lab = Lab::swarm("all daemons killed at once", 3, 0);
    let tasks = web(&lab, 3);
    let (before, object_ids) = (pids(&lab, &tasks), lab.host(1).object_ids());
    let ping = Ping::start(lab.enter(on(&tasks, "h1")), on(&tasks, "h2").address(PREFIX));

    lab.hosts().iter().for_each(Host::kill);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    lab.host(1).wait_nodes(3);
    let after = lab.host(1).wait_running("web", 3);

    assert_lossless(&ping.finish());
    assert_eq!(pids(&lab, &after), before);
    assert_eq!(lab.host(1).object_ids(), object_ids);
}

#[test]
fn a_task_with_the_socket_of_the_daemon_reaches_its_next_process() {
    let lab = Lab::swarm("a mounted socket", 1, 0);
    let h1 = lab.host(1);
    let mount = format!("type=bind,src={},dst=/api.sock,readonly", h1.docker_socket().display());
    h1.sh(&format!("swarmctl service create --detach --name proxy --mount {mount} $IMG")).ok();
    let pid = lab.enter(&h1.wait_running("proxy", 1)[0]).pid;
    let assert_reachable = || {
        UnixStream::connect(format!("/proc/{pid}/root/api.sock")).unwrap();
        let mounts = fs::read_to_string(format!("/proc/{pid}/mounts")).unwrap();
        let at_target = Vec::from_iter(mounts.lines().filter(|line| line.contains(" /api.sock ")));
        assert!(matches!(at_target[..], [only] if only.contains(" ro,")), "{mounts}");
    };
    assert!(h1.terminate().success());
    h1.start();
    assert_reachable();
    h1.kill();
    h1.start();
    assert_reachable();
}

#[test]
fn a_reboot_of_all_machines_restores_all_services() {
    let lab = Lab::swarm("all machines rebooted at once", 1, 2);
    web(&lab, 3);
    let object_ids = lab.host(1).object_ids();

    lab.hosts().iter().for_each(Host::power_off);
    lab.hosts().iter().for_each(Host::power_on);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    lab.host(1).wait_nodes(3);

    let after = lab.host(1).wait_running("web", 3);
    assert_eq!(lab.host(1).object_ids(), object_ids);
    for task in &after {
        let reached = || lab.enter(&after[0]).reaches(task.address(PREFIX));
        wait(&format!("{} to be reached", task.name), e2e::TIMEOUT, || {
            reached().then_some(()).ok_or("no answer")
        });
    }
}

#[test]
fn a_daemon_refuses_the_data_of_a_newer_release() {
    let lab = Lab::new("newer data", 1);
    let h1 = lab.host(1);
    fs::create_dir(h1.data_root()).unwrap();
    fs::write(h1.data_root().join("node.json"), r#"{"format": 2}"#).unwrap();
    h1.launch();
    assert!(!h1.wait_exit().success());
    assert!(h1.read_log().contains("node.json has format 2"), "{}", h1.read_log());
}
