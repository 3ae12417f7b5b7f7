//! A deploy stops at the mistakes that people bring from Compose, and names the remedy.

use e2e::{Lab, TIMEOUT, wait};

use super::Project;

pub fn a_project_does_not_take_over_another_one_whose_folder_has_the_same_name(lab: &Lab) {
    let first = Project::new(lab, "first/docker", "\nservices: {db: *quick, shop: *quick}");
    let second = Project::new(lab, "second/docker", "\nservices: {db: *quick, blog: *quick}");
    first.deploy("");

    second.sh("swarmctl stack deploy").fails("has services that this project lacks (docker_shop)");

    second.sh("COMPOSE_PROJECT_NAME=docker swarmctl stack diff").prints("create service docker_blog");
    first.sh("swarmctl stack rm").ok();
}

pub fn errors_name_the_command_or_flag_that_helps(lab: &Lab) {
    let project = Project::new(lab, "helped", "\nservices: {old: {<<: *quick, ports: ['8132:80']}}");
    project.deploy("");

    project.edit("compose.yaml", "old:", "new:");
    project.sh("swarmctl stack deploy").fails("add --prune to remove helped_old");
    project.sh("swarmctl logs helped_old").fails("swarmctl stack logs");

    project.sh("docker network create helped-proxy").ok();
    project.set("\nservices: {old: {<<: *quick, networks: [helped-proxy]}}\nnetworks: {helped-proxy: {external: true}}");
    project.sh("swarmctl stack deploy").fails("network helped-proxy exists only on this node");

    project.sh("docker network rm helped-proxy").ok();
    project.remove();
}

pub fn a_job_that_hangs_through_its_next_times_is_a_problem(lab: &Lab) {
    let manager = lab.host(1);
    let schedule = "--mode replicated-job --schedule '* * * * * *' --stop-grace-period 0s";
    manager.sh(&format!("swarmctl service create -d --name overdue {schedule} $IMG")).ok();

    wait("the skipped runs to be a problem", TIMEOUT, || {
        let status = manager.sh("swarmctl status");
        if status.stdout.contains("swarmctl service update --timeout 1h overdue") {
            Ok(())
        } else {
            Err(status)
        }
    });
    manager.sh("swarmctl service rm overdue").ok();
}

pub fn an_image_with_a_build_is_pulled_first_and_a_build_stays_in_its_stack(lab: &Lab) {
    let image = lab.publish_web("db", "7");
    let text = format!("\nservices: {{app: {{<<: *quick, image: '{image}', build: .}}}}");
    let version =
        |project: &Project<'_>| project.exec("app", "tr '\\0' '\\n' </proc/1/environ | grep ^VERSION").ok();
    let [built, pulled] = ["source", "binary"].map(|name| Project::new(lab, name, &text));
    for project in [&built, &pulled] {
        project.write("Dockerfile", &format!("FROM {}\nENV VERSION=built\n", lab.web_image()));
    }

    built.edit("compose.yaml", "build: .", "build: ., pull_policy: build");
    built.deploy("");
    pulled.deploy("");
    assert_eq!([version(&built), version(&pulled)], ["VERSION=built", "VERSION=7"]);

    built.edit("compose.yaml", "build: ., pull_policy: build", "pull_policy: always");
    built.deploy("");
    assert_eq!(version(&built), "VERSION=7");
    built.remove();
    pulled.remove();
}
