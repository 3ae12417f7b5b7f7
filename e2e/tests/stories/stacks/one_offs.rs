//! `stack run` runs a command in a one-off task. The services are on a worker, so all streams cross nodes.

use e2e::{Lab, TIMEOUT, quoted, wait};

use super::Project;
use crate::services::assert_has;

/// `db` admits only `app`.
const APP_AND_DATABASE: &str = "
    services:
      db: {<<: *quick, deploy: {labels: {swarmd.allow-from: 'app:80'}, update_config: {monitor: 1s}}}
      app:
        <<: *quick
        environment: [COLOR=red]
        volumes: ['files:/files']
        secrets: [key]
        ports: ['8131:80']
        depends_on: [db]
        deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}
    volumes: {files: }
    secrets: {key: {file: key}}";

/// Only `app` is deployed.
const APP_AND_TOOLS: &str = "
    services:
      app:
        <<: *quick
        volumes: ['files:/files']
        deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}
      tool:
        <<: *quick
        profiles: [tools]
        volumes: ['files:/files', 'cache:/cache', './scripts:/scripts:ro']
        networks: [default, tools]
        secrets: [license]
        depends_on: [app]
      probe: {<<: *quick, profiles: [probes], volumes: ['/etc:/host:ro']}
      report: {<<: *quick, profiles: [tools], depends_on: [tool]}
    volumes: {files: , cache: }
    networks: {tools: }
    secrets: {license: {file: key}}";

/// Deploys a project, and lets `app` write a note to its volume.
fn deployed<'a>(lab: &'a Lab, name: &'a str, text: &str) -> Project<'a> {
    let project = Project::new(lab, name, text);
    project.write("key", "sesame");
    project.deploy("");
    project.sh("swarmctl stack exec app sh -c 'echo kept >/files/note'").ok();
    project
}

pub fn a_command_runs_beside_its_service_and_leaves_nothing(lab: &Lab) {
    let project = deployed(lab, "once", APP_AND_DATABASE);

    the_task_has_the_streams_and_the_exit_code(&project);
    the_task_has_the_settings_of_its_service(&project);
    the_task_outlasts_a_deploy_and_ends_with_its_client(&project);

    wait("the one-off tasks to be gone", TIMEOUT, || {
        let of_swarm = project.sh("swarmctl service ls; swarmctl task ls").ok();
        let listed = of_swarm + &lab.host(2).sh("swarmctl ps -a").ok();
        if listed.contains("once_app-run-") { Err(listed) } else { Ok(()) }
    });
}

fn the_task_has_the_streams_and_the_exit_code(project: &Project<'_>) {
    let piped = project.sh("printf 'a\\nb' | swarmctl stack run app sh -c 'cat; echo oh >&2; exit 7'");
    assert_eq!((piped.code, piped.stdout.trim(), piped.stderr.trim()), (7, "a\nb", "oh"));

    // More than the task's log retains. It is mostly text: a debug build is slow to escape other bytes.
    let dump = r"head -c 300000 /bin/busybox; head -c 33000000 /dev/zero | tr '\0' x";
    let received = project.sh(&format!("swarmctl stack run app sh -c {} | md5sum", quoted(dump))).ok();
    assert_eq!(received, project.exec("app", &format!("({dump}) | md5sum")).ok());

    assert_eq!(project.sh("swarmctl stack run app no-such-program").code, 127);

    let typed = "stty rows 31 cols 97; swarmctl stack run app stty size; swarmctl stack exec app tty";
    let on_terminal = project.sh(&format!("mkfifo keys; script -qec '{typed}' /dev/null 0<>keys")).ok();
    assert_has(&on_terminal, &["31 97", "/dev/pts/"]);
}

fn the_task_has_the_settings_of_its_service(project: &Project<'_>) {
    let script = quoted(
        r#"cat /files/note /run/secrets/key; echo " $COLOR $SIZE"
           timeout 10 wget -qO- db; exit $?"#,
    );
    let said = project.sh(&format!("swarmctl stack run --rm -e SIZE=9 app sh -c {script}")).ok();

    assert!(said.starts_with("kept\nsesame red 9\nhostname="), "{said}");
    project.sh("swarmctl stack run nobody true").fails("has no service nobody, only app, db");
}

fn the_task_outlasts_a_deploy_and_ends_with_its_client(project: &Project<'_>) {
    let ended = project.sh("swarmctl stack run app sh -c 'echo up; sleep 1000' >said &
         until grep -qs up said; do sleep 0.1; done
         swarmctl stack deploy --prune 2>&1
         swarmctl stack services --format {{.Name}}
         kill -TERM $!; wait $!");

    assert_eq!(ended.code, 143, "{ended}");
    assert_eq!(ended.stdout.trim(), "stack once is up to date\nonce_app\nonce_db");
    assert_eq!(project.sh("swarmctl service ls -q --filter label=swarmd.one-off=once_app").ok(), "");
}

pub fn root_and_a_token_run_a_service_whose_profile_is_off(lab: &Lab) {
    let project = deployed(lab, "profiles", APP_AND_TOOLS);
    let run = "swarmctl stack run tool sh /scripts/job";

    project.write("scripts/job", "cat /files/note; echo 1 >/cache/runs");
    assert_eq!(project.sh(run).ok(), "kept");
    project.write("scripts/job", "cat /cache/runs");
    assert_eq!(project.sh(run).ok(), "1");

    project.sh("swarmctl stack run report true").fails("depends on profiles_tool, which is not deployed");
    assert_eq!(project.sh("swarmctl stack services --format {{.Name}}").ok(), "profiles_app");
    assert_eq!(project.deploy(""), "stack profiles is up to date");

    a_token_runs_one_off_tasks(&project);
    assert_eq!(project.deploy("--prune"), "stack profiles is up to date", "the project still has the tool");
}

fn a_token_runs_one_off_tasks(project: &Project<'_>) {
    let manager = project.lab.host(1).addr();
    project.sh("swarmctl token create --role operator --stack profiles >own").ok();
    project.sh("swarmctl token create --role operator --stack bank >foreign").ok();
    let with_token = |file: &str, command: &str| {
        project.sh(&format!("swarmctl -H https://{manager} --token-file {file} stack {command} </dev/null"))
    };

    let ended = with_token("own", "run tool sh -c 'cat /files/note; sleep 1; echo late; exit 3'");
    assert_eq!((ended.code, ended.stdout.trim()), (3, "kept\nlate"), "{ended}");

    let binary = "head -c 300000 /bin/busybox";
    with_token("own", &format!("run app {binary} >dump")).ok();
    assert_eq!(project.sh("md5sum <dump").ok(), project.exec("app", &format!("{binary} | md5sum")).ok());

    with_token("own", "run probe true").fails("the host mount /etc");
    with_token("foreign", "stop").fails("no such stack: profiles");
}
