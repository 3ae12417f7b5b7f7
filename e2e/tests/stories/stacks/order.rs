//! The managers enforce `depends_on`.

use e2e::{Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;

/// `db` is healthy once the story has created `/tmp/ok` in it. The others print what they find in it.
const CHAIN: &str = "
    services:
      db: {<<: *quick, healthcheck: {test: 'test -e /tmp/ok', start_period: 10m, start_interval: 500ms}}
      early: {<<: *quick, depends_on: [db]}
      migrate:
        image: $IMG
        command: [sh, -c, 'wget -qO- db >/dev/null && echo migrated']
        depends_on: {db: {condition: service_healthy}}
      web:
        <<: *quick
        environment: [N=1]
        depends_on: {migrate: {condition: service_completed_successfully}}";

/// Waits until `db` has started, checks that only `early` follows it, and makes it healthy.
fn release_the_database(project: &Project<'_>) {
    let (h1, name) = (project.lab.host(1), project.name);
    h1.wait_running(&format!("{name}_early"), 1);
    wait("the tasks to say what they wait for", TIMEOUT, || {
        let listed = project.sh(&format!("swarmctl stack ps --no-trunc {name}")).ok();
        let waiting = listed.matches(&format!("for {name}_db to be healthy")).count();
        if waiting == 2 { Ok(()) } else { Err(listed) }
    });
    h1.sh(&format!("swarmctl task exec {name}_db.1 touch /tmp/ok")).ok();
}

pub fn services_start_in_order_and_a_migration_runs_once_for_each_revision(lab: &Lab) {
    let project = Project::new(lab, "ordered", CHAIN);
    let said = project.deploy("--detach");
    assert_has(&said, &["migrate: becomes a job that runs once for each revision"]);

    release_the_database(&project);

    project.deploy("");
    project.wait_lines("migrate", &["migrated"]);
    project.edit("compose.yaml", "N=1", "N=2");
    project.deploy("");
    let updated = project.task("web").id;

    project.edit("compose.yaml", "N=2", "N=3");
    project.edit("compose.yaml", "echo migrated", "false");
    project.sh("swarmctl stack deploy").fails("not updated: ordered_web");
    project.sh("swarmctl stack rollback ordered").ok();
    assert_eq!(project.task("web").id, updated);
    project.wait_lines("migrate", &["migrated", "migrated"]);
    project.remove();
}

#[test]
fn a_deploy_finishes_without_its_client_and_its_leader() {
    let lab = Lab::swarm("deploy without the leader", 3, 0);
    let project = Project::new(&lab, "orphan", CHAIN);
    lab.host(1).sh("swarmctl node update --availability drain h1").ok();
    let interrupted =
        "swarmctl stack deploy >said & until grep -q orphan_web: said; do sleep 0.1; done; kill -KILL $!";
    project.sh(interrupted).ok();
    lab.host(1).wait_running("orphan_early", 1);

    lab.host(1).kill();

    let h2 = lab.host(2);
    wait("a new leader to reach the task", TIMEOUT, || {
        let touched = h2.sh("swarmctl task exec orphan_db.1 touch /tmp/ok");
        if touched.succeeded() { Ok(()) } else { Err(touched) }
    });
    wait("the deploy to end", TIMEOUT, || {
        let history = h2.sh("swarmctl stack history orphan");
        if history.stdout.contains("Deployed") { Ok(()) } else { Err(history) }
    });
    h2.wait_running("orphan_web", 1);
    lab.host(1).start();
    project.wait_lines("migrate", &["migrated"]);
}
