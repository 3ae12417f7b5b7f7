//! The commands for the second day of a stack, typed in the project's folder. `one_offs` covers `stack run`.

use e2e::Lab;

use super::Project;
use crate::services::assert_has;

/// `db` needs longer to start than its check allows.
const SHOP: &str = "
    services:
      db:
        <<: *quick
        command: [sh, -c, 'sleep 2; touch /tmp/up; exec serve']
        healthcheck: {test: 'test -e /tmp/up', interval: 1s, retries: 1}
      app: {<<: *quick, depends_on: {db: {condition: service_healthy}}}
      agent:
        <<: *quick
        deploy: {mode: global, placement: {constraints: [node.hostname==h2]}, update_config: {monitor: 1s}}";

pub fn a_project_is_operated_from_its_folder(lab: &Lab) {
    let project = Project::new(lab, "shop", SHOP);

    project.sh("swarmctl stack up app").fails("app is a service of project shop");
    project.deploy("");
    assert_eq!(lab.host(1).tasks("shop_db").len(), 1, "the slow starter was not replaced");

    services_stop_start_and_restart(&project);

    project.sh("swarmctl run --rm --network shop_default $IMG wget -qO- app").prints("hostname=");
    project.sh("swarmctl stack history && swarmctl stack logs db && swarmctl stack rollback 1").ok();
    project.sh("cd /; swarmctl stack ps").fails("name a stack, or run this in the folder of its project");

    project.sh("swarmctl stack rm").ok();
    assert_eq!(project.sh("swarmctl service ls -q --filter name=shop_").ok(), "");
}

fn services_stop_start_and_restart(project: &Project<'_>) {
    let replicas = || project.sh("swarmctl stack services --format {{.Replicas}} | xargs").ok();

    project.sh("swarmctl stack stop").prints("shop_agent: stopped");
    assert_eq!(replicas(), "0/0 0/0 0/0");
    project.sh("swarmctl stack services").prints("0/0 (stopped)");

    project.sh("cd /; swarmctl stack start shop app").ok();
    assert_eq!(replicas(), "0/0 1/1 1/1");

    let db = project.task("db").id;
    assert_has(&project.deploy(""), &["shop_agent: it is stopped"]);
    assert_eq!(replicas(), "1/1 1/1 1/1");

    let app = project.task("app").id;
    project.sh("swarmctl stack restart app").prints("shop_app: restarted");
    assert_ne!(project.task("app").id, app);
    assert_eq!(project.task("db").id, db);
}

#[test]
fn at_most_one_task_runs_while_its_node_is_cut_off() {
    let lab = Lab::swarm("at most one", 1, 1);
    let manager = lab.host(1);
    let project = Project::new(
        &lab,
        "shop",
        "
        services:
          db: {<<: *quick, deploy: {labels: {swarmd.at-most-one: 'true'}, restart_policy: {delay: 0s}}}",
    );
    manager.sh("swarmctl node update --availability pause h1").ok();
    project.deploy("--detach");
    manager.wait_running("shop_db", 1);
    manager.sh("swarmctl node update --availability active h1").ok();

    // The flag means the same as the label.
    manager.sh("swarmctl service create --detach --at-most-one --replicas 0 --name plain $IMG").ok();
    manager.sh("swarmctl service update --update-order start-first plain").fails("--at-most-one");

    lab.host(2).disconnect();
    manager.wait_output("swarmctl service ps --no-trunc shop_db", "swarmctl node rm h2");

    lab.host(2).reconnect();
    assert_eq!(manager.wait_running("shop_db", 1)[0].node, "h1");
    assert_eq!(lab.host(2).sh("swarmctl ps -q").ok(), "");
}
