//! A migration is undone, with its data.

mod slow;

use e2e::{Lab, quoted};

use super::moves::exec;

/// Each task notes its version in the data before it becomes healthy.
const PROJECT: &str = "
x-swarmd: {checkpoint-keep: 2h}
services:
  db:
    image: $IMG
    network_mode: none
    entrypoint: [sh, -ec, 'echo $VERSION >>/data/versions; test $VERSION != bad; touch /ready; exec sleep 1000']
    healthcheck: {test: 'test -e /ready', interval: 200ms, start_period: 1m, start_interval: 200ms}
    stop_grace_period: 0s
    volumes: ['db:/data']
    deploy: {update_config: {monitor: 1s}}
volumes:
  db:
    x-swarmd: {before-copy: 'db:test ! -e /data/busy'}
";

#[test]
fn code_and_data_go_back_together() {
    let lab = Lab::swarm_with_own_folders("checkpoint", 1, 0);
    let manager = lab.host(1);
    let versions = || exec(manager, "shop_db", "echo $(cat /data/versions)").trim().to_owned();
    let migrate = || manager.sh("cd /srv/shop; VERSION=2 swarmctl stack deploy --checkpoint");

    manager.sh(&format!("mkdir -p /srv/shop; printf %s {} >/srv/shop/compose.yaml", quoted(PROJECT))).ok();
    manager.sh("cd /srv/shop; VERSION=1 swarmctl stack deploy").ok();
    manager.sh("cd /srv/shop; VERSION=1 swarmctl stack deploy --checkpoint 2>&1").prints("copies nothing");

    exec(manager, "shop_db", "touch /data/busy");
    migrate().fails("no service has changed");
    manager.sh("swarmctl stack rollback --with-data --force shop").fails("has no checkpoint");

    exec(manager, "shop_db", "rm /data/busy");
    migrate().prints("create checkpoint of revision 1: shop_db on h1, kept for 2h");
    manager.sh("swarmctl stack history shop").prints("expires in");
    manager.sh("swarmctl stack rollback --with-data shop </dev/null 2>&1 || true").prints("shop_db are lost");
    assert_eq!(versions(), "1 2");

    manager.sh("swarmctl stack rollback --with-data --force --detach shop").ok();
    let history = "swarmctl stack history --format '{{.Status}}: {{.Description}}' shop";
    manager.wait_output(history, "Deployed: rollback to 1 with data");
    assert_eq!(versions(), "1 1");
    manager.sh("swarmctl volume copy ls").prints("replaced");
    manager.sh("swarmctl stack history shop").prints("expires in");

    // The data that the rollback has replaced opens beside the live data.
    let task = manager.wait_running("shop_db", 1).remove(0);
    manager
        .sh("swarmctl volume create taken && swarmctl volume revert --to 0s --into taken shop_db")
        .fails("taken");
    manager.sh("swarmctl volume revert --to 0s --into old shop_db").prints("volume rm --node h1 old");
    manager.sh("swarmctl service create --detach --name old --mount src=old,dst=/data --stop-grace-period 0s $IMG").ok();
    manager.wait_running("old", 1);
    assert_eq!(exec(manager, "old", "echo $(cat /data/versions)").trim(), "1 2");
    assert_eq!(manager.wait_running("shop_db", 1)[0].id, task.id);

    manager.sh("swarmctl service rm old && swarmctl volume ls").prints("old");
    manager.wait_output("swarmctl volume rm --node h1 old 2>&1 || true", "h1: old");
    manager.sh("swarmctl volume revert --to 0s --into old shop_db").ok();
}
