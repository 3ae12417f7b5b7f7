//! Health checks: a task gets requests only while it is healthy.

use std::net::IpAddr;

use e2e::{Host, Lab, Load, TIMEOUT, TaskProcess, TaskRow, wait};
use serde_json::json;

use super::wait_updated;

const PREFIX: &str = "10.0.9.";
/// The check runs twice a second, and one failure is enough.
const OFTEN: &str = "--health-interval 500ms --health-retries 1 --restart-delay 0s";

/// Returns the virtual address of a service.
fn vip(host: &Host, service: &str) -> IpAddr {
    let shown = host.inspect("service", service);
    let address = shown.pointer("/Endpoint/VirtualIPs/0/Addr").and_then(|address| address.as_str());
    let address = address.unwrap_or_else(|| panic!("{service} has no virtual address: {shown:#}"));
    address.split('/').next().unwrap().parse().unwrap()
}

fn create(host: &Host, name: &str, options: &str, program: &str) {
    host.sh(&format!("swarmctl service create --detach --network net --name {name} {options} {program}"))
        .ok();
}

/// Starts one client on each host.
fn clients(lab: &Lab) -> Vec<TaskProcess> {
    let (h1, image, hosts) = (lab.host(1), lab.web_image(), lab.hosts().len());
    create(h1, "client", "--mode global", &image);
    h1.wait_running("client", hosts).iter().map(|task| lab.enter(task)).collect()
}

/// Waits until `count` tasks run whose health check has failed.
fn wait_unready(host: &Host, service: &str, count: usize) -> Vec<TaskRow> {
    host.wait_tasks("tasks that are not healthy yet", TIMEOUT, service, |tasks| {
        let unready = |task: &&TaskRow| {
            task.current_state.starts_with("Starting") && task.error.contains("its check exits with 1")
        };
        let unready: Vec<_> = tasks.iter().filter(unready).cloned().collect();
        (unready.len() == count).then_some(unready)
    })
}

/// Waits until every client finds exactly these tasks by the service's name and at its virtual address.
fn wait_called(clients: &[TaskProcess], service: &str, address: IpAddr, tasks: &[TaskRow]) {
    let mut expected: Vec<_> = tasks.iter().map(|task| task.address(PREFIX).to_string()).collect();
    expected.sort();
    let name = format!("tasks.{service}.");
    for client in clients {
        client.wait_lookup("the healthy tasks to be known", TIMEOUT, &name, |answer| {
            answer.records == expected
        });
        wait("the healthy tasks to be called", TIMEOUT, || {
            let answers = (0..8 * tasks.len().max(1)).map(|_| client.get(address));
            let answers: Vec<_> = answers.map(|output| output.stdout).collect();
            let by = |task: &TaskRow| answers.iter().any(|answer| answer.contains(&task.id[..12]));
            let others =
                answers.iter().filter(|answer| !tasks.iter().any(|task| answer.contains(&task.id[..12])));
            let answered = others.filter(|answer| !answer.is_empty()).count();
            if tasks.iter().all(by) && answered == 0 { Ok(()) } else { Err(format!("{answers:?}")) }
        });
    }
}

#[test]
fn only_healthy_tasks_get_requests() {
    let lab = Lab::swarm("health checks", 1, 1);
    lab.host(1).create_network("net", "10.0.9.0/24");
    let clients = clients(&lab);
    let graceful = lab.graceful_image();

    a_task_gets_requests_only_once_it_is_healthy(&lab, &clients);
    the_images_check_applies_unless_the_service_turns_it_off(&lab);
    a_rolling_update_waits_for_each_task_to_be_healthy(&lab, &clients, &graceful);
    an_unhealthy_task_is_replaced_without_losing_a_request(&lab, &clients, &graceful);
}

