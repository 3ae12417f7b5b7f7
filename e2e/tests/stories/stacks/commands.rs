//! The commands for the second day of a stack, typed in the project's folder.

use std::time::Duration;

use e2e::{Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;

/// `db` needs longer to start than its check allows, and admits only `app`.
const SHOP: &str = "
    services:
      db:
        <<: *quick
        command: [sh, -c, 'sleep 2; touch /tmp/up; exec serve']
        healthcheck: {test: 'test -e /tmp/up', interval: 200ms, retries: 1}
        deploy: {labels: {swarmd.allow-from: 'app:80'}}
      app:
        <<: *quick
        environment: [COLOR=red]
        volumes: ['files:/files']
        secrets: [key]
        ports: ['8131:80']
        depends_on: {db: {condition: service_healthy}}
        deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}
      agent: {<<: *quick, deploy: {mode: global, update_config: {monitor: 1s}}}
      tool:
        <<: *quick
        profiles: [tools]
        volumes: ['files:/files', 'cache:/cache', './scripts:/scripts:ro']
        networks: [default, tools]
        secrets: [license]
        depends_on: [db]
      probe: {<<: *quick, profiles: [probes], volumes: ['/etc:/host:ro']}
      report: {<<: *quick, profiles: [tools], depends_on: [tool]}
    volumes: {files: , cache: }
    networks: {tools: }
    secrets: {key: {file: key}, license: {file: key}}";

#[test]
fn a_project_is_operated_from_its_folder() {
    let lab = Lab::swarm("stack commands", 1, 1);
    let project = Project::new(&lab, "shop", SHOP);
    project.write("key", "sesame");

    project.sh("swarmctl stack up app").fails("app is a service of project shop");
    project.deploy("");
    assert_eq!(lab.host(1).tasks("shop_db").len(), 1, "the slow starter was not replaced");
    project.sh("swarmctl stack exec app sh -c 'echo kept >/files/note'").ok();

    a_one_off_task_has_the_settings_of_its_service(&project);
    a_one_off_task_has_the_streams_and_the_exit_code(&project);
    a_service_runs_although_its_profile_is_off(&project);
    a_token_runs_a_one_off_task(&project);
    assert_eq!(project.deploy("--prune"), "stack shop is up to date", "the project still has the tool");
    services_stop_start_and_restart(&project);
    a_one_off_task_ends_with_its_client(&project);

    project.sh("swarmctl run --rm --network shop_default $IMG wget -qO- app").prints("hostname=");
    project.sh("swarmctl stack history && swarmctl stack logs db && swarmctl stack rollback 1").ok();
    project.sh("cd /; swarmctl stack ps").fails("name a stack, or run this in the folder of its project");
    project.sh("swarmctl stack run app sh -c 'timeout 10 wget -qO- db; exit $?'").prints("hostname=");
    project.sh("swarmctl stack rm").ok();
    assert_eq!(project.sh("swarmctl service ls -q").ok(), "");
}

fn a_one_off_task_has_the_settings_of_its_service(project: &Project<'_>) {
    let script = "cat /files/note /run/secrets/key; echo \" $COLOR $SIZE\"";
    let said = project.sh(&format!("swarmctl stack run --rm -e SIZE=9 app sh -c '{script}'")).ok();

    assert_eq!(said, "kept\nsesame red 9");
    project.sh("swarmctl stack run nobody true").fails("has no service nobody, only agent, app, db");
    wait_until_no_one_off_is_left(project, TIMEOUT);
}

fn a_one_off_task_has_the_streams_and_the_exit_code(project: &Project<'_>) {
    let piped = project.sh("printf 'a\\nb' | swarmctl stack run app sh -c 'cat; echo oh >&2; exit 7'");
    assert_eq!((piped.code, piped.stdout.trim(), piped.stderr.trim()), (7, "a\nb", "oh"));

    let large = project.sh("swarmctl stack run app head -c 20000000 /dev/zero | wc -c");
    assert_eq!(large.ok(), "20000000");
    assert_eq!(project.sh("swarmctl stack run app no-such-program").code, 127);

    let typed = "stty rows 31 cols 97; swarmctl stack run app stty size; swarmctl stack exec app tty";
    let on_terminal = project.sh(&format!("mkfifo keys; script -qec '{typed}' /dev/null 0<>keys")).ok();
    assert_has(&on_terminal, &["31 97", "/dev/pts/"]);
}

