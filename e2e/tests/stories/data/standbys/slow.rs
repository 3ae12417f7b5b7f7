//! A standby of a task that stops for its copies.

use super::*;

#[test]
fn a_task_that_stops_for_copies_runs_during_the_bulk_of_the_first_one() {
    let lab = Lab::swarm("standby-stopped", 1, 1);
    let manager = lab.host(1);
    manager
        .sh("swarmctl node update --availability pause h1
        swarmctl service create --detach --name db --mount src=rows,dst=/data --stop-grace-period 0s $IMG")
        .ok();
    let first = manager.wait_running("db", 1).remove(0);
    exec(manager, "db", "head -c 20000000 /dev/urandom >/data/table");

    // At this rate, the copy outlasts the story.
    manager
        .sh("swarmctl node update --availability active h1
        swarmctl volume update --standby 1 --every 1h --copy-mode stop --rate-limit 64k rows")
        .ok();
    manager.wait_output("swarmctl volume operation ls", "MiB)");
    assert_eq!(manager.wait_running("db", 1)[0].id, first.id);

    manager.sh("swarmctl volume update --rate-limit 0 rows").ok();
    manager.sh("swarmctl volume operation cancel $(swarmctl volume operation ls --quiet)").ok();
    manager.sh("swarmctl volume update --every 5s rows").ok();
    wait_for_standby(manager, "h2 h1 fresh");
    manager.sh("swarmctl volume update --every 1h rows").ok();
    assert_ne!(manager.wait_running("db", 1)[0].id, first.id);
}
