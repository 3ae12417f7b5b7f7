//! A node loses its power, and with it everything that has not reached its disk.

use e2e::Lab;
use e2e::disk::DataDisk;

#[test]
fn an_image_that_was_just_pulled_runs_after_a_power_cut() {
    let lab = Lab::new("power cut after a pull", 1);
    let host = lab.host(1);
    let disk = DataDisk::attach(host);
    host.start();
    host.init("");
    host.sh("swarmctl service create --detach --name web --restart-delay 0s $IMG").ok();
    let first = host.wait_running("web", 1).remove(0);

    disk.cut_power();
    host.start();

    let second = host.wait_running_without(&first, "web", 1).remove(0);
    assert_eq!(lab.enter(&second).sh("echo intact").ok(), "intact");
}
