//! Backups on real hosts, through one fault after another.

use super::*;

#[test]
#[ignore = "see make robustness"]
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
