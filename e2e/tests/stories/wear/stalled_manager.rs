//! The disk of a manager stops answering, and later answers again.

use e2e::disk::DataDisk;
use e2e::{Host, Lab};

const CAUSE: &str = "has a disk that does not answer";

#[test]
fn three_managers_keep_working_while_the_leaders_disk_stalls() {
    let lab = Lab::new("stalled leader", 3);
    let [leader, follower] = [1, 2].map(|number| lab.host(number));
    let disk = DataDisk::attach(leader);
    lab.hosts().iter().for_each(Host::launch);
    lab.form(3, "");
    leader.sh("swarmctl swarm update --snapshot-interval 10").ok();

    let stall = disk.stall();
    follower.sh("swarmctl service create -d --name web --replicas 3 $IMG").ok();
    follower.wait_output("swarmctl status", "node h1: disk stalled");
    assert!(follower.wait_running("web", 3).iter().all(|task| task.node != "h1"));
    leader.wait_output("swarmctl info", CAUSE);

    drop(stall);
    leader.sh("swarmctl service create -d --name back --constraint node.hostname==h1 $IMG").ok();
    leader.wait_running("back", 1);
}

#[test]
fn the_only_manager_names_its_stalled_disk_and_loses_no_task() {
    let lab = Lab::new("stalled only manager", 2);
    let manager = lab.host(1);
    let disk = DataDisk::attach(manager);
    lab.hosts().iter().for_each(Host::launch);
    lab.form(1, "");
    manager.sh("swarmctl service create -d --name web --replicas 2 $IMG").ok();
    let before = manager.wait_running("web", 2);

    let stall = disk.stall();
    manager.sh("swarmctl service create -d --name late $IMG").fails(CAUSE);
    manager.wait_output("swarmctl status", "node h1: disk stalled");
    manager.wait_output("swarmctl info", CAUSE);
    manager.wait_running("web", 2);

    drop(stall);
    manager.sh("swarmctl service scale -d web=3").ok();
    let after = manager.wait_running("web", 3);
    assert!(before.iter().all(|old| after.iter().any(|task| task.id == old.id)));
    manager.wait_output("swarmctl status", "All is well");
}