fn a_task_gets_requests_only_once_it_is_healthy(lab: &Lab, clients: &[TaskProcess]) {
    let h1 = lab.host(1);
    let image = lab.web_image();
    let check = "--health-cmd 'test -e /tmp/ok' --health-start-interval 500ms";
    create(h1, "web", &format!("{check} --health-start-period 1h --replicas 2"), &image);
    let unready = wait_unready(h1, "web", 2);
    let address = vip(h1, "web");
    for client in clients {
        assert_eq!(client.lookup("tasks.web.").records, [""; 0], "no task is healthy");
        client.wait_lookup("the tasks that start", TIMEOUT, "all.tasks.web.", |answer| {
            answer.records.len() == 2
        });
        let refused = client.get(address);
        assert!(refused.stderr.contains("Connection refused"), "{refused}");
    }
    let shown = h1.inspect("task", &unready[0].id);
    let health = shown.pointer("/Status/ContainerStatus/Health").unwrap();
    assert_eq!(
        (&health["Status"], &health["Log"][0]["ExitCode"]),
        (&json!("starting"), &json!(1)),
        "{shown:#}"
    );

    for healthy in 1..=2 {
        lab.enter(&unready[healthy - 1]).sh("touch /tmp/ok").ok();
        h1.wait_tasks("healthy tasks", TIMEOUT, "web", |tasks| {
            (tasks.iter().filter(|task| task.running()).count() == healthy).then_some(())
        });
        wait_called(clients, "web", address, &unready[..healthy]);
    }
    let shown = h1.inspect("task", &unready[0].id);
    assert_eq!(shown.pointer("/Status/ContainerStatus/Health/Status"), Some(&json!("healthy")), "{shown:#}");
}

fn the_images_check_applies_unless_the_service_turns_it_off(lab: &Lab) {
    let h1 = lab.host(1);
    let image = lab.healthcheck_image();
    create(h1, "checked", "", &image);
    create(h1, "unchecked", "--no-healthcheck", &image);
    h1.wait_running("unchecked", 1);
    let task = h1.wait_tasks("a task that is not healthy yet", TIMEOUT, "checked", |tasks| {
        tasks
            .iter()
            .find(|task| task.current_state.starts_with("Starting") && !task.error.is_empty())
            .cloned()
    });
    lab.enter(&task).sh("touch /tmp/ok").ok();
    assert_eq!(h1.wait_running("checked", 1)[0].id, task.id);
    h1.sh("swarmctl service rm checked").ok();
}

fn a_rolling_update_waits_for_each_task_to_be_healthy(lab: &Lab, clients: &[TaskProcess], image: &str) {
    let h1 = lab.host(1);
    // The server refuses connections for its first second.
    let program = format!("{image}:1 /bin/sh -c 'sleep 1; exec /bin/graceful'");
    let options = "--replicas 2 --health-cmd 'wget -q -O /dev/null http://127.0.0.1/' \
        --health-start-period 1m --health-start-interval 500ms";
    create(h1, "slow", options, &program);
    let tasks = h1.wait_running("slow", 2);
    let address = vip(h1, "slow");
    wait_called(clients, "slow", address, &tasks);
    let load = Load::start(clients, address);
    load.wait_for_more(200);

    h1.sh(&format!("swarmctl service update --detach --update-monitor 1s --image {image}:2 slow")).ok();
    wait_updated(lab, "slow");
    let updated = h1.wait_running("slow", 2);
    assert!(updated.iter().all(|task| tasks.iter().all(|old| old.id != task.id)));

    load.wait_for_more(200);
    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    assert_eq!(tally.answers.len(), 4, "{:#?}", tally.answers);
}

fn an_unhealthy_task_is_replaced_without_losing_a_request(lab: &Lab, clients: &[TaskProcess], image: &str) {
    let h1 = lab.host(1);
    let check = "--health-cmd 'if test -e /tmp/broken; then echo it is broken; exit 1; fi'";
    create(h1, "graceful", &format!("{check} {OFTEN} --replicas 2"), &format!("{image}:1 /bin/graceful"));
    let tasks = h1.wait_running("graceful", 2);
    let address = vip(h1, "graceful");
    wait_called(clients, "graceful", address, &tasks);
    let load = Load::start(clients, address);

    // A restarted daemon continues the health checks of its tasks.
    let broken = tasks.iter().find(|task| task.node == "h2").unwrap();
    let host = lab.host_named("h2");
    host.kill();
    host.start();
    h1.wait_status("h2", "Ready", TIMEOUT);
    assert_eq!(h1.wait_running("graceful", 2).iter().filter(|task| task.id == broken.id).count(), 1);

    lab.enter(broken).sh("touch /tmp/broken").ok();
    let error = h1.wait_tasks("the task to have failed", TIMEOUT, "graceful", |tasks| {
        let failed = tasks.iter().find(|task| task.id == broken.id)?;
        failed.current_state.starts_with("Failed").then(|| failed.error.clone())
    });
    assert_eq!(error, "unhealthy container: it is broken");
    let replaced = h1.wait_running("graceful", 2);
    assert!(replaced.iter().all(|task| task.id != broken.id));
    wait_called(clients, "graceful", address, &replaced);
    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
}
