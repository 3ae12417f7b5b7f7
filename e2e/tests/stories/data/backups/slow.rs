//! Backups that get lost, and backups over SFTP.

use super::*;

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
