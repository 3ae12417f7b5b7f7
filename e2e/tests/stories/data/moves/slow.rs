//! Moves of host paths and project folders, and beside standalone containers.

use super::*;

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

    manager.sh("swarmctl node update --availability active h1").ok();
    let drained = manager.sh("swarmctl node update --availability drain --move-volumes h2 2>&1").ok();
    for part in ["volume notes stays on h2", "the data of data is on h1"] {
        assert!(drained.contains(part), "{drained}");
    }
    assert_eq!(node_of(manager, "queue"), "h1");
    assert_eq!(exec(manager, "queue", "cat /data/jobs").trim(), "job");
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
    exec(manager, "shop_db", "echo photo >/uploads/old; echo own >/conf/own");
    manager
        .sh("swarmctl swarm snapshot save --no-encryption /srv/snapshot; swarmctl volume move shop_db h1")
        .ok();
    manager.sh("swarmctl volume move $(swarmctl volume ls -q --stack shop | grep queue) h1").ok();
    exec(manager, "shop_db", "echo photo >/uploads/new");
    wait_until_unlisted(lab.host(2), "swarmctl volume ls -q", "shop_");
    lab.host(2).sh("cat /srv/uploads/old").prints("photo");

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

    // The project's files still merge with what the task has written.
    manager.sh("cd /srv/shop; echo 2 >conf/version; swarmctl stack deploy").ok();
    let files = exec(manager, "shop_db", "echo $(cat /uploads/old /uploads/new /conf/own /conf/version)");
    assert_eq!(files.trim(), "photo photo own 2");
}
