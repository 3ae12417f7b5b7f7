//! Volumes go to S3, SFTP or a folder with the real restic, and come back.

mod robustness;
mod slow;

use std::time::Duration;

use e2e::disk::DataDisk;
use e2e::s3::S3;
use e2e::{Host, Lab, Output, TIMEOUT, find_processes, quoted, wait};

/// restic has a low priority, so it is slow beside other stories.
const PATIENCE: Duration = Duration::from_secs(240);

const GUIDE: &str = include_str!("../../../../docs/guides/backups.md");

const PROJECT: &str = "services:
  db:
    image: $IMG
    network_mode: none
    stop_signal: SIGKILL
    volumes: ['db:/data']
    deploy: {update_config: {monitor: 1s}}
volumes: {db: }
";

fn backup(host: &Host, arguments: &str) -> Output {
    host.sh_within(PATIENCE, &format!("swarmctl backup {arguments}"))
}

#[track_caller]
fn deploy_shop(manager: &Host) {
    manager
        .sh(&format!(
            "mkdir -p /srv/shop; cd /srv/shop; printf %s {} >compose.yaml; swarmctl stack deploy",
            quoted(PROJECT)
        ))
        .ok();
}

#[track_caller]
fn in_db(manager: &Host, script: &str) -> String {
    let task = manager.wait_running("shop_db", 1).remove(0);
    manager.sh(&format!("swarmctl task exec {} sh -ec {}", task.id, quoted(script))).ok().trim().into()
}

/// Runs a script after the guide's lines for a restore without swarmd.
fn with_restic_alone(host: &Host, url: &str, key: &str, script: &str) -> Output {
    let lines =
        GUIDE.lines().filter(|line| line.contains("derive")).filter_map(|line| line.strip_prefix("$ "));
    let setup = Vec::from_iter(lines).join("\n");
    let variables = format!("{}URL={url} KEY={key} RESTIC_CACHE_DIR=/srv/cache", S3::CREDENTIALS);
    host.sh_within(PATIENCE, &format!("set -a\n{variables}\n{setup}\n{script}"))
}

