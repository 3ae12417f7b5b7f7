//! Volumes move to other nodes, and their services follow.

mod robustness;
mod slow;

use e2e::{Host, Lab, TIMEOUT, quoted, wait};

/// Logs its start and its stop, so that a move which copies too early loses a line.
const LOGGER: &str =
    "trap 'echo stop >>/data/log; exit 1' TERM; echo start >>/data/log; while :; do sleep 1000 & wait; done";

#[track_caller]
pub(super) fn exec(manager: &Host, service: &str, script: &str) -> String {
    let task = manager.wait_running(service, 1).remove(0);
    manager.sh(&format!("swarmctl task exec {} sh -ec {}", task.id, quoted(script))).ok()
}

#[track_caller]
pub(super) fn node_of(manager: &Host, service: &str) -> String {
    manager.wait_running(service, 1).remove(0).node
}

/// Waits until the newest task has logged its start, and has the lines of the `earlier` ones.
#[track_caller]
fn wait_for_log(manager: &Host, service: &str, earlier: usize) {
    let expected = format!("{}start", "start\nstop\n".repeat(earlier));
    wait(&format!("the log of {earlier} earlier tasks"), TIMEOUT, || {
        let log = exec(manager, service, "cat /data/log || true");
        if log.trim() == expected { Ok(()) } else { Err(log) }
    });
}

/// Waits until the command succeeds and prints nothing with `part`.
#[track_caller]
fn wait_until_unlisted(host: &Host, command: &str, part: &str) {
    wait(&format!("{part} to go"), TIMEOUT, || {
        let listed = host.sh(command);
        if listed.succeeded() && !listed.stdout.contains(part) { Ok(()) } else { Err(listed) }
    });
}

/// Creates the service `db` on the node, with the plain volume `data`.
fn create_db(manager: &Host, node: &str) {
    manager
        .sh(&format!(
            "swarmctl node update --label-add db=yes {node}
            swarmctl service create --detach --name db --constraint node.labels.db==yes --restart-condition none \
                --mount src=data,dst=/data --entrypoint sh $IMG -c {}",
            quoted(LOGGER)
        ))
        .ok();
    wait_for_log(manager, "db", 0);
}

#[test]
fn a_move_is_refused_cancelled_repeated_and_reverted() {
    let lab = Lab::swarm("move-plain", 1, 1);
    let manager = lab.host(1);
    create_db(manager, "h2");
    exec(manager, "db", "head -c 16777216 /dev/urandom >/data/table; md5sum /data/table >/data/sum");

    manager.sh("swarmctl volume move data h1").fails("(node.labels.db==yes) rule out node h1");
    manager
        .sh("swarmctl node update --label-add db=yes h1; swarmctl volume create data
            touch $(swarmctl volume inspect --format '{{.Mountpoint}}' data)/foreign")
        .ok();
    manager.sh("swarmctl volume move data h1").fails("other data");
    manager.sh("swarmctl volume rm --discard data").ok();

    let id = manager.sh("swarmctl volume move --detach --rate-limit 32k data h1").ok();
    manager.wait_output("swarmctl volume operation ls", "copying to h1 (");
    manager.sh("swarmctl volume release data").fails("is under way");
    manager.sh(&format!("swarmctl volume operation cancel {id}")).ok();
    manager.sh(&format!("swarmctl volume operation watch {id}")).fails("was cancelled");

    manager.sh("swarmctl volume move --keep 2h data h1").prints("h2 keeps the previous data for 2h");
    assert_eq!(node_of(manager, "db"), "h1");
    wait_for_log(manager, "db", 1);
    exec(manager, "db", "md5sum -c /data/sum");
    assert_eq!(
        manager.sh("swarmctl volume copy ls --format '{{.Purpose}} {{.Node}}'").ok().trim(),
        "replaced h2"
    );

    exec(manager, "db", "rm /data/table");
    manager.sh("swarmctl volume revert --force data").ok();
    assert_eq!(node_of(manager, "db"), "h2");
    exec(manager, "db", "md5sum -c /data/sum");

    manager.sh("ids=$(swarmctl volume copy ls --quiet); for id in $ids; do swarmctl volume copy rm data $id; done").ok();
    wait_until_unlisted(manager, "swarmctl volume copy ls", "replaced");
}
