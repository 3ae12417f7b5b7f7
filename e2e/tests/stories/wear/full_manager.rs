//! A task fills the disk of the only manager.

use e2e::Lab;
use e2e::disk::DataDisk;

#[test]
fn removing_the_service_that_fills_the_disk_frees_it() {
    let lab = Lab::new("a task fills the manager's disk", 1);
    let host = lab.host(1);
    let disk = DataDisk::attach(host);
    host.start();
    host.init("");
    host.sh("swarmctl service create --detach --name hog --stop-signal KILL $IMG \
             sh -c 'while sleep 0.2; do test -e /go && cat /dev/zero >>/junk; done'")
        .ok();
    let task = host.wait_running("hog", 1).remove(0);

    let _filling = disk.fill(40 << 20);
    lab.enter(&task).sh("touch /go").ok();
    let write = "head -c 100000 /dev/urandom | swarmctl config create c$(date +%s%N) -";
    host.wait_output(write, "remove the service that fills it");
    host.wait_output("swarmctl status", "node h1: disk full");
    // The store refuses the node's report about this, which must not end its session.
    host.wait_log("has a full disk");

    host.sh("swarmctl service rm hog").ok();
    host.wait_output(&format!("{write} && echo stored"), "stored");
}
