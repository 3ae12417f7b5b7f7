//! Services run on their backup in a sandbox, which touches nothing else and always goes away.

mod robustness;

use std::time::Duration;

use e2e::s3::S3;
use e2e::{Host, Lab, Output, quoted};

const PATIENCE: Duration = Duration::from_secs(240);

/// Like a database image, `db` initialises an empty volume. It is healthy only if it reaches `cache`, and a file
/// in its data can make it hang or crash.
const PROJECT: &str = "x-base: &base
  image: $IMG
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}}
services:
  cache: *base
  db:
    <<: *base
    depends_on: [cache]
    secrets: [password]
    ports: ['8080:80']
    volumes: ['db:/data']
    entrypoint: [sh, -c]
    command: ['cat /data/crash && exit 3; echo start >>/data/starts; ls /data/hang || touch /up; sleep 1000']
    healthcheck:
      test: ping -c1 cache && grep first /run/secrets/password && test -e /up
      interval: 1s
      start_interval: 200ms
      retries: 1000
secrets: {password: {file: password}}
volumes: {db: }
";

fn backup(host: &Host, arguments: &str) -> Output {
    host.sh_within(PATIENCE, &format!("swarmctl backup {arguments}"))
}

fn in_db(manager: &Host, script: &str) -> String {
    let task = manager.wait_running("shop_db", 1).remove(0);
    manager.sh(&format!("swarmctl task exec {} sh -ec {}", task.id, quoted(script))).ok()
}

fn deploy_shop(manager: &Host, s3: &S3) {
    s3.add_target(manager, "offsite");
    let files = format!(
        "mkdir /srv/shop; cd /srv/shop; echo first >password; printf %s {} >compose.yaml",
        quoted(PROJECT)
    );
    manager.sh_within(PATIENCE, &format!("{files}; swarmctl stack deploy")).ok();
}

fn wait_until_swept(manager: &Host) {
    let lists = "swarmctl service ls; swarmctl network ls; swarmctl volume ls; swarmctl volume copy ls";
    let files =
        format!("find {}/volumes -maxdepth 3 -name 'verify*' -printf %f", manager.data_root().display());
    manager.wait_output(&format!("({lists}; {files}) >left; grep verify left || echo swept"), "swept");
}

#[test]
fn a_good_backup_passes_with_the_services_of_its_time_and_an_empty_one_fails() {
    let lab = Lab::swarm_with_own_folders("sandbox", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    deploy_shop(manager, &s3);
    backup(manager, "verify").fails("no complete backup");
    backup(manager, "create --stack shop").ok();
    let good = backup(manager, "ls -q").ok();

    in_db(manager, "rm /data/starts");
    backup(manager, "create --stack shop").ok();
    backup(manager, "verify --stack shop")
        .fails("shop_db is empty in the backup, and its service has initialised");
    backup(manager, "ls").prints("failed");
    manager.wait_output("swarmctl status", "verification failed");

    manager.sh(&format!("swarmctl backup target key offsite >key; printf '{}' >keys", S3::CREDENTIALS)).ok();
    backup(manager, &format!("recover --dry-run --key-file key --credentials-file keys {} 2>&1", s3.url()))
        .prints("has failed its verification");

    // Neither the new check nor the new password would do for the old backup.
    let update = "cd /srv/shop; echo second >password; sed -i 's|grep first|ls /data/new|' compose.yaml";
    in_db(manager, "touch /data/new");
    manager.sh_within(PATIENCE, &format!("{update}; swarmctl stack deploy")).ok();

    backup(manager, &format!("verify {good}")).prints("has passed: service shop_db is healthy");
    // An older backup says nothing about the newer one.
    manager.sh("swarmctl status || true").prints("verification failed");
    assert_eq!(in_db(manager, "cat /data/starts"), "start");
    wait_until_swept(manager);
}

#[test]
fn a_clone_reads_the_files_of_a_host_folder_but_reaches_no_program_through_it() {
    let lab = Lab::swarm_with_own_folders("sandbox-pipes", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    s3.add_target(manager, "offsite");

    let script = "mkdir /srv/db; echo port >/srv/db/settings; mkfifo /srv/db/pipe
        swarmctl service create -d --name app --stop-signal KILL --mount src=notes,dst=/data \
            --mount type=bind,src=/srv/db,dst=/db,ro --health-cmd 'test -e /data/up' \
            --health-interval 1s --health-retries 1000 --entrypoint sh $IMG -c 'echo >/data/file; sleep 1000'";
    manager.sh(script).ok();
    let find = "swarmctl ps -q --filter name=app";
    let original = manager.sh_within(PATIENCE, &format!("until {find} | grep .; do sleep 0.2; done")).ok();
    manager.sh(&format!("swarmctl exec {original} touch /data/up")).ok();
    manager.wait_running("app", 1);
    manager.sh(&format!("swarmctl exec {original} rm /data/up")).ok();
    backup(manager, "create --service app").ok();

    let operation = backup(manager, "verify --detach").ok();
    let find = "swarmctl ps -q --filter name=verify-app";
    let clone = manager.sh_within(PATIENCE, &format!("until {find} | grep .; do sleep 0.2; done")).ok();
    manager.sh(&format!("swarmctl exec {clone} cat /db/settings")).prints("port");

    // The first line that arrives is the original's, although the clone has written before it.
    let write = |container, line| format!("swarmctl exec {container} sh -c 'echo {line} 1<>/db/pipe'");
    let script = format!(
        "exec 3<>/srv/db/pipe; {}; {}; head -n1 <&3",
        write(&clone, "clone"),
        write(&original, "original")
    );
    assert_eq!(manager.sh(&script).ok(), "original");

    manager.sh(&format!("swarmctl volume operation cancel {operation}")).ok();
    wait_until_swept(manager);
}

#[test]
#[ignore = "CI verifies only on request: see make durability"]
fn a_schedule_verifies_its_backups() {
    let lab = Lab::swarm_with_own_folders("sandbox-schedule", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    deploy_shop(manager, &s3);

    backup(manager, "create --stack shop --schedule '*/20 * * * * *' --verify '*/5 * * * * *'").ok();
    manager.sh_within(PATIENCE, "until swarmctl backup ls | grep passed; do sleep 0.5; done").ok();

    backup(manager, "schedule rm stack/shop@offsite").ok();
    wait_until_swept(manager);
}