#[test]
fn a_stack_comes_back_from_s3_with_swarmd_or_with_restic_alone() {
    let lab = Lab::swarm_with_own_folders("backup-s3", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start_with_tls(&lab);
    let url = s3.url();
    let ca = s3.ca().unwrap().display();

    manager.sh("printf 'access_key=lab-user\nsecret_key=wrong' | swarmctl secret create wrong -").ok();
    backup(manager, &format!("target add bad {url}")).fails("needs --secret");
    backup(manager, &format!("target add bad {url} --secret wrong")).fails("check --ca-file");
    backup(manager, &format!("target add bad {url} --secret wrong --ca-file {ca}")).fails("refuses access");
    backup(manager, "target add bad s3:http://192.168.77.1:9/backups --secret wrong")
        .fails("cannot be reached");

    let key = s3.add_target(manager, "offsite");
    backup(manager, "target key offsite").prints(&key);
    manager.sh("swarmctl secret prune --force").prints("wrong");
    manager.sh("swarmctl secret rm s3-keys").fails("in use by backup target offsite");
    manager.sh("echo nonsense | swarmctl secret update s3-keys -").fails("AWS_ACCESS_KEY_ID is missing");

    deploy_shop(manager);
    in_db(manager, "echo one >/data/row; chown 70:71 /data");
    backup(manager, "create --stack shop").prints("of stack shop: complete");
    manager.wait_output("swarmctl volume copy ls --quiet | wc -l", "0");

    in_db(manager, "echo two >/data/row; chown 0:0 /data");
    backup(manager, "restore --stack shop").fails("It replaces shop_db on h1");
    backup(manager, "restore --stack shop --force --keep 2h").prints("keeps the previous data for 2h");
    assert_eq!(in_db(manager, "cat /data/row; stat -c %u:%g /data"), "one\n70:71");

    let restore = format!("restic --cacert {ca} restore latest --target /srv/out; cat /srv/out/data/row");
    with_restic_alone(manager, &url, &key, &restore).prints("\none");

    for secret in [&key, "lab-s3-password"] {
        assert!(manager.files_containing(secret).is_empty() && !manager.read_log().contains(secret));
    }
    backup(manager, "create --stack shop --schedule '0 3 * * *' --keep daily=7,weekly=4").ok();
    backup(manager, "schedule ls").prints("daily=7,weekly=4");
    a_token_sees_only_its_own_stack(manager);
}

fn a_token_sees_only_its_own_stack(manager: &Host) {
    let id = backup(manager, "ls --quiet | tail -1").ok();
    manager.sh("for stack in shop blog; do swarmctl token create --role operator --stack $stack >/srv/$stack.token; done").ok();
    let by = |stack: &str, arguments: &str| {
        manager.sh(&format!(
            "swarmctl -H https://{} --token-file /srv/{stack}.token backup {arguments}",
            manager.addr()
        ))
    };

    by("shop", "ls").prints("stack shop");
    by("shop", "create").fails("add --stack shop");
    by("shop", "target key offsite").fails("needs the role admin");
    by("shop", "restore --volume shop_db --into blog_db").fails("outside of stack shop");
    assert_eq!(by("blog", "ls --quiet").ok(), "");
    by("blog", "create --volume shop_db").fails("outside of stack blog");
    by("blog", &format!("restore --into blog_db {id}")).fails("was not found");
    manager.wait_output("swarmctl audit", "backup target key");
}

#[test]
fn a_backup_of_everything_brings_back_the_data_of_each_node() {
    let lab = Lab::swarm_with_own_folders("backup-all", 1, 1);
    let manager = lab.host(1);
    let worker = lab.host(2);
    let store = lab.folder().join("store").display().to_string();
    manager
        .sh(r#"swarmctl service create --detach --name agent --mode global --network none --stop-signal SIGKILL \
                   --mount source=logs,target=/data $IMG sh -c 'test -e /data/row || echo old >/data/row; sleep 9999'"#)
        .ok();
    manager.wait_running("agent", 2);
    let in_container = |script: &str| {
        worker.sh(&format!(
            "swarmctl run --rm --network none -v logs:/logs -v notes:/notes -v /srv/pg:/pg $IMG sh -ec {}",
            quoted(script)
        ))
    };
    worker
        .sh("mkdir -p /srv/pg; swarmctl container create --name lone -v notes:/notes -v /srv/pg:/pg $IMG")
        .ok();
    in_container("for folder in logs notes pg; do echo $folder >/$folder/row; done").ok();

    manager.wait_output("swarmctl status", "No backup or standby protects the data in logs");
    manager.sh(&format!("swarmctl status; mkdir {store}")).ok();
    backup(manager, &format!("target add nas {store}")).ok();
    manager.sh("swarmctl status || true").prints("volume logs: unprotected");

    backup(manager, "create").prints("of everything: complete");
    manager.sh("swarmctl status").prints("All is well");
    manager.sh("swarmctl volume ls | grep logs").prints("ago");

    in_container("for folder in logs notes pg; do echo broken >/$folder/row; done").ok();
    backup(manager, "restore --force $(swarmctl backup ls --quiet)").ok();
    assert_eq!(in_container("cat /logs/row /notes/row /pg/row").ok(), "logs\nnotes\npg");
    manager.wait_running("agent", 2);
    manager.sh("swarmctl run --rm --network none -v logs:/logs $IMG cat /logs/row").prints("old");
}

#[test]
fn the_remedy_for_a_dead_node_can_be_pasted() {
    let lab = Lab::swarm_with_own_folders("backup-remedy", 1, 1);
    let manager = lab.host(1);
    let store = lab.folder().join("store").display().to_string();
    manager.sh(&format!("mkdir {store}; swarmctl node update --availability pause h1")).ok();
    backup(manager, &format!("target add nas {store}")).ok();
    manager
        .sh("swarmctl service create --detach --name shop_db --network none --stop-signal SIGKILL \
                 --mount source=db,target=/data --mount source=wal,target=/wal $IMG")
        .ok();
    in_db(manager, "echo one >/data/row; echo two >/wal/row");
    backup(manager, "create").prints("complete");

    manager.sh("swarmctl node update --availability active h1").ok();
    lab.host(2).power_off();
    manager.wait_output("swarmctl service ps --no-trunc shop_db", "Restore backup");
    manager.sh("swarmctl node rm --force h2 2>&1").prints("Restore backup");

    let status = manager.sh("swarmctl status").stdout;
    let command = status.split('"').find(|it| it.contains("backup restore")).expect(&status);
    manager.sh_within(PATIENCE, &format!("{command} --force")).ok();
    assert_eq!(in_db(manager, "cat /data/row /wal/row"), "one\ntwo");
}

#[test]
fn a_clock_that_was_ahead_expires_no_copy_and_misdates_no_backup() {
    let lab = Lab::swarm_with_own_folders("backup-clock", 1, 0);
    let manager = lab.host(1);
    let store = lab.folder().join("store").display().to_string();
    manager.sh(&format!("mkdir {store}")).ok();
    backup(manager, &format!("target add nas {store}")).ok();
    deploy_shop(manager);
    in_db(manager, "echo one >/data/row");
    backup(manager, "create --stack shop").ok();
    backup(manager, "restore --stack shop --force").prints("keeps the previous data for 24h");

    manager.terminate();
    manager.launch_with_clock("+30d");
    manager.wait_output("swarmctl node ls", "Ready");
    backup(manager, "create --stack shop").ok();

    manager.terminate();
    manager.start();
    manager.wait_output("swarmctl info", "ahead of this machine's clock");
    backup(manager, "create --stack shop").ok();
    manager.sh("swarmctl volume copy ls").prints("replaced");
    manager
        .sh(r"for date in $(swarmctl backup ls --format '{{.CreatedAt}}'); do
                  test $(date -d $date +%s) -gt $(date -d '-1 hour' +%s)
                  test $(date -d $date +%s) -lt $(date -d '2 minutes' +%s)
              done")
        .ok();
}

#[test]
fn a_renamed_stack_learns_that_its_volume_has_left_the_schedule() {
    let lab = Lab::swarm_with_own_folders("backup-rename", 1, 0);
    let manager = lab.host(1);
    let store = lab.folder().join("store").display().to_string();
    manager.sh(&format!("mkdir {store}")).ok();
    backup(manager, &format!("target add nas {store}")).ok();
    deploy_shop(manager);
    backup(manager, "create --stack shop").ok();
    backup(manager, "create --stack shop --schedule @yearly").ok();

    manager
        .sh("swarmctl stack rm shop; cd /srv/shop; sed -i 's/{db: }/{db: {name: shop_db}}/' compose.yaml")
        .ok();
    let warning = "volume shop_db has left the backup schedule stack/shop@nas";
    manager.sh("cd /srv/shop; swarmctl stack deploy store 2>&1").prints(warning);
    manager.sh("swarmctl status || true").prints(warning);

    backup(manager, "create --stack store --target nas --schedule '@yearly'").ok();
    manager.wait_output("swarmctl status || true", "All is well");
}

/// `statuses` has a line for each backup, the newest first.
#[track_caller]
fn wait_for_backups(manager: &Host, statuses: &str) {
    wait(statuses, PATIENCE, || {
        let listed = backup(manager, "ls --format '{{.Status}}{{.Error}}'");
        if listed.stdout.trim() == statuses { Ok(()) } else { Err(listed) }
    });
}
