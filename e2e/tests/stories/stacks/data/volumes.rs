//! Named and unnamed volumes keep their data, and never get a second writer.

use e2e::{Lab, TIMEOUT};

use super::LocalProject;
use crate::services::assert_has;

#[test]
fn volumes_outlive_crashes_renames_and_the_node_that_has_them() {
    let lab = Lab::swarm_with_own_folders("stack-volumes", 1, 1);

    let cache = LocalProject::new(&lab, "cache");
    an_unnamed_volume_outlives_a_crash_and_an_update(&cache);
    an_unnamed_volume_holds_its_task_during_a_drain(&cache);
    no_client_leaves_an_unnamed_volume_and_a_rename_takes_it_along(&cache);
    cache.sh("swarmctl stack rm --volumes").ok();

    a_file_that_no_task_has_written_leaves_no_data_behind(&LocalProject::new(&lab, "site"));
    a_stack_on_one_node_waits_as_a_whole_for_its_data(&LocalProject::new(&lab, "home"));

    let shop = LocalProject::new(&lab, "shop");
    a_named_volume_outlives_the_name_of_its_service(&shop);
    a_named_volume_is_found_after_its_node_has_joined_again(&shop);
    shop.sh("swarmctl stack rm --volumes").ok();

    assert_eq!(shop.sh("swarmctl volume ls --all-nodes -q; swarmctl volume ls --stack shop -q").ok(), "");
}

/// Starts the tasks on the worker without a constraint, so that only their volumes keep them there.
fn deploy_on_worker(project: &LocalProject<'_>) -> String {
    project.sh("swarmctl node update --availability pause h1").ok();
    let said = project.deploy("");
    project.sh("swarmctl node update --availability active h1").ok();
    said
}

fn an_unnamed_volume_outlives_a_crash_and_an_update(cache: &LocalProject<'_>) {
    let restarts_at_once = "deploy: {restart_policy: {delay: 0s}, update_config: {monitor: 1s}}";
    cache.set(&[&format!("db: {{<<: *quick, volumes: [/db], environment: [V=$V], {restarts_at_once}}}")]);
    cache.sh("echo V=1 >.env").ok();
    assert_has(&deploy_on_worker(cache), &["the unnamed volume of db at /db: new"]);
    cache.exec("db", "echo row >/db/table");

    let crashing = cache.task("db");
    cache.lab.host(2).sh(&format!("swarmctl kill {}", crashing.id)).ok();
    cache.lab.host(1).wait_running_without(&crashing, "cache_db", 1);

    cache.sh("echo V=2 >.env").ok();
    cache.deploy("");
    assert_eq!(cache.exec("db", "cat /db/table"), "row");
}

fn an_unnamed_volume_holds_its_task_during_a_drain(cache: &LocalProject<'_>) {
    cache.sh("swarmctl node update --availability drain h2").ok();
    cache.lab.host(1).wait_output("swarmctl service ps --no-trunc cache_db", "which is drained");
    cache.sh("swarmctl node update --availability active h2").ok();

    assert_eq!(cache.exec("db", "cat /db/table"), "row");
}

fn no_client_leaves_an_unnamed_volume_and_a_rename_takes_it_along(cache: &LocalProject<'_>) {
    let volume = cache.sh("swarmctl volume ls --stack cache -q").ok();
    let refusal = format!("would start without the data in volume {volume} at /db");
    for command in [
        "swarmctl service update --mount-add source=other,target=/db cache_db",
        "docker service update --mount-rm /db cache_db",
        "docker service create -d --no-resolve-image --name cache_kv --label com.docker.stack.namespace=cache --mount target=/db $IMG",
    ] {
        cache.sh(command).fails(&refusal);
    }

    cache.set(&["kv: {<<: *quick, volumes: [/db]}"]);
    cache
        .sh("swarmctl stack deploy --prune")
        .fails(&format!("mount a volume with \"name: {volume}\" at /db"));
    cache.set(&["kv: {<<: *quick, volumes: ['old:/db']}", &format!("volumes: {{old: {{name: {volume}}}}}")]);
    cache.deploy("--prune");
    assert_eq!(cache.exec("kv", "cat /db/table"), "row");

    cache.set(&["kv: *quick"]);
    cache.deploy(&format!("--leave-data {volume}"));
    cache.lab.host(1).wait_output("swarmctl status || true", "a change has left its data on node h2");
    cache.sh(&format!("swarmctl volume rm --discard --node h2 {volume}")).ok();
}

