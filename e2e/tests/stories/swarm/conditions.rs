//! A node says that its machine is unwell, and tasks go elsewhere.

use e2e::disk::DataDisk;
use e2e::{Host, Lab, TIMEOUT, wait};

use super::monitoring::{FLAGS, wait_status};

fn wait_reported(manager: &Host, node: &str, cause: &str) {
    wait(&format!("the report that {node} {cause}"), TIMEOUT, || {
        let page = manager.sh(&format!("swarmctl node inspect --pretty {node}")).ok();
        if page.contains(cause) { Ok(()) } else { Err(page) }
    });
}

#[test]
fn a_stalled_disk_costs_no_replica_and_a_full_one_is_announced() {
    let lab = Lab::new("stalled and full disk", 2);
    let [manager, worker] = [1, 2].map(|number| lab.host(number));
    let disk = DataDisk::attach(worker);
    lab.hosts().iter().for_each(|host| host.launch_with_more(&FLAGS));
    lab.form(1, "");
    manager
        .sh("swarmctl service create -d --name web --replicas 2 --constraint node.role==manager $IMG")
        .ok();
    let old = manager.wait_running("web", 2);

    // The first successor goes to the empty worker, which does not know yet that its disk stalls.
    let stall = disk.stall();
    manager.sh("swarmctl service update -d --constraint-rm node.role==manager web").ok();
    wait_reported(manager, "h2", "has a disk that does not answer");
    worker.sh("swarmctl info 2>&1").prints("has a disk that does not answer");
    wait_status(worker, "/readyz", "503", "has a disk that does not answer");
    wait_status(worker, "/metrics", "200", r#"swarm_node_condition{condition="disk_stalled"} 1"#);
    for task in &old {
        assert!(manager.wait_running_without(task, "web", 2).iter().all(|new| new.node == "h1"));
    }
    drop(stall);

    let _filling = disk.fill(100 << 20);
    wait_reported(manager, "h2", "is low on disk space");
    wait_status(worker, "/readyz", "200", "ready, but this node is low on disk space");
    assert!(worker.read_log().contains("is low on disk space"));
    manager.sh("swarmctl service create -d --name pinned --constraint node.role==worker $IMG").ok();
    manager.wait_running("pinned", 1);
}

#[test]
fn a_follower_with_a_wrong_clock_says_so() {
    let lab = Lab::new("clock of a follower", 2);
    lab.host(1).launch();
    lab.host(2).launch_with_clock("+10m");
    lab.form(2, "");

    // Either manager may lead.
    wait("a warning about the clock", TIMEOUT, || {
        let infos = String::from_iter(lab.hosts().iter().map(|host| host.sh("swarmctl info 2>&1").ok()));
        if infos.contains("has a clock that differs") { Ok(()) } else { Err(infos) }
    });
}
