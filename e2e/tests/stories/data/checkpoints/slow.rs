//! Checkpoints in an atomic deploy, and a project that declares its backups.

use super::*;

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
    with_section("", "deploy 2>&1").prints("backup schedule rm stack/shop@disk");
    manager.sh("swarmctl backup schedule rm stack/shop@disk").ok();
    manager.sh("swarmctl stack rollback shop").prints("create backup schedule");
}
