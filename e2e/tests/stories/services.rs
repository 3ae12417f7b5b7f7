//! Services and their tasks: placement, health, secrets, volumes, schedules, and the commands that reach into tasks.
//!
//! The public functions of the modules below share a swarm, which `side_by_side` forms.

mod autoscaling;
mod endurance;
pub mod everyday;
mod health;
pub mod jobs;
pub mod placement;
mod port_forward;
pub mod reach;
mod real_software;
pub mod registry;
pub mod secrets;
pub mod tasks;
pub mod text;
pub mod volumes;

use e2e::{Lab, TIMEOUT, TaskRow, wait};

/// Flags with which updates do not wait for a task that ignores its signal, or for the monitor.
const QUICK: &str = "--stop-grace-period 0s --update-monitor 1s --update-parallelism 0";

/// Creates a service on h1, and returns its tasks as soon as `count` of them run.
///
/// Without `--detach`, the command would watch the running tasks for five more seconds.
#[track_caller]
pub fn start_service(lab: &Lab, name: &str, count: usize, arguments: &str) -> Vec<TaskRow> {
    lab.host(1).sh(&format!("swarmctl service create --detach --name {name} {arguments}")).ok();
    lab.host(1).wait_running(name, count)
}

/// Waits until the first update of the service is complete.
#[track_caller]
fn wait_updated(lab: &Lab, service: &str) {
    wait(&format!("the update of {service}"), TIMEOUT, || {
        let status = &lab.host(1).inspect("service", service)["UpdateStatus"];
        if status["State"] == "completed" { Ok(()) } else { Err(format!("{status:#}")) }
    });
}

/// Waits until the lines of the service, in any order, are these.
#[track_caller]
fn wait_lines(lab: &Lab, service: &str, expected: &[&str]) {
    wait_lines_ignoring(lab, service, expected, &[]);
}

#[track_caller]
fn wait_lines_ignoring(lab: &Lab, service: &str, expected: &[&str], ignored: &[&str]) {
    wait(&format!("{service} to print {expected:?}"), TIMEOUT, || {
        let output = lab.host(1).sh(&format!("swarmctl service logs --raw {service}"));
        let mut lines = Vec::from_iter(output.stdout.lines().filter(|line| !ignored.contains(line)));
        lines.sort_unstable();
        if lines == expected { Ok(()) } else { Err(output.to_string()) }
    });
}

/// Waits until the error of a task of the service has all these words.
#[track_caller]
fn wait_error(lab: &Lab, service: &str, words: &[&str]) {
    lab.host(1).wait_tasks(&format!("an error with {words:?}"), TIMEOUT, service, |tasks| {
        tasks.iter().any(|task| words.iter().all(|word| task.error.contains(word))).then_some(())
    });
}

#[track_caller]
pub fn assert_has(text: &str, words: &[&str]) {
    assert!(words.iter().all(|word| text.contains(word)), "expected {words:?} in: {text}");
}

#[test]
fn the_settings_of_a_daemon_attract_tasks() {
    let lab = Lab::new("labels and resources of a daemon", 1);
    let h1 = lab.host(1);
    h1.launch_with_more(&["--label", "zone=east", "--node-generic-resource", "fpga=first"]);
    h1.wait_ready();
    for client in ["swarmctl", "docker"] {
        assert_eq!(
            lab.host(1).sh(&format!("{client} info --format '{{{{json .Labels}}}}'")).ok(),
            r#"["zone=east"]"#
        );
    }
    h1.init("");
    let create = format!(
        "swarmctl service create -d --name fast --replicas 2 --constraint engine.labels.zone==east --generic-resource fpga=1 \
            {QUICK} $IMG sh -c 'echo $DOCKER_RESOURCE_FPGA; sleep 1d'"
    );
    lab.host(1).sh(&create).ok();
    wait_lines(&lab, "fast", &["first"]);
    wait_error(&lab, "fast", &["no suitable node"]);
}

#[test]
fn jobs_volumes_and_configs_outlast_the_loss_of_a_node() {
    let lab = Lab::swarm_with("services and a lost node", 3, 0, "--dispatcher-heartbeat 3s");
    lab.host(1).sh(&format!(
            r"head -c 499000 /dev/zero | tr '\0' x > big
            for i in $(seq 20); do swarmctl config create big$i big; done
            swarmctl service create -d --name big --mode global {QUICK} $(seq -f '--config big%g' 20) $IMG sh -c 'cat /big* | wc -c; sleep 1d'
            swarmctl service create -d --name db --replicas 3 {QUICK} --mount 'src=db-{{{{.Task.Slot}}}},dst=/d' $IMG sh -c 'touch /d/row; sleep 1d'
            swarmctl service create -d --name spread --replicas 3 --rebalance on-join {QUICK} $IMG sleep 1d
            swarmctl service create -d --name once --mode replicated-job --constraint node.hostname==h3 \
                --mount type=bind,src=$PWD,dst=/lab $IMG sh -c 'echo ran >> /lab/runs; until test -e /lab/end; do sleep 0.1; done'"
        ),
    )
    .ok();
    wait_lines(&lab, "big", &["9980000"; 3]);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.wait_running("once", 1);
    h1.wait_running("spread", 3);
    let lost = h1.wait_running("db", 3).into_iter().find(|task| task.node == "h1").unwrap();
    let volume = format!("db-{}", lost.slot);

    // h1 is the leader.
    h1.power_off();
    h2.wait_tasks("the replica to wait for its volume", TIMEOUT, "db", |tasks| {
        tasks.iter().any(|task| task.error.contains(&volume) && task.error.contains("h1")).then_some(())
    });
    h2.wait_tasks("the other tasks to move", TIMEOUT, "spread", |tasks| {
        (tasks.iter().filter(|task| task.running() && task.node != "h1").count() == 3).then_some(())
    });
    let table = h2.sh("swarmctl service ps --filter node=h1 db").ok();
    assert!(table.contains("its node is down"), "{table}");
    lab.host(2).sh(&format!("touch end; swarmctl volume release {volume}")).ok();
    assert!(h2.wait_running("db", 3).iter().all(|task| task.node != "h1"));

    h1.power_on();
    h1.start();
    for service in ["spread", "big"] {
        h2.wait_tasks("a task on h1 again", TIMEOUT, service, |tasks| {
            tasks.iter().any(|task| task.running() && task.node == "h1").then_some(())
        });
    }
    h2.wait_running("spread", 3);
    let job = lab.host(2).sh("cat runs; swarmctl service inspect --format '{{.JobStatus.State}}' once").ok();
    assert_eq!(job, "ran\ncomplete");
}
