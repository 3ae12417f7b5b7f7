//! With default settings, data holds its task, and nothing else does. These are the cells of `docs/internals/data-table.md`
//! that need real processes. h1 only manages, the tasks begin on h2, and h3 is idle.

mod databases;
mod plugins;

use std::time::Instant;

use e2e::{Host, Lab, TIMEOUT};

use super::moves::{exec, node_of};

/// Until [`open_h3`], new tasks go to h2.
fn three_hosts(story: &str) -> Lab {
    let lab = Lab::swarm(story, 1, 2);
    lab.host(1)
        .sh("swarmctl node update --availability drain h1; swarmctl node update --availability pause h3")
        .ok();
    lab
}

fn open_h3(manager: &Host) {
    manager.sh("swarmctl node update --availability active h3").ok();
}

/// Waits until the service says that it waits for h2, and asserts that no task has gone to h3.
#[track_caller]
fn assert_waits_for_h2(manager: &Host, service: &str) {
    manager.wait_output(&format!("swarmctl service ps --no-trunc --format {{{{.Error}}}} {service}"), "h2");
    let tasks = manager.tasks(service);
    assert!(tasks.iter().all(|task| task.node != "h3"), "{tasks:#?}");
}

#[test]
fn a_redis_that_first_writes_when_it_is_stopped_waits_for_its_drained_node() {
    let lab = three_hosts("redis saves at its end");
    let manager = lab.host(1);
    manager.sh(&format!("docker service create --detach --name redis {}", lab.redis_image())).ok();
    exec(manager, "redis", "until redis-cli set cart full; do sleep 0.1; done");
    assert_eq!(exec(manager, "redis", "ls /data"), "");
    open_h3(manager);

    manager.sh("docker node update --availability drain h2").ok();
    assert_waits_for_h2(manager, "redis");

    manager.sh("docker node update --availability active h2").ok();
    manager.wait_output("swarmctl task exec redis redis-cli get cart", "full");
}

#[test]
fn the_tasks_of_a_dead_node_run_elsewhere_if_they_have_no_data() {
    let lab = three_hosts("tasks without data");
    let manager = lab.host(1);
    let services = [
        ("plain", "$IMG".to_owned()),
        ("empty", "--mount source=unused,target=/a --mount target=/b $IMG".to_owned()),
        ("filled", "--mount target=/www $IMG".to_owned()),
        ("cache", format!("{}:1", lab.nginx_image())),
    ];
    for (name, arguments) in &services {
        manager.sh(&format!("swarmctl service create --detach --name {name} {arguments}")).ok();
    }
    exec(manager, "filled", "test -d /www/cgi-bin");
    exec(manager, "cache", "test -s /var/cache/nginx/nginx.pid");
    assert!(services.iter().all(|(name, _)| node_of(manager, name) == "h2"));
    open_h3(manager);
    // The times that are printed leave out the download.
    lab.host(3).sh(&format!("swarmctl image pull $IMG && swarmctl image pull {}", services[3].1)).ok();

    let died = Instant::now();
    lab.host(2).power_off();
    for (name, _) in services {
        manager.wait_tasks(&format!("{name} to run on h3"), TIMEOUT, name, |tasks| {
            tasks.iter().any(|task| task.running() && task.node == "h3").then_some(())
        });
        println!("{name} runs on h3 within {:.1?}", died.elapsed());
    }
}
