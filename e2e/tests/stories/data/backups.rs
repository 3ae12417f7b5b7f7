//! Volumes go to S3, SFTP or a folder with the real restic, and come back.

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
fn backups_that_leave_the_bucket_are_lost_until_the_target_is_reset() {
    let lab = Lab::swarm_with_own_folders("backup-lost", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    let bucket = lab.folder().join("s3/backups").display().to_string();
    let statuses = || backup(manager, "ls --format '{{.Status}}'").ok();
    let status = || manager.sh("swarmctl status 2>&1 || true");

    s3.add_target(manager, "offsite");
    deploy_shop(manager);
    in_db(manager, "echo one >/data/row");
    backup(manager, "create --stack shop").ok();

    manager.sh(&format!("rm -r {bucket}/*/volumes/shop_db")).ok();
    backup(manager, "create --stack shop").prints("the storage has lost 1 of the earlier backups");
    assert_eq!(statuses(), "complete\nlost");
    status().prints("its repository is gone from the storage");

    manager.sh(&format!("rm -r {bucket}/swarmd-*")).ok();
    backup(manager, "restore --stack shop --force").fails("has lost shop_db");
    backup(manager, "create --stack shop")
        .fails("start afresh with \"swarmctl backup target reset offsite\"");
    backup(manager, "target update offsite").fails("was emptied");
    backup(manager, "target reset offsite").fails("use --force");
    backup(manager, "target reset --force offsite").prints("given up: 2");
    backup(manager, "create --stack shop").ok();
    assert_eq!(statuses(), "complete\nfailed");
    manager.wait_output("swarmctl status || true", "All is well");

    in_db(manager, "rm /data/row");
    backup(manager, "create --stack shop").prints("Warning: shop_db is empty in its newest backup");
    status().prints("swarmctl backup restore --volume shop_db");

    for line in ["a backup is lost", "a lost backup is forgotten"] {
        assert!(manager.read_log().contains(line), "{line}");
    }
}

#[test]
fn backups_that_have_lost_one_volume_restore_none_of_the_stack() {
    let lab = Lab::swarm_with_own_folders("backup-half", 1, 0);
    let manager = lab.host(1);
    let store = lab.folder().join("nas").display().to_string();
    let second =
        "  cache: {image: $IMG, network_mode: none, volumes: ['cache:/data']}\nvolumes: {db: , cache: }";
    let project = quoted(&PROJECT.replace("volumes: {db: }", second));

    manager.sh(&format!("mkdir -p {store} /srv/shop; printf %s {project} >/srv/shop/compose.yaml")).ok();
    manager.sh("cd /srv/shop; swarmctl stack deploy").ok();
    backup(manager, &format!("target add nas {store}")).ok();
    backup(manager, "create --stack shop").ok();
    in_db(manager, "echo new >/data/row");

    manager.sh(&format!("rm -r {store}/*/volumes/shop_cache")).ok();
    backup(manager, "restore --stack shop --force").fails("so nothing was restored");
    assert_eq!(in_db(manager, "cat /data/row"), "new");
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

#[test]
fn backups_in_a_folder_survive_damage_kills_and_a_dead_node() {
    let lab = Lab::with_own_folders("backup-folder", 2);
    let manager = lab.host(1);
    let worker = lab.host(2);
    let disk = DataDisk::attach(worker);
    // A host with its own folders does not see the machine's later mounts.
    worker
        .sh(&format!("mount -o loop {}/disk.img {}", worker.folder().display(), worker.data_root().display()))
        .ok();
    manager.launch_with_failpoint("backup: uploaded");
    worker.launch();
    lab.form(1, "");

    let store = lab.folder().join("store").display().to_string();
    backup(manager, "target add nas /srv").fails("node h2: the folder lacks");
    manager.sh(&format!("mkdir {store}; swarmctl node update --availability pause h1")).ok();
    let key = backup(manager, &format!("target add nas {store}")).ok();
    deploy_shop(manager);
    manager.sh("swarmctl node update --availability active h1").ok();
    in_db(manager, "echo one >/data/row; head -c 3000000 /dev/urandom >/data/large");

    backup(manager, "create --stack shop --detach").ok();
    manager.wait_exit();
    manager.start();
    wait_for_backups(manager, "complete");

    an_unmounted_folder_gets_nothing(manager, &store);
    a_restore_changes_nothing_until_it_is_whole(manager, worker, &disk, &store);

    worker.power_off();
    manager.wait_status("h2", "Down", TIMEOUT);
    worker.power_on();
    backup(manager, "restore --stack shop --force").fails("choose another one with --node");
    backup(manager, "restore --stack shop --force --node h1").prints("until you remove it");
    assert_eq!(in_db(manager, "cat /data/row"), "one");

    // The snapshot of the attempt that the leader did not survive goes too.
    backup(manager, "rm $(swarmctl backup ls --quiet)").ok();
    with_restic_alone(manager, &store, key.trim(), "echo left: $(ls $RESTIC_REPOSITORY/snapshots | wc -l)")
        .prints("left: 0");
}

/// `statuses` has a line for each backup, the newest first.
#[track_caller]
fn wait_for_backups(manager: &Host, statuses: &str) {
    wait(statuses, PATIENCE, || {
        let listed = backup(manager, "ls --format '{{.Status}}{{.Error}}'");
        if listed.stdout.trim() == statuses { Ok(()) } else { Err(listed) }
    });
}

fn an_unmounted_folder_gets_nothing(manager: &Host, store: &str) {
    manager.sh(&format!("mv {store} {store}.away; mkdir {store}")).ok();
    backup(manager, "create --stack shop").fails("mount the same storage");
    manager.wait_output("swarmctl status --format json || true", "backup_failed");
    manager.wait_output("swarmctl status --format json || true", "backup_storage_lost");
    backup(manager, "ls --format '{{.Status}}'").prints("failed\nlost");

    manager.sh(&format!("rmdir {store}; mv {store}.away {store}")).ok();
    backup(manager, "target check nas").prints("have lost nothing: 1");
}

fn a_restore_changes_nothing_until_it_is_whole(
    manager: &Host,
    worker: &Host,
    disk: &DataDisk<'_>,
    store: &str,
) {
    in_db(manager, "echo two >/data/row");
    let task = manager.wait_running("shop_db", 1).remove(0);
    let pack = manager.sh(&format!("ls -S {store}/*/volumes/shop_db/data/*/* | sed -n 1p")).ok();

    manager.wait_output("swarmctl volume copy ls --quiet | wc -l", "0");
    let filling = disk.fill(1 << 20);
    backup(manager, "restore --stack shop --force").fails("not enough space");
    drop(filling);

    manager.sh(&format!("cp {pack} /srv/pack; echo damage | dd of={pack} bs=1 seek=1000 conv=notrunc")).ok();
    backup(manager, "restore --stack shop --force").fails("the repository is damaged");
    backup(manager, "restore --stack shop --force").fails("is lost");

    // A pipe in place of the file keeps restic waiting until its daemon is killed.
    manager.sh(&format!("rm {pack}; mkfifo {pack}")).ok();
    let operation = backup(manager, "restore --force --detach $(swarmctl backup ls --quiet | tail -1)").ok();
    let restics = || find_processes("restic", store).len();
    wait("restic", TIMEOUT, || (restics() > 0).then_some(()).ok_or("none runs"));
    assert_eq!(manager.wait_running("shop_db", 1)[0].id, task.id);
    assert_eq!(in_db(manager, "cat /data/row"), "two");

    worker.kill();
    wait("the end of restic", TIMEOUT, || (restics() == 0).then_some(()).ok_or("it runs"));
    manager.sh(&format!("mv /srv/pack {pack}")).ok();
    worker.start();
    manager.sh_within(PATIENCE, &format!("swarmctl volume operation watch {operation}")).ok();
    assert_eq!(in_db(manager, "cat /data/row; echo three >/data/row"), "one");
}

#[test]
fn backups_over_sftp_follow_a_schedule_and_reach_another_swarm() {
    let lab = Lab::with_own_folders("backup-sftp", 3);
    let [first, second, server] = [1, 2, 3].map(|number| lab.host(number));
    let _sshd = server.serve_ssh();
    let id = lab.folder().join("id").display().to_string();
    for manager in [first, second] {
        manager.start();
        manager.init("");
        manager.sh(&format!("sed 's/$/\\r/' {id} | swarmctl secret create ssh-key -")).ok();
    }

    let add = format!("target add nas sftp:root@{}:/srv/backups --secret ssh-key", server.addr());
    backup(first, &format!("{add} --host-key \"$(cat {id}.pub)\"")).fails("not the expected one");
    let key = backup(first, &add).ok();
    deploy_shop(first);
    in_db(first, "echo one >/data/row");

    // The second schedule keeps the retention, but its time is months away.
    backup(first, "create --stack shop --schedule '* * * * * *' --keep last=1").ok();
    wait("a second backup", PATIENCE, || {
        let listed = backup(first, "ls --quiet").ok();
        if listed.lines().count() > 1 { Ok(()) } else { Err(listed) }
    });
    backup(first, "create --stack shop --schedule \"0 0 1 $(date -d '6 months' +%-m) *\" --keep last=1").ok();
    wait_for_backups(first, "complete");
    assert_eq!(server.sh("ls /srv/backups/*/volumes/shop_db/snapshots | wc -l").ok(), "1");

    first.sh("swarmctl volume copy ls").prints("shadow");
    backup(first, "schedule rm stack/shop@nas").ok();
    first.wait_output("swarmctl volume copy ls --quiet | wc -l", "0");

    second.sh(&format!("echo {key} >/srv/key; echo SWMBAK-1-{} >/srv/wrong", "0".repeat(64))).ok();
    backup(second, &format!("{add} --key-file /srv/wrong")).fails("check the URL and the recovery key");
    backup(second, &format!("{add} --key-file /srv/key")).ok();
    backup(second, "rm $(swarmctl backup ls --quiet)").fails("another swarm may rely on it");
    backup(second, "target update nas --read-only").ok();
    backup(second, "rm $(swarmctl backup ls --quiet)").fails("read-only");
    backup(second, "restore --volume shop_db --into yesterday").ok();
    second.sh(&format!("cat {}/volumes/yesterday/_data/row", second.data_root().display())).prints("one");

    backup(second, "restore --stack shop").ok();
    deploy_shop(second);
    assert_eq!(in_db(second, "cat /data/row"), "one");
}