fn a_file_that_no_task_has_written_leaves_no_data_behind(site: &LocalProject<'_>) {
    site.set(&["web: {<<: *quick, volumes: ['./site.conf:/site.conf']}"]);
    site.sh("echo port=80 >site.conf").ok();
    deploy_on_worker(site);

    let first = site.task("web");
    site.sh("swarmctl node update --availability drain h2").ok();
    site.lab.host(1).wait_running_without(&first, "site_web", 1);
    site.sh("swarmctl node update --availability active h2").ok();

    let plan = site.sh("swarmctl stack diff 2>&1").ok();
    assert!(!plan.contains("have stayed"), "{plan}");
    site.sh("swarmctl stack rm --volumes").ok();
}

fn a_stack_on_one_node_waits_as_a_whole_for_its_data(home: &LocalProject<'_>) {
    home.set(&[
        "hub: {<<: *quick, network_mode: host, command: [sleep, infinity]}",
        "db: {<<: *quick, volumes: ['data:/db']}",
        "volumes: {data: }",
    ]);
    deploy_on_worker(home);
    home.exec("db", "echo row >/db/table");

    home.sh("swarmctl node update --availability drain h2 2>&1").prints("all its services stay down");
    home.lab.host(1).wait_output("swarmctl status", "Activate the node on which its stack runs");

    home.sh("swarmctl node update --availability active h2; swarmctl stack rm --volumes").ok();
}

fn a_named_volume_outlives_the_name_of_its_service(shop: &LocalProject<'_>) {
    let set_service = |name: &str, volume: &str| {
        shop.set(&[
            &format!("{name}: {{<<: *quick, volumes: ['{volume}:/db']}}"),
            "volumes: {data: , other: }",
        ]);
    };
    set_service("db", "data");
    assert_has(&deploy_on_worker(shop), &["volume shop_data: new and empty"]);
    shop.exec("db", "echo row >/db/table");

    set_service("postgres", "data");
    shop.sh("swarmctl stack deploy").fails("second writer, since service shop_db still has it");
    assert_has(&shop.deploy("--prune"), &["volume shop_data: found on h2, 4 B"]);

    set_service("postgres", "other");
    shop.sh("swarmctl stack deploy").fails("would start without the data in volume shop_data at /db");
    let plan = shop.sh("swarmctl stack diff --leave-data shop_data").ok();
    assert_has(&plan, &["shop_other: new and empty", "shop_data: left behind on"]);
    set_service("postgres", "data");
}

fn a_named_volume_is_found_after_its_node_has_joined_again(shop: &LocalProject<'_>) {
    let manager = shop.lab.host(1);
    let worker = shop.lab.host(2);

    worker.sh("swarmctl swarm leave").ok();
    manager.wait_status("h2", "Down", TIMEOUT);
    manager.sh("swarmctl node rm h2").ok();
    worker.join(&manager.token("worker"), manager).ok();

    assert_eq!(shop.exec("postgres", "cat /db/table"), "row");
    shop.sh("swarmctl volume ls --all-nodes --format '{{.Name}} {{.Node}} {{.Owner}} {{.Size}} {{.Users}}'")
        .prints("shop_data h2 shop 4 B shop_postgres");
    shop.sh("swarmctl volume inspect --format '{{.Swarm.Owner}}' shop_data").prints("shop");
}

pub fn a_deploy_makes_no_second_writer_beside_a_container_and_misses_no_volume(lab: &Lab) {
    let project = LocalProject::new(lab, "writers");
    project.set(&[
        "db: {<<: *on-manager, volumes: ['data:/db', 'writers-external:/external']}",
        "volumes: {data: , writers-external: {external: true}}",
    ]);
    project.sh("swarmctl stack deploy").fails("no node has the external volume writers-external");

    project.sh("swarmctl volume create writers-external").ok();
    project.sh("swarmctl run -d --name old --network none -v writers_data:/db $IMG").ok();
    project.sh("swarmctl stack deploy").fails("since the container old runs with it on node h1");
    project.sh("swarmctl rm -f old").ok();
    project.deploy("");

    project.sh("swarmctl stack rm -v").ok();
    assert_eq!(project.sh("swarmctl volume ls -q | grep ^writers").ok(), "writers-external");
}
