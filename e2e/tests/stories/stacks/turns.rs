//! A deploy is checked, waits for its turn, and has a time limit.

use std::thread;

use e2e::{Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;

/// The migration of version 1 ends at once. The others end when the story creates `/tmp/done` in them.
const MIGRATED: &str = "
    services:
      migrate:
        image: $IMG
        stop_grace_period: 0s
        command: [sh, -c, 'echo begin $V; until [ $V = 1 -o -e /tmp/done ]; do sleep 0.1; done; echo end $V']
      web:
        <<: *quick
        image: ${WEB:-$IMG}
        environment: [V=$V]
        depends_on: {migrate: {condition: service_completed_successfully}}";

fn at_version_1<'a>(lab: &'a Lab, name: &'a str) -> Project<'a> {
    let project = Project::new(lab, name, MIGRATED);
    project.sh("V=1 swarmctl stack deploy").ok();
    project
}

fn version(project: &Project<'_>) -> String {
    project.exec("web", "tr '\\0' '\\n' </proc/1/environ | grep ^V=").ok()
}

fn wait_text(project: &Project<'_>, file: &str, text: &str) {
    wait(&format!("{text:?} in {file}"), TIMEOUT, || {
        let read = project.sh(&format!("cat {file}"));
        if read.stdout.contains(text) { Ok(()) } else { Err(read) }
    });
}

fn end_migration(project: &Project<'_>) {
    project.lab.host(1).wait_running(&format!("{}_migrate", project.name), 1);
    // The task may end before the shell in it does.
    project.exec("migrate", "touch /tmp/done");
}

pub fn deploys_wait_for_a_migration_and_the_newest_wins(lab: &Lab) {
    let project = at_version_1(lab, "queued");
    project.sh("V=2 swarmctl stack deploy --detach").ok();
    project.wait_lines("migrate", &["begin 1", "begin 2", "end 1"]);
    project
        .sh("swarmctl stack rollback")
        .fails("the migration queued_migrate of stack queued is still running");

    thread::scope(|scope| {
        let third = scope.spawn(|| project.sh("V=3 swarmctl stack deploy >third 2>&1"));
        wait_text(&project, "third", "the deploy of revision 2, which runs the migration queued_migrate");
        let fourth = scope.spawn(|| project.sh("V=4 swarmctl stack deploy"));
        assert_eq!(third.join().unwrap().code, 1);
        wait_text(&project, "third", "has taken the place of this deploy");

        end_migration(&project);
        project.wait_lines("migrate", &["begin 1", "begin 2", "begin 4", "end 1", "end 2"]);
        end_migration(&project);
        fourth.join().unwrap().ok();
    });

    assert_eq!(version(&project), "V=4");
    assert_eq!(project.history(), ["1 Deployed deploy", "2 Deployed deploy", "3 Deployed deploy"]);
    project.remove();
}

pub fn a_migration_that_hangs_ends_by_a_time_limit_or_by_force(lab: &Lab) {
    let project = at_version_1(lab, "hanging");
    project.sh("V=2 swarmctl stack deploy --timeout soon").fails("--timeout");

    let failed = project.sh("V=2 swarmctl stack deploy --atomic --timeout 3s");
    assert_has(&failed.stderr, &["time limit of 3s", "was taken back"]);
    assert_eq!(version(&project), "V=1");

    project.sh("V=3 swarmctl stack deploy --detach").ok();
    lab.host(1).wait_running("hanging_migrate", 1);
    project.sh("V=3 swarmctl stack deploy --detach 2>&1").prints("is already being deployed");
    project.sh("V=3 swarmctl stack deploy --timeout 1s").fails("nothing was deployed: waited 1s");
    project.sh("V=3 swarmctl stack deploy --detach --force").ok();
    project.wait_lines("migrate", &["begin 1", "begin 2", "begin 3", "begin 3", "end 1"]);

    project.sh("swarmctl stack rollback --force").ok();
    let status = project.sh("swarmctl status").stdout;
    assert!(!status.contains("hanging"), "{status}");

    thread::scope(|scope| {
        let deploy = scope.spawn(|| project.sh("V=4 swarmctl stack deploy"));
        lab.host(1).wait_running("hanging_migrate", 1);
        project
            .sh("swarmctl stack rm 2>&1")
            .prints("the migration hanging_migrate is stopped before its end");
        deploy.join().unwrap().fails("somebody has removed stack hanging");
    });
}

pub fn a_deploy_that_cannot_work_changes_nothing(lab: &Lab) {
    let project = at_version_1(lab, "checked");
    let tasks = project.task_ids();

    for command in ["diff", "deploy --atomic"] {
        let typo = project.sh(&format!("V=2 WEB=${{IMG%:*}}:typo swarmctl stack {command}"));
        assert_eq!(typo.code, 1, "{typo}");
        assert_has(&typo.stderr, &["service checked_web cannot start", ":typo"]);
    }
    project.edit(
        "compose.yaml",
        "[V=$V]",
        "[V=$V]\n    deploy: {placement: {constraints: [node.hostname==h9]}}",
    );
    project.sh("V=2 swarmctl stack deploy").fails("service checked_web cannot start");

    assert_eq!((project.task_ids(), project.history().len()), (tasks, 1));
    project.remove();
}
