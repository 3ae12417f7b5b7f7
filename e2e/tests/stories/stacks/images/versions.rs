//! The version of a registry's image that a service of a stack runs.

use e2e::Lab;
use e2e::registry::{Options, PASSWORD, USER};

use crate::services::assert_has;
use crate::stacks::Project;

pub fn a_service_gets_a_new_version_by_its_pull_policy_and_never_misses_one_silently(lab: &Lab) {
    let registry = lab.second_registry(Options { tls: true, password: true });
    lab.host(1).trust(&registry);
    let private = registry.image("private");
    let db = lab.publish_web("db", "1");
    lab.publish_web("private", "1");
    let project = Project::new(
        lab,
        "pulled",
        &format!(
            "
            x-on-h1: &on-h1
              <<: *quick
              deploy: {{placement: {{constraints: [node.hostname==h1]}}, update_config: {{monitor: 1s}}}}
            services:
              db: {{<<: *on-h1, image: '{db}', pull_policy: missing}}
              web: {{<<: *on-h1, image: '{private}'}}"
        ),
    );
    let version = |service| project.exec(service, "tr '\\0' '\\n' </proc/1/environ | grep VERSION").ok();
    let logged_in = |password: &str| {
        let login = format!(r#"{{"username":"{USER}","password":"{password}"}}"#);
        let config = format!(r#"{{"auths":{{"{}":{login}}}}}"#, registry.address());
        project.sh(&format!("DOCKER_AUTH_CONFIG='{config}' swarmctl stack deploy --with-registry-auth"))
    };
    logged_in(PASSWORD).ok();

    // The lookup uses the login that the service has.
    lab.publish_web("db", "2");
    lab.publish_web("private", "2");
    project.deploy("");
    assert_eq!(["db", "web"].map(version), ["VERSION=1", "VERSION=2"]);
    logged_in("expired").fails("cannot look for a newer version");

    let tasks = project.task_ids();
    let pulled = project.sh("swarmctl stack pull").ok();
    assert_has(&pulled, &["db: the next deploy runs", "which is now on h1", "private is up to date"]);
    let digest = pulled.split(['@', ',']).nth(1).unwrap();
    project.sh("swarmctl image ls --format {{.Digest}}").prints(digest);
    assert_eq!(project.task_ids(), tasks);
    project.sh("swarmctl stack pull --stack pulled cache").fails("no service cache");

    // The deploy runs the version that was pulled, not the newest one.
    lab.publish_web("db", "3");
    project.deploy("");
    assert_eq!(version("db"), "VERSION=2");

    drop(registry);
    assert_has(&project.deploy(""), &["pulled_web keeps its version", "stack pulled is up to date"]);
    project.sh("swarmctl stack pull web").fails("cannot reach registry");
}

pub fn a_moved_tag_reaches_data_only_after_a_pull(lab: &Lab) {
    let image = lab.publish_web("store", "1");
    let text = format!(
        "
        services: {{db: {{<<: *quick, image: '{image}', volumes: ['data:/data']}}}}
        volumes: {{data: {{}}}}"
    );
    let project = Project::new(lab, "kept", &text);
    let version = |service| project.exec(service, "tr '\\0' '\\n' </proc/1/environ | grep VERSION").ok();
    project.deploy("");
    project.exec("db", "touch /data/row").ok();

    lab.publish_web("store", "2");
    lab.host(1).wait_output("cd kept; swarmctl stack diff 2>&1", "kept_db keeps its version");
    assert_has(&project.deploy(""), &["kept_db keeps its version"]);

    project.sh("swarmctl stack down").ok();
    assert_has(&project.deploy(""), &["kept_db keeps its version"]);
    assert_eq!(version("db"), "VERSION=1");

    project.edit("compose.yaml", "{db:", "{store:");
    project.deploy("--prune");
    assert_eq!(version("store"), "VERSION=1");

    project.sh("swarmctl stack down && swarmctl stack pull").ok();
    project.deploy("");
    assert_eq!(version("store"), "VERSION=2");
    project.remove();
}
