//! A copy leaves no task frozen, and skips no closing command.

use e2e::{Lab, TIMEOUT, wait};

use crate::networks::published_ports::get_within;

#[test]
fn a_task_is_thawed_when_swarmd_dies_in_the_freeze() {
    let lab = Lab::new("death in a freeze", 2);
    let manager = lab.host(1);
    let worker = lab.host(2);
    manager.launch();
    worker.launch_with_failpoint("copy: frozen");
    lab.form(1, "");
    manager
        .sh("swarmctl node update --availability pause h1
            swarmctl service create --detach --name db --mount src=data,dst=/data --entrypoint sh $IMG \
                -c 'while sleep 0.1; do echo >>/data/ticks; done'")
        .ok();
    manager.wait_running("db", 1);
    let lines = |file: &str| {
        std::fs::read(worker.data_root().join("volumes/data/_data").join(file)).map_or(0, |text| text.len())
    };

    manager
        .sh("swarmctl node update --availability active h1
            swarmctl volume update --standby 1 --every 1s --after-copy 'db:echo >>/data/closed' data")
        .ok();
    worker.wait_exit();
    let ticks = lines("ticks");
    wait("the task to write", TIMEOUT, || (lines("ticks") > ticks).then_some(()).ok_or("it is frozen"));

    // Without a manager, no further copy can run the command.
    manager.terminate();
    let closings = lines("closed");
    worker.launch_with_more(&["--metrics-addr", "0.0.0.0:9323"]);
    wait("the closing command", TIMEOUT, || {
        (lines("closed") > closings).then_some(()).ok_or("it has not run")
    });

    manager.start();
    wait("the metrics of the next copy", 3 * TIMEOUT, || {
        let page = worker.in_netns(|| get_within(TIMEOUT, (worker.addr(), 9323).into(), "/metrics"));
        let page = page.map_err(|error| error.to_string())?;
        let names = ["swarm_volume_copy_pause_seconds", "swarm_volume_copy_sent_bytes_total"];
        if names.iter().all(|name| page.contains(name)) { Ok(()) } else { Err(page) }
    });
}
