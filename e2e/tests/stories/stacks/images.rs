//! The swarm holds images itself: those that users push to it, and those that a deploy builds.

mod builds;
pub mod names;
pub mod versions;

use e2e::{Host, Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;

fn has_image(host: &Host, digest: &str) -> bool {
    host.sh("swarmctl image ls --format {{.Digest}}").ok().contains(digest)
}

#[track_caller]
fn wait_holders(manager: &Host, expected: &[&str]) {
    wait(&format!("{expected:?} to hold the image"), TIMEOUT, || {
        let holders = manager.sh("swarmctl image ls --swarm --format {{.HeldBy}} | tr , '\\n' | sort");
        if Vec::from_iter(holders.stdout.lines()) == expected { Ok(()) } else { Err(holders) }
    });
}

/// Creates a service on the worker, and checks that it runs the pushed version of the test image.
#[track_caller]
fn run_on_worker(manager: &Host, service: &str, flags: &str) {
    let create = "swarmctl service create --detach --constraint node.role==worker";
    manager.sh(&format!("{create} --name {service} {flags} $IMG")).ok();

    let task = &manager.wait_running(service, 1)[0];
    manager.sh(&format!("swarmctl task exec {} env", task.id)).prints("VERSION=2");
}

#[test]
fn a_pushed_image_reaches_only_its_tasks_and_survives_its_node() {
    let lab = Lab::swarm("images without a registry", 3, 1);
    let [h1, h2, h3, worker] = [1, 2, 3, 4].map(|number| lab.host(number));

    // The registry has version 1 under this name, so a node that asked it would run that.
    let name = lab.web_image();
    h1.sh(&format!("swarmctl image load -i {}", lab.archive(&name).display())).ok();
    let pushed = h1.sh("swarmctl image push --swarm $IMG").ok();
    let digest = pushed.strip_prefix(&format!("{name}@")).unwrap();
    let (holder, bystander) = if has_image(h2, digest) { (h2, h3) } else { (h3, h2) };
    wait_holders(h1, &["h1", holder.name()]);

    holder.sh("swarmctl image prune --all --force").ok();
    holder.sh(&format!("swarmctl image rm {digest}")).fails("for the swarm");
    worker.sh("swarmctl image pull $IMG").fails("a worker gets only the images of its own tasks");
    assert!(has_image(holder, digest) && !has_image(worker, digest));

    run_on_worker(holder, "by-tag", "--no-resolve-image");
    run_on_worker(holder, "pinned", "");
    assert!(!has_image(bystander, digest));

    h1.power_off();
    wait_holders(holder, &[holder.name(), worker.name()]);
    bystander.sh("docker run --rm --network none $IMG env").prints("VERSION=2");

    holder.sh("swarmctl image rm --swarm $IMG").fails("service by-tag finds its image by the name");
    holder.sh("swarmctl service rm by-tag; swarmctl image rm --swarm $IMG").ok();
    holder.sh("swarmctl image ls --swarm").prints(":<none>");
    holder.sh("swarmctl image push --swarm missing.invalid/app").fails("No such image");
    worker.sh("swarmctl image push --swarm $IMG").fails("manager");

    the_worker_refuses_a_layer_that_its_holders_have_damaged(&lab, holder);
}

fn the_worker_refuses_a_layer_that_its_holders_have_damaged(lab: &Lab, manager: &Host) {
    let image = lab.large_image("damaged", 1 << 20);
    let script = format!(
        "swarmctl image pull {image}; swarmctl image push --swarm {image}
         for blob in $(find h?/data/containerd/*content*/blobs -size +1M); do
             printf damage | dd of=$blob bs=1 seek=500000 conv=notrunc
         done
         swarmctl service create --detach --constraint node.role==worker --name damaged {image}"
    );
    manager.sh(&script).ok();

    manager.wait_tasks("a refusal", 2 * TIMEOUT, "damaged", |tasks| {
        tasks.iter().any(|task| task.error.contains("was damaged on its way")).then_some(())
    });
}

pub fn a_deploy_builds_an_image_when_its_files_have_changed(lab: &Lab) {
    let project = Project::new(
        lab,
        "built",
        "
        services:
          app:
            <<: *quick
            image: !reset
            build: {context: app, dockerfile: ../Appfile, args: {BASE: $IMG}}
            deploy:
              mode: global
              placement: {constraints: [node.role==worker]}
              update_config: {monitor: 1s, parallelism: 0}",
    );
    project.write("Appfile", "ARG BASE\nFROM $BASE\nCOPY . /app\nRUN echo files: $(ls -A /app) >/built");
    project.write("app/.dockerignore", "*.log");
    project.write("app/one", "");
    let on_both_workers = |expected: &str| {
        for task in lab.host(1).wait_running("built_app", 2) {
            assert_eq!(lab.enter(&task).sh("cat /built").ok(), expected);
        }
    };

    assert_has(
        &project.deploy(""),
        &["building built-app", "RUN echo files", "app: built-app is built here"],
    );
    on_both_workers("files: one");

    project.write("app/debug.log", "");
    assert_eq!(
        project.sh("touch app/one; docker builder prune -f >&2; swarmctl stack deploy").ok(),
        "stack built is up to date"
    );
    project.write("app/two", "");
    let diff = project.sh("swarmctl stack diff").ok();
    assert_has(&diff, &["build image built-app", "update service built_app: image; restarts"]);
    project.deploy("");
    on_both_workers("files: one two");

    project.edit("Appfile", "RUN", "RUN echo no compiler; false\nRUN");
    project.sh("swarmctl stack deploy --quiet").fails("no compiler");
    lab.host(3).sh("swarmctl image prune --all --force").ok();
    project.sh("swarmctl stack rollback built").ok();
    on_both_workers("files: one");
    project.remove();
}
