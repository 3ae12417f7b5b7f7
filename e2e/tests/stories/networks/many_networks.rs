//! Many networks with their tasks, created and removed at once.

use std::collections::BTreeSet;

use e2e::{Host, Lab, TIMEOUT, wait};

use super::tasks::wait_ping;

/// Returns the number of networks, and of tasks on each. `SWARMD_CROWD=10x50` changes both.
fn counts() -> (usize, usize) {
    let setting = std::env::var("SWARMD_CROWD").ok();
    let setting = setting.and_then(|text| {
        let (networks, tasks) = text.split_once('x')?;
        Some((networks.parse().ok()?, tasks.parse().ok()?))
    });
    setting.unwrap_or((10, 2))
}

#[track_caller]
fn wait_same(host: &Host, before: &BTreeSet<String>) {
    wait(&format!("{} to have no trace", host.name()), 3 * TIMEOUT, || {
        let now = host.kernel_state();
        if now == *before { Ok(()) } else { Err(format!("{:#?}", now.symmetric_difference(before))) }
    });
}

#[test]
fn ten_networks_are_created_and_removed_concurrently() {
    let lab = Lab::swarm("ten networks at once", 1, 1);
    let h1 = lab.host(1);
    let before: Vec<_> = lab.hosts().iter().map(Host::kernel_state).collect();
    let (networks, tasks) = counts();
    let each = |work: &(dyn Fn(usize) + Sync)| {
        std::thread::scope(|scope| {
            (0..networks).for_each(|number| drop(scope.spawn(move || work(number))));
        });
    };

    let start = std::time::Instant::now();
    each(&|number| {
        let (network, service) = (format!("net{number}"), format!("web{number}"));
        h1.create_network(&network, &format!("10.{number}.9.0/24"));
        h1.sh(&format!(
            "swarmctl service create --detach --network {network} --name {service} --replicas \
             {tasks} $IMG"
        ))
        .ok();
    });
    for number in 0..networks {
        let running = h1.wait_running_within(10 * TIMEOUT, &format!("web{number}"), tasks);
        let prefix = format!("10.{number}.9.");
        let (first, last) = (lab.enter(&running[0]), running[tasks - 1].address(&prefix));
        wait_ping(first, last);
    }
    eprintln!("{networks} networks of {tasks} tasks run after {:?}", start.elapsed());

    let start = std::time::Instant::now();
    each(&|number| {
        let (network, service) = (format!("net{number}"), format!("web{number}"));
        h1.sh(&format!("swarmctl service rm {service}")).ok();
        wait("the network to be free", 3 * TIMEOUT, || {
            let removed = h1.sh(&format!("swarmctl network rm {network}"));
            if removed.succeeded() { Ok(()) } else { Err(removed) }
        });
    });
    lab.hosts().iter().zip(&before).for_each(|(host, before)| wait_same(host, before));
    eprintln!("and are gone after {:?}", start.elapsed());
}
