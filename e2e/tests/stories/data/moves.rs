//! Volumes move to other nodes, and their services follow.

mod robustness;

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

/// Deploys the stack `shop` on h2, with each kind of volume.
fn deploy_shop(manager: &Host) {
    let project = format!(
        "x-quick: &quick
  image: $IMG
  network_mode: none
  entrypoint: [sh, -c, \"{LOGGER}\"]
  deploy: {{update_config: {{monitor: 1s}}}}
services:
  db: {{<<: *quick, volumes: ['db:/data', './conf:/conf', '/srv/uploads:/uploads']}}
  queue: {{<<: *quick, volumes: [/data]}}
volumes: {{db: }}
"
    );
    manager
        .sh(&format!(
            "mkdir -p /srv/shop/conf; cd /srv/shop; echo 1 >conf/version; printf %s {} >compose.yaml
            swarmctl node update --availability pause h1
            swarmctl stack deploy
            swarmctl node update --availability active h1",
            quoted(&project)
        ))
        .ok();
    wait_for_log(manager, "shop_db", 0);
    wait_for_log(manager, "shop_queue", 0);
}

#[test]
fn a_stack_leaves_a_drained_node_with_all_its_data() {
    let lab = Lab::swarm_with_own_folders("move-drain", 1, 1);
    let manager = lab.host(1);
    deploy_shop(manager);
    exec(manager, "shop_db", "echo photo >/uploads/a; echo own >/conf/own");

    manager
        .sh("swarmctl node update --availability drain --move-volumes h2")
        .prints("h2 keeps the previous data");
    for service in ["shop_db", "shop_queue"] {
        assert_eq!(node_of(manager, service), "h1");
        wait_for_log(manager, service, 1);
    }
    lab.host(2).sh("cat /srv/uploads/a").prints("photo");

    // The project's files still merge with what the task has written.
    manager.sh("cd /srv/shop; echo 2 >conf/version; swarmctl stack deploy").ok();
    assert_eq!(
        exec(manager, "shop_db", "echo $(cat /uploads/a /conf/own /conf/version)").trim(),
        "photo own 2"
    );

    manager.sh("swarmctl volume move shop_db h2").fails("node h2 is drained");
    manager.sh("swarmctl node update --availability active h2").ok();
    manager.sh("swarmctl volume move shop_db h2 2>&1").prints("These volumes move together");
    assert_eq!(node_of(manager, "shop_db"), "h2");

    manager.sh("swarmctl volume update --standby 1 shop_db").ok();
    manager.wait_output("swarmctl volume copy ls shop_db", "standby");
    manager.sh("swarmctl stack rm --volumes shop 2>&1").prints("deleted volume shop_db");
    manager.wait_output("swarmctl volume copy ls | grep -E 'shop_(db|queue)' || echo none left", "none left");
}

#[test]
fn a_drain_moves_or_names_the_data_outside_of_stacks() {
    let lab = Lab::swarm("move-inventory", 1, 1);
    let [manager, worker] = [1, 2].map(|number| lab.host(number));
    create_db(manager, "h2");
    manager
        .sh("swarmctl service scale db=0; swarmctl node update --label-add db=yes --availability pause h1
            swarmctl service create --detach --name queue --stop-signal KILL --mount dst=/data $IMG")
        .ok();
    manager.wait_running("queue", 1);
    exec(manager, "queue", "echo job >/data/jobs");
    worker.sh("swarmctl run --name lone --network none -v notes:/n --entrypoint touch $IMG /n/note").ok();

    let drain = "swarmctl node update --availability drain --move-volumes h2";
    manager.sh("swarmctl node update --availability active h1").ok();
    manager.sh(drain).fails("of service queue");
    assert_eq!(exec(manager, "queue", "cat /data/jobs").trim(), "job");

    let forced = manager.sh(&format!("{drain} --force 2>&1")).ok();
    for part in ["is deleted with its task", "volume notes stays on h2", "the data of data is on h1"] {
        assert!(forced.contains(part), "{forced}");
    }
    manager.sh("swarmctl service scale --detach db=1").ok();
    wait_for_log(manager, "db", 1);

    worker.sh("swarmctl swarm leave 2>&1").prints("These volumes stay on this machine: notes.");
    manager.sh("swarmctl node rm --force h2 2>&1").prints("out of the swarm: a replaced copy of volume data");
}

#[test]
fn a_restored_swarm_follows_the_only_copy_and_asks_about_two() {
    let lab = Lab::swarm_with_own_folders("move-restore", 1, 1);
    let manager = lab.host(1);
    deploy_shop(manager);
    manager.sh("swarmctl swarm snapshot save /srv/snapshot; swarmctl volume move shop_db h1").ok();
    manager.sh("swarmctl volume move $(swarmctl volume ls -q --stack shop | grep queue) h1").ok();
    exec(manager, "shop_db", "echo photo >/uploads/new");
    lab.host(2).wait_output("swarmctl volume ls -q | grep shop_ || echo none left", "none left");

    manager
        .sh(&format!(
            "swarmctl swarm leave --force
            swarmctl swarm snapshot restore --advertise-addr {} /srv/snapshot",
            manager.addr()
        ))
        .ok();

    // The old files of a host path stay where they were, so both nodes have that.
    manager.wait_output("swarmctl status || true", "swarmctl volume place shop:/srv/uploads h1");
    let status = manager.sh("swarmctl status").stdout;
    assert!(status.contains("on h2, last written 20") && !status.contains("--discard"), "{status}");
    assert_eq!(node_of(manager, "shop_queue"), "h1");
    assert!(manager.running("shop_db").is_empty());

    manager.sh("swarmctl volume place shop:/srv/uploads h1").ok();
    assert_eq!(node_of(manager, "shop_db"), "h1");
    assert_eq!(exec(manager, "shop_db", "cat /uploads/new").trim(), "photo");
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
fn a_move_is_refused_cancelled_and_repeated() {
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

    manager.sh("swarmctl volume copy rm data $(swarmctl volume copy ls --quiet)").ok();
    manager.wait_output("swarmctl volume copy ls | grep replaced || echo none left", "none left");
}
