//! Users deploy projects, change them, roll them back and remove them.

use std::thread;

use e2e::Lab;

use super::{Project, wait_page};
use crate::services::assert_has;

pub fn variables_come_from_the_env_file_and_the_shell(lab: &Lab) {
    let project =
        Project::new(lab, "words", "\nservices: {a: {<<: *quick, command: 'echo $A $B ${NONE} end'}}");
    project.write(".env", "A=file\nB=file\n");

    let said = project.sh("B=shell swarmctl stack deploy 2>&1").ok();

    assert_has(&said, &["compose.yaml:2: services.a.command: the variable NONE is not set"]);
    project.wait_lines("a", &["file shell end"]);
    project.remove();
}

pub fn the_same_project_changes_nothing(lab: &Lab) {
    let text = |order: fn(&str, &str) -> String| {
        let lists = [
            ("environment", order("A=1", "B=2")),
            ("labels", order("a=1", "b=2")),
            ("networks", order("front", "back")),
            ("configs", order("one", "two")),
            ("volumes", order("data:/data", "'./page:/page:ro'")),
            ("cap_add", order("NET_ADMIN", "SYS_TIME")),
            ("ports", order("'8101:80'", "'8102:81'")),
        ];
        format!(
            "
            services:
              a: {{<<: *quick, {}}}
              b: {{<<: *quick, networks: [back]}}
            networks: {{front: , back: }}
            volumes: {{data: }}
            configs: {{one: {{content: '1'}}, two: {{content: '2'}}}}",
            lists.map(|(key, items)| format!("{key}: [{items}]")).join(", ")
        )
    };
    let project = Project::new(lab, "same", &text(|a, b| format!("{a}, {b}")));
    project.write("page", "hello");
    project.deploy("");
    let tasks = project.task_ids();

    assert_eq!(project.deploy(""), "stack same is up to date");
    project.set(&text(|a, b| format!("{b}, {a}")));
    project.deploy("");
    let elsewhere = "cp -r . ../same-copy; chmod g+w ../same-copy/page; cd /
        env -i IMG=$IMG $(command -v swarmctl) -H $SWARMCTL_HOST stack deploy -c $OLDPWD-copy/compose.yaml same";
    project.sh(elsewhere).ok();
    assert_eq!((project.task_ids(), project.history()), (tasks, vec!["1 Deployed deploy".into()]));

    project.sh("swarmctl stack diff --exit-code").prints("no changes");
    project.edit("compose.yaml", "B=2", "B=3");
    let diff = project.sh("swarmctl stack diff --exit-code");
    assert_has(&diff.stdout, &["update service same_a: environment.B; restarts same_a.1"]);
    assert!(diff.code == 2 && !diff.stdout.contains("service same_b"), "{diff}");
    project.remove();
}

pub fn a_deploy_keeps_the_replicas_of_a_concurrent_scale(lab: &Lab) {
    let project = Project::new(lab, "scaled", "\nservices: {a: {<<: *quick, environment: [N=$N]}}");
    project.sh("N=0 swarmctl stack deploy").ok();

    thread::scope(|scope| {
        scope.spawn(|| {
            project.sh("for n in 2 1 2 1 2 1 2; do swarmctl service scale -d scaled_a=$n; done").ok()
        });
        project.sh("for n in 1 2; do N=$n swarmctl stack deploy; done").ok();
    });
    lab.host(1).wait_running("scaled_a", 2);

    project.edit("compose.yaml", "environment", "scale: 0, environment");
    project.sh("N=2 swarmctl stack deploy").prints("update service scaled_a: replicas");
    lab.host(1).wait_running("scaled_a", 0);
    project.remove();
}

pub fn a_printed_project_is_deployed_also_right_after_its_removal(lab: &Lab) {
    let project =
        Project::new(lab, "printed", "\nservices: {web: {<<: *quick, ports: ['8103:80'], group_add: ['7']}}");
    let deploy = "swarmctl stack config | (cd /; swarmctl stack deploy -c -)";
    project.sh(deploy).ok();

    project.sh(&format!("swarmctl stack rm --detach printed; {deploy}")).ok();

    wait_page("version=1", || lab.host(2).sh("curl -sS 192.168.77.11:8103"));
    assert_eq!(project.history(), ["1 Deployed deploy"]);
    project.remove();
    lab.host(1).sh("swarmctl stack rm printed").fails("stack \"printed\" was not found");
    assert!(lab.host(1).networks().iter().all(|network| network.name != "printed_default"));
}

