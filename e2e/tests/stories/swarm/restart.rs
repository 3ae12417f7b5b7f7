//! Restarts of one `swarmd`, or of all, disturb nothing; after a reboot of all machines everything returns.

mod shutdown;

use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::{fs, thread};

use e2e::{Host, Lab, TIMEOUT, wait};

use super::nodes::wait_managers;
use super::web::{Replica, Web, assert_lossless};

#[test]
fn sigkill_and_sigterm_disturb_neither_tasks_nor_traffic() {
    let lab = Lab::swarm("sigkill and sigterm", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let web = Web::start(&lab);
    let pings = [web.on(h1).ping(web.on(h2)), web.on(h2).ping(web.on(h1))];

    for host in lab.hosts() {
        assert!(host.terminate().success(), "SIGTERM ends swarmd cleanly");
        host.start();
    }
    h2.kill();
    h2.start();

    // Both sessions work again: a new task starts on each node.
    h1.wait_nodes(2);
    let scaled = Web::scale(&lab, 4);
    pings.into_iter().for_each(assert_lossless);
    web.assert_untouched(h1);

    a_task_that_ends_while_swarmd_is_down_is_replaced(h1, h2, &scaled);

    // Adopted tasks can be stopped.
    h1.sh("swarmctl service rm web").ok();
    scaled.replicas.iter().for_each(Replica::wait_ended);
}

fn a_task_that_ends_while_swarmd_is_down_is_replaced(manager: &Host, worker: &Host, web: &Web) {
    let lost = web.on(worker);

    worker.kill();
    worker.sh(&format!("kill -KILL {}", lost.process.pid)).ok();
    worker.start();

    let running = manager.wait_running_without(&lost.task, "web", web.replicas.len());
    assert!(running.iter().any(|task| task.slot == lost.task.slot), "{running:#?}");
}

/// A worker that restarts while no manager can be reached answers DNS queries from its saved directory.
#[test]
fn names_and_service_addresses_work_without_any_manager_after_a_sigkill() {
    let lab = Lab::swarm("names without any manager", 1, 1);
    let web = Web::start(&lab);
    let near = web.on(lab.host(2)).process;

    let both = |answer: &e2e::Answer| answer.records.len() == 2;
    let members = near.wait_lookup("both replicas", TIMEOUT, "tasks.web", both);
    let address = near.lookup("web");

    // The directory is saved with a delay. Once it has a later task of the other node, it also says that both
    // replicas are ready.
    let later = "--name later --network net --constraint node.hostname==h1";
    lab.host(1).sh(&format!("swarmctl service create --detach {later} $IMG")).ok();
    let later = lab.host(1).wait_running("later", 1).remove(0);
    let database = lab.host(2).data_root().join("worker/tasks.db");
    wait("the directory to be saved", TIMEOUT, || {
        let found = e2e::run("grep", &["-qF", &later.id, database.to_str().unwrap()]);
        if found.succeeded() { Ok(()) } else { Err(found) }
    });

    lab.host(1).kill();
    lab.host(2).kill();
    lab.host(2).start();
    let answers = |answer: &e2e::Answer| *answer == members;
    near.wait_lookup("names as they were known", TIMEOUT, "tasks.web", answers);
    assert_eq!(near.lookup("web"), address);
    let vip: std::net::IpAddr = address.records[0].parse().unwrap();
    let reached = near.in_netns(|| std::net::TcpStream::connect_timeout(&(vip, 80).into(), TIMEOUT));
    reached.expect("the service's address leads to a task");

    // With the manager back, everything works again.
    lab.host(1).start();
    lab.host(1).wait_nodes(2);
    Web::scale(&lab, 3);
    near.wait_lookup("the third replica", TIMEOUT, "tasks.web", |answer| answer.records.len() == 3);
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
    thread::scope(|scope| {
        let following = scope.spawn(|| h1.sh(&follow));
        wait("the first lines", TIMEOUT, || {
            fs::metadata(&file).is_ok_and(|file| file.len() > 0).then_some(()).ok_or("there are none")
        });
        for host in lab.hosts() {
            assert!(host.terminate().success());
            host.start();
        }
        h1.wait_nodes(2);
        lab.enter(&task).sh("touch /tmp/end").ok();
        following.join().unwrap().ok();
    });
    let followed = fs::read_to_string(&file).unwrap();
    let whole = h1.sh("swarmctl service logs --raw counter").ok();
    assert!(followed.ends_with("end\n"), "{followed}");
    assert!(whole.starts_with(&followed), "lines are missing or repeated: {followed}");
}

/// The tests of `raft-store` kill a manager at each step of a write.
#[test]
fn sigkill_of_all_managers_disturbs_no_task_and_loses_no_acknowledged_write() {
    let lab = Lab::swarm("all daemons killed at once", 3, 0);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    wait_managers(h1, 3);
    let web = Web::start(&lab);
    let object_ids = h1.object_ids();
    let ping = web.on(h1).ping(web.on(h2));

    let acknowledged = while_creating_configs(h1, || {
        lab.hosts().iter().for_each(Host::kill);
        lab.hosts().iter().for_each(Host::launch);
    });
    lab.hosts().iter().for_each(Host::wait_ready);

    let inspect = format!("swarmctl config inspect --consistency=linearizable {}", acknowledged.join(" "));
    for host in lab.hosts() {
        wait(&format!("{} to have all configs", host.name()), TIMEOUT, || {
            let found = host.sh(&inspect);
            if found.succeeded() { Ok(()) } else { Err(found) }
        });
    }

    h1.wait_nodes(3);
    h1.wait_running("web", 3);
    assert_lossless(ping);
    web.assert_untouched(h1);
    assert_eq!(h1.object_ids(), object_ids);
}

/// Calls `interrupt` while a client creates one config after the other. Returns the acknowledged names.
fn while_creating_configs(manager: &Host, interrupt: impl FnOnce()) -> Vec<String> {
    thread::scope(|scope| {
        let (sender, acknowledged) = mpsc::channel();
        scope.spawn(move || {
            for number in 0.. {
                let name = format!("config-{number}");
                let created = manager.sh(&format!("echo text | swarmctl config create {name} -"));
                if !created.succeeded() || sender.send(name).is_err() {
                    break;
                }
            }
        });

        let mut names = Vec::from_iter(acknowledged.iter().take(3));
        assert_eq!(names.len(), 3, "a write has failed before the interruption");
        interrupt();

        // The write that was under way may still be acknowledged.
        names.extend(acknowledged.try_iter());
        names.extend(acknowledged.recv().ok());
        names
    })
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
    let lab = Lab::swarm("all machines rebooted at once", 1, 1);
    let h1 = lab.host(1);
    let before = Web::start(&lab);
    let object_ids = h1.object_ids();

    lab.hosts().iter().for_each(Host::power_off);
    lab.hosts().iter().for_each(Host::power_on);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    h1.wait_nodes(2);

    for dead in &before.replicas {
        h1.wait_running_without(&dead.task, "web", 2);
    }
    let after = Web::wait_running(&lab, 2);
    after.replicas[0].wait_reaches(&after.replicas[1]);
    assert_eq!(h1.object_ids(), object_ids);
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
