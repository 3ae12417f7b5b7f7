//! Removals, rollbacks and restores that meet data which has moved.

use e2e::Lab;

use super::LocalProject;
use crate::services::assert_has;

#[test]
fn a_removal_deletes_only_the_volumes_that_the_project_has() {
    let lab = Lab::swarm_with_own_folders("stack-removal", 1, 0);
    let shop = LocalProject::new(&lab, "shop");
    shop.set(&["db: {<<: *quick, volumes: ['a:/a', 'b:/b', 'c:/c']}", "volumes: {a: , b: , c: }"]);
    shop.deploy("");
    shop.set(&[
        "db: {<<: *quick, volumes: ['a:/a', 'c:/c']}",
        "volumes: {a: {external: true, name: shop_a}, c: }",
    ]);
    shop.deploy("");

    assert_has(&shop.sh("swarmctl stack rm -v 2>&1").ok(), &["deleted volume shop_c", "volume shop_b stays"]);
    assert_eq!(shop.sh("swarmctl volume ls -q").ok(), "shop_a\nshop_b");

    shop.sh("swarmctl stack rm -v shop").ok();
    assert_eq!(shop.sh("swarmctl volume ls -q").ok(), "shop_a");
}

#[test]
fn no_rollback_starts_on_a_folder_that_was_renamed() {
    let lab = Lab::swarm_with_own_folders("stack-renames", 1, 0);
    let shop = LocalProject::new(&lab, "shop");
    let deploy_with = |folder: &str, flags: &str| {
        shop.set(&[
            &format!("app: {{<<: *quick, volumes: ['./{folder}:/data']}}"),
            "tool: {<<: *quick, profiles: [tools]}",
        ]);
        shop.deploy(flags)
    };

    deploy_with("first", "");
    deploy_with("second", "");
    shop.exec("app", "echo row >/data/rows");
    shop.sh("swarmctl stack rollback").fails("would no longer see what they have written to rows");

    shop.sh("swarmctl stack rm; sed -i s/second/third/ compose.yaml").ok();
    for flags in ["", "--in-place"] {
        shop.sh(&format!("swarmctl stack deploy {flags}"))
            .fails("would no longer see what they have written to rows");
    }

    shop.sh("swarmctl volume release $(swarmctl volume ls -q | grep second)").ok();
    assert_has(&deploy_with("old", "--in-place"), &["path /srv/shop/old: new and empty"]);
    shop.exec("app", "echo row >/data/rows");
    shop.sh("mv old new").ok();
    assert_has(&deploy_with("new", ""), &["path /srv/shop/new: found on h1, 4 B"]);
    shop.sh("swarmctl stack rollback").fails("mounts /srv/shop/old, which is no longer on node h1");

    shop.sh("echo 1 >a.conf").ok();
    shop.set(&["app: {<<: *quick, volumes: ['./a.conf:/conf:ro']}"]);
    shop.deploy("--leave-data /srv/shop/new");
    shop.sh("mv a.conf b.conf; sed -i s/a.conf/b.conf/ compose.yaml").ok();
    shop.deploy("");
    shop.sh("swarmctl service rollback shop_app").fails("/srv/shop/a.conf");
    shop.sh("test ! -e a.conf").ok();
}

#[test]
fn single_files_keep_their_data_without_their_stack() {
    let lab = Lab::swarm_with_own_folders("stack-single-files", 1, 0);
    let shop = LocalProject::new(&lab, "shop");
    shop.set(&["app: {<<: *quick, volumes: ['./state:/state', './app.db:/app.db']}"]);
    shop.sh("echo 0 >state; touch app.db").ok();
    shop.deploy("");
    shop.exec("app", "echo 1 >/state; echo 2 >/app.db");

    shop.sh("swarmctl stack rm; rm state app.db").ok();
    shop.deploy("");
    assert_eq!(shop.exec("app", "cat /state /app.db"), "1\n2");

    let refusal = "would no longer see what they have written to state";
    shop.set(&["app: {<<: *quick, volumes: ['./state:/state'], deploy: {placement: {constraints: [node.role==worker]}}}"]);
    shop.sh("echo 0 >state; swarmctl stack deploy").fails(refusal);
    shop.sh("swarmctl stack rm; swarmctl stack deploy --in-place").fails(refusal);
}

#[test]
fn a_restored_swarm_learns_of_the_data_that_came_after_its_snapshot() {
    let lab = Lab::swarm_with_own_folders("stack-restore", 1, 1);
    let manager = lab.host(1);
    let shop = LocalProject::new(&lab, "shop");
    let db = "db: {<<: *quick, volumes: [/db]}";
    let queue = "queue: {<<: *quick, volumes: [/queue], deploy: {replicas: 0}}";
    shop.set(&[queue]);
    shop.deploy("");
    shop.sh("swarmctl service create -d --name plain --replicas 0 --mount 'src=plain-{{.Task.Slot}},dst=/data' $IMG").ok();
    shop.sh("swarmctl swarm snapshot save --no-encryption /srv/snapshot").ok();
    shop.sh("swarmctl service update --replicas 1 --constraint-add node.role==worker plain").ok();
    shop.sh("swarmctl task exec plain -- touch /data/file").ok();
    shop.set(&[queue, db]);
    shop.deploy("");
    shop.sh("swarmctl service update --replicas 1 --constraint-add node.role==worker shop_queue").ok();
    shop.exec("queue", "echo job >/queue/jobs");
    shop.exec("db", "echo row >/db/table");
    let home = shop.task("db").node;

    shop.sh("swarmctl swarm leave --force").ok();
    shop.sh(&format!("swarmctl swarm snapshot restore --advertise-addr {} /srv/snapshot", manager.addr()))
        .ok();
    shop.sh("swarmctl service scale shop_queue=1 plain=1").ok();
    shop.sh("swarmctl task exec plain -- ls /data").prints("file");
    assert_eq!(shop.exec("queue", "cat /queue/jobs"), "job");

    assert_has(&shop.deploy(""), &[&format!("(unnamed, at /db): found on {home}, 4 B")]);
    shop.set(&[queue, db, "backup: {<<: *quick, volumes_from: ['db:ro']}"]);
    shop.deploy("");
    assert_eq!(shop.exec("backup", "cat /db/table"), "row");
}

#[test]
fn only_a_copy_with_written_files_keeps_its_folder_from_being_used_in_place() {
    let lab = Lab::swarm_with_own_folders("stack-covered", 1, 0);
    let shop = LocalProject::new(&lab, "shop");
    shop.set(&[
        "app: {<<: *quick, volumes: ['./conf:/conf']}",
        "tool: {<<: *quick, profiles: [tools], volumes: ['./out:/out']}",
    ]);
    shop.sh("mkdir conf; echo 1 >conf/app").ok();
    shop.deploy("");
    shop.sh("swarmctl stack run tool sh -c 'echo dump >/out/dump'").ok();

    // A new folder is not the successor of one that an inactive service mounts.
    shop.sh("swarmctl stack rm; mv conf etc; sed -i s,./conf:,./etc:, compose.yaml").ok();
    shop.deploy("");

    shop.deploy("--in-place");
    shop.sh("swarmctl stack run tool true").fails("would no longer see the data of ./out");

    shop.sh("copy=$(swarmctl volume ls --stack shop -q | grep shop_out)
         cp -a $(swarmctl volume inspect --all-nodes --format {{.Mountpoint}} $copy) out
         swarmctl volume release $copy")
        .ok();
    assert_eq!(shop.sh("swarmctl stack run tool cat /out/dump").ok(), "dump");
}