pub fn a_rollback_covers_secrets_configs_and_new_services(lab: &Lab) {
    let project = Project::new(
        lab,
        "versions",
        "
        configs: {c: {content: 'x=1 '}}
        secrets: {s: {environment: PW}}
        services:
          a: {<<: *quick, configs: [c], secrets: [s]}",
    );
    let content = || project.exec("a", "cat /c /run/secrets/s").ok();
    project.sh("PW=first-password swarmctl stack deploy").ok();
    assert_eq!(content(), "x=1 first-password");

    project.edit("compose.yaml", "x=1", "x=2");
    project.edit("compose.yaml", "services:", "services:\n  b: *quick");
    let said = project.sh("PW=second-password swarmctl stack deploy").ok();
    assert_has(
        &said,
        &["update service versions_a: config versions_c, secret versions_s; restarts versions_a.1"],
    );
    assert_eq!(content(), "x=2 second-password");

    project.sh("swarmctl stack rollback versions").prints("remove service versions_b");
    assert_eq!(content(), "x=1 first-password");
    assert_eq!(project.sh("swarmctl stack services --format {{.Name}} versions").ok(), "versions_a");
    assert_eq!(project.history(), ["1 Deployed deploy", "2 Deployed deploy", "3 Deployed rollback to 1"]);
    project.sh("swarmctl stack rollback versions 9").fails("stack versions has 3, 2, 1");
    project.sh("PW= swarmctl stack deploy").ok();
    assert_eq!(content(), "x=2");
    assert_eq!(lab.host(1).files_containing("second-password"), [""; 0]);
    project.remove();
    assert!(!lab.host(1).sh("swarmctl secret ls; swarmctl config ls").ok().contains("versions_"));
}

pub fn names_that_only_compose_allows_still_work(lab: &Lab) {
    let text = "
        services:
          shop.test: {<<: *quick, hostname: shop, networks: [LONG]}
          LONG: {<<: *quick, networks: [LONG], secrets: [LONG], depends_on: [shop.test]}
        networks: {LONG: }
        secrets: {LONG: {environment: IMG}}";
    let long = "x".repeat(60);
    let project = Project::new(lab, "renamed", &text.replace("LONG", &long));

    assert_has(&project.deploy(""), &["get shorter or simpler names", "create service renamed_shoptest-"]);

    let name = project.sh("swarmctl stack services --format {{.Name}} renamed | sed -n s/renamed_x/x/p").ok();
    wait_page("hostname=shop", || lab.enter(&project.task(&name)).get("shop.test"));
    assert_eq!(project.exec(&name, &format!("cat /run/secrets/{long}")).ok(), lab.web_image());
    project.edit("compose.yaml", "hostname: shop", "hostname: a b");
    project.sh("swarmctl stack deploy").fails("compose.yaml:3: services.shop.test.hostname");
    project.remove();
}

pub fn only_prune_removes_what_has_left_the_project(lab: &Lab) {
    let project = Project::new(
        lab,
        "pruned",
        "
        services: {kept: *quick, old: {<<: *quick, ports: ['8104:80'], networks: [extra], configs: [c]}}
        networks: {extra: }
        configs: {c: {content: x}}",
    );
    project.deploy("");

    project.set("\nservices: {kept: *quick}");
    assert_has(&project.deploy(""), &["the project no longer has pruned_old: --prune removes it"]);
    let kept = project.task("kept").id;
    project.set("\nservices: {kept: *quick, new: {<<: *quick, ports: ['8104:80']}}");
    let said = project.deploy("--prune");

    assert_has(
        &said,
        &["remove service pruned_old", "remove network pruned_extra", "remove config pruned_c"],
    );
    let listed =
        project.sh("for kind in service network config; do swarmctl $kind ls --format {{.Name}}; done").ok();
    let listed = Vec::from_iter(listed.lines().filter(|name| name.starts_with("pruned_")));
    assert_eq!(listed, ["pruned_kept", "pruned_new", "pruned_default"]);
    assert_eq!(project.task("kept").id, kept);
    project.remove();
}

pub fn a_stack_of_dockers_client_is_taken_over_without_a_restart(lab: &Lab) {
    let project = Project::new(
        lab,
        "inherited",
        "
        version: '3.8'
        services:
          web:
            <<: *quick
            environment: {B: '2', A: '1'}
            ports: ['8105:80']
            secrets: [key]
            configs: [page]
            healthcheck: {test: 'true', interval: 1s}
            deploy: {replicas: 2, resources: {limits: {memory: 64M}}, placement: {constraints: [node.role == worker]}}
          db: {<<: *quick, volumes: ['data:/data'], networks: [default, back]}
        networks: {back: }
        volumes: {data: }
        secrets: {key: {file: key}}
        configs: {page: {file: key}}",
    );
    project.write("key", "k");
    project.sh("docker stack deploy -c compose.yaml inherited").ok();
    lab.host(1).wait_running("inherited_web", 2);
    lab.host(1).wait_running("inherited_db", 1);
    let tasks = project.task_ids();
    project.sh("swarmctl stack history inherited").fails("\"swarmctl stack deploy\" takes it over");

    let said = project.deploy("");

    assert_eq!(project.task_ids(), tasks, "{said}");
    assert_eq!(project.history()[0], "1 Deployed taken over");
    project
        .sh("docker stack services --format '{{.Name}} {{.Replicas}}' inherited")
        .prints("inherited_web 2/2");
    project.remove();
}
