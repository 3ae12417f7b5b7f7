//! A migration is undone, with its data.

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
}

#[test]
fn an_atomic_deploy_leaves_the_data_to_the_user() {
    let lab = Lab::swarm_with_own_folders("checkpoint-atomic", 1, 0);
    let manager = lab.host(1);
    let project = PROJECT.replace("checkpoint-keep: 2h", "checkpoint: true");
    manager.sh(&format!("mkdir -p /srv/shop; printf %s {} >/srv/shop/compose.yaml", quoted(&project))).ok();
    manager.sh("cd /srv/shop; VERSION=1 swarmctl stack deploy").ok();

    let advice = "swarmctl stack rollback --with-data shop 1";
    manager.sh("cd /srv/shop; VERSION=bad swarmctl stack deploy --atomic").fails(advice);
    exec(manager, "shop_db", "grep bad /data/versions");

    manager.sh(&format!("{advice} --force")).prints("stack shop is at revision");
    assert_eq!(exec(manager, "shop_db", "echo $(cat /data/versions)").trim(), "1 1");
    manager.sh("swarmctl stack history shop").prints("rollback to 1 with data");
}

#[test]
fn a_project_declares_its_backups() {
    let lab = Lab::swarm_with_own_folders("declared-backups", 1, 0);
    let manager = lab.host(1);
    let with_section = |section: &str, command: &str| {
        let project = quoted(&PROJECT.replace("checkpoint-keep: 2h", section));
        manager.sh(&format!(
            "mkdir -p /srv/shop; cd /srv/shop; printf %s {project} >compose.yaml
            VERSION=1 swarmctl stack {command}"
        ))
    };
    let yearly = "backup-schedule: 0 3 1 1 *, backup-keep: daily=7, backup-verify: 0 5 1 1 *";

    with_section(yearly, "diff").fails("target");
    manager.sh("mkdir /srv/backups; swarmctl backup target add disk /srv/backups").ok();
    with_section(yearly, "deploy").prints("create backup schedule stack/shop@disk");
    manager.sh("swarmctl backup schedule ls").prints("daily=7");

    with_section(yearly, "diff").prints("no changes");
    with_section("", "deploy 2>&1").prints("makes no more backups");
    manager.sh("swarmctl stack rollback shop").prints("create backup schedule");
}