fn a_service_runs_although_its_profile_is_off(project: &Project<'_>) {
    let run = "swarmctl stack run tool sh /scripts/job";
    project.sh("mkdir scripts; echo 'cat /files/note; echo 1 >/cache/runs' >scripts/job").ok();
    assert_eq!(project.sh(run).ok(), "kept");

    project.write("scripts/job", "cat /cache/runs");
    assert_eq!(project.sh(run).ok(), "1");

    project.sh("swarmctl stack run report true").fails("depends on shop_tool, which is not deployed");
    assert_eq!(project.sh("swarmctl stack services -q | wc -l").ok(), "3");
    assert_eq!(project.deploy(""), "stack shop is up to date");
}

fn a_token_runs_a_one_off_task(project: &Project<'_>) {
    let manager = project.lab.host(1).addr();
    let run = |stack: &str, command: &str| {
        project.sh(&format!(
            "swarmctl token create --role operator --stack {stack} >token
             swarmctl -H https://{manager} --token-file token stack {command} </dev/null"
        ))
    };

    let ended = run("shop", "run app sh -c 'echo one; sleep 1; echo two; exit 3'");
    assert_eq!((ended.code, ended.stdout.trim()), (3, "one\ntwo"), "{ended:?}");
    let binary = "run app head -c 300000 /bin/busybox";
    let expected = project.sh(&format!("swarmctl stack {binary} | md5sum")).ok();
    run("shop", &format!("{binary} >dump")).ok();
    assert_eq!(project.sh("md5sum <dump").ok(), expected);

    assert_eq!(run("shop", "run tool cat /files/note").ok(), "kept");
    run("shop", "run probe true").fails("the host mount /etc");
    run("bank", "stop").fails("no such stack: shop");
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
    assert_eq!(replicas(), "2/2 1/1 1/1");

    let app = project.task("app").id;
    project.sh("swarmctl stack restart app").prints("shop_app: restarted");
    assert_ne!(project.task("app").id, app);
    assert_eq!(project.task("db").id, db);
}

fn a_one_off_task_ends_with_its_client(project: &Project<'_>) {
    let start = "swarmctl stack run app sh -c 'echo up; sleep 1000' >said & until grep -qs up said; do sleep 0.1; done";

    assert_eq!(project.sh(&format!("{start}; kill -TERM $!; wait $!")).code, 143);
    assert_eq!(project.sh("swarmctl service ls -q --filter label=swarmd.one-off").ok(), "");

    project.sh(&format!("rm said; {start}; kill -KILL $!")).ok();
    assert_eq!(project.deploy("--prune"), "stack shop is up to date");
    assert_eq!(project.sh("swarmctl stack services -q | wc -l").ok(), "3");
    wait_until_no_one_off_is_left(project, TIMEOUT + Duration::from_secs(30));
}

fn wait_until_no_one_off_is_left(project: &Project<'_>, bound: Duration) {
    wait("the one-off tasks to be gone", bound, || {
        let of_swarm = project.sh("swarmctl service ls; swarmctl task ls").ok();
        let listed = of_swarm + &project.lab.host(2).sh("swarmctl ps -a").ok();
        if listed.contains("-run-") { Err(listed) } else { Ok(()) }
    });
}

#[test]
fn at_most_one_task_runs_while_its_node_is_cut_off() {
    let lab = Lab::swarm("at most one", 1, 1);
    let manager = lab.host(1);
    let text = "\nservices: {db: {<<: *quick, deploy: {labels: {swarmd.at-most-one: 'true'}}}}";
    let project = Project::new(&lab, "shop", text);
    manager.sh("swarmctl node update --availability pause h1").ok();
    project.deploy("--detach");
    manager
        .sh("swarmctl service create --detach --at-most-one --stop-grace-period 0s --name plain $IMG")
        .ok();
    manager.wait_running("shop_db", 1);
    manager.wait_running("plain", 1);
    manager.sh("swarmctl node update --availability active h1").ok();
    manager.sh("swarmctl service update --update-order start-first plain").fails("--at-most-one");

    lab.host(2).disconnect();

    wait("both replacements to wait for the node", TIMEOUT, || {
        let listed = manager.sh("swarmctl service ps --no-trunc shop_db plain").ok();
        if listed.matches("swarmctl node rm h2").count() == 2 { Ok(()) } else { Err(listed) }
    });

    lab.host(2).reconnect();

    for service in ["shop_db", "plain"] {
        assert_eq!(manager.wait_running(service, 1)[0].node, "h1");
    }
    assert_eq!(lab.host(2).sh("swarmctl ps -q").ok(), "");
}
