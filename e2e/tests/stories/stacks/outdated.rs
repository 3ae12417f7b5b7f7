//! Tags move in their registry, and stacks notice.

use std::{fs, thread};

use e2e::{Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;
use crate::swarm::notifications::webhook::Webhook;

fn following<'a>(lab: &'a Lab, name: &'a str, command: &str, settings: &str) -> Project<'a> {
    let image = lab.publish_web(name, "1");
    let text = format!(
        "
        x-swarmd: {{{settings}}}
        services:
          web: {{<<: *quick, image: {image}, command: {command}}}
          steady: *quick"
    );
    let project = Project::new(lab, name, &text);
    project.deploy("");
    project
}

/// The methods and paths of the requests that the lab's registry has had for an image.
fn requests(lab: &Lab, image: &str) -> Vec<String> {
    let log = fs::read_to_string(lab.registry_log()).unwrap();
    let requests =
        log.lines().filter(|line| !line.starts_with("time=")).filter_map(|line| line.split('"').nth(1));
    requests.filter(|request| request.contains(&format!("/v2/{image}/"))).map(String::from).collect()
}

/// Waits until a whole check has begun and ended.
fn wait_check(project: &Project<'_>) {
    let count = || requests(project.lab, project.name).len();
    let wanted = count() + 2;
    wait("two requests", TIMEOUT, || (count() >= wanted).then_some(()).ok_or("there were fewer"));
}

pub fn a_moved_tag_is_listed_without_a_download_and_updated_on_request(lab: &Lab) {
    let project = following(lab, "moved", "serve", "");
    let outdated = || project.sh("swarmctl stack outdated --format '{{.Service}}' moved").ok();
    assert_eq!(outdated(), "");

    lab.publish_web("moved", "2");
    let earlier = requests(lab, "moved").len();
    assert_eq!(outdated(), "moved_web");
    assert_eq!(requests(lab, "moved")[earlier..], ["HEAD /v2/moved/manifests/latest HTTP/1.1"]);

    // A version that a node has is not yet the one that runs.
    project.sh(&format!("docker pull {}", lab.image("moved:latest"))).ok();
    assert_eq!(outdated(), "moved_web");

    let steady = project.task("steady").id;
    project.sh("swarmctl stack outdated --update moved").prints("update service moved_web");
    assert_eq!((project.variable("web", "VERSION"), project.task("steady").id), ("2".into(), steady));
    assert_eq!(outdated(), "");

    project.sh("swarmctl stack rollback moved").ok();
    assert_eq!((project.variable("web", "VERSION"), outdated()), ("1".into(), "moved_web".into()));
    project.remove();
}

pub fn a_newer_image_is_announced_once(lab: &Lab) {
    let project = following(lab, "noticed", "serve", "image-updates: notify, image-check-every: 1s");
    let receiver = Webhook::listen(lab.host(1), 8001);
    project.sh(&format!("swarmctl notify add --delay 1s images http://{}:8001/", lab.host(1).addr())).ok();

    lab.publish_web("noticed", "2");
    let notice = receiver.answer("service noticed_web has moved", "200 OK");
    assert_has(&notice.body, &["newer_image", "stack outdated --update noticed"]);

    wait_check(&project);
    assert_eq!(project.variable("web", "VERSION"), "1");

    project.sh("swarmctl stack outdated --update noticed").ok();
    receiver.answer("service noticed_web runs", "200 OK");
    project.sh("swarmctl notify rm images").ok();
    project.remove();
}

pub fn an_automatic_update_waits_and_is_tried_once(lab: &Lab) {
    let only_version_1 = "[sh, -c, 'test $$VERSION = 1 && exec serve']";
    let settings = "image-updates: auto, image-check-every: 1s, image-update-delay: 1h";
    let project = following(lab, "automatic", only_version_1, settings);

    lab.publish_web("automatic", "2");
    lab.host(1).wait_output("swarmctl stack outdated automatic", "in 5");
    wait_check(&project);
    assert_eq!(project.history().len(), 1);

    project.edit("compose.yaml", "delay: 1h", "delay: 1s");
    project.deploy("--no-resolve-image");
    lab.host(1).wait_output("swarmctl stack history automatic | grep Deployed", "rollback to");
    let history = project.history();
    wait_check(&project);
    assert_eq!((project.history(), project.variable("web", "VERSION")), (history, "1".into()));
    project.sh("swarmctl stack outdated automatic").prints("since it was tried");
    project.remove();
}

pub fn an_automatic_update_is_not_repeated_after_a_rollback(lab: &Lab) {
    let settings = "image-updates: auto, image-check-every: 1s, image-update-delay: 0s";
    let project = following(lab, "current", "serve", settings);

    lab.publish_web("current", "2");
    lab.host(1)
        .wait_output("swarmctl stack history --format '{{.Revision}} {{.Status}}' current", "2 Deployed");
    assert_eq!(project.variable("web", "VERSION"), "2");

    project.sh("swarmctl stack rollback current").ok();
    wait_check(&project);
    assert_eq!((project.history().len(), project.variable("web", "VERSION")), (3, "1".into()));
    project.remove();
}

#[test]
fn a_busy_registry_is_left_alone_for_as_long_as_it_asks() {
    let lab = Lab::new("busy registry", 1);
    lab.host(1).launch_with_more(&["--insecure-registry", "127.0.0.1:8003"]);
    lab.form(1, "");

    let project = Project::new(&lab, "limited", "\nservices: {web: {image: $IMG, deploy: {replicas: 0}}}");
    let image = format!("127.0.0.1:8003/web:1@sha256:{}", "0".repeat(64));
    project.deploy("");
    project.sh(&format!("swarmctl service update --no-resolve-image --image {image} limited_web")).ok();

    let registry = Webhook::listen(lab.host(1), 8003);
    thread::scope(|scope| {
        scope.spawn(|| registry.answer("/v2/", "429 Too Many Requests\r\nRetry-After: 3600"));
        project.sh("swarmctl stack outdated limited").fails("127.0.0.1:8003/web:1 is unknown");
    });

    drop(registry);
    project.sh("swarmctl stack outdated limited").fails("has asked for a pause");
}
