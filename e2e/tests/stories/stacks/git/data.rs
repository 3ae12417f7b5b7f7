//! No commit and no takeover loses what a stack has, unless a person says so.

use e2e::Lab;

use super::{Followed, WEB};
use crate::services::assert_has;

pub fn a_takeover_changes_no_service_unless_it_is_forced(lab: &Lab) {
    let project = "
        services:
          web: {<<: *quick, environment: ['N=${PASSWORD}']}
          proxy: {<<: *quick, volumes: ['/etc/passwd:/users:ro']}
          tool: {<<: *quick, profiles: [tools]}";
    let stack = Followed::prepare(lab, "adopted", project);
    stack.git.push();
    stack.sh("PASSWORD=hunter2 swarmctl stack deploy --profile tools").ok();
    let tasks = stack.task_ids();

    stack.follow("").fails("would update adopted_web (environment.N)");
    assert!(!stack.sh("swarmctl stack follow ls").ok().contains("adopted"));

    stack.edit("compose.yaml", "${PASSWORD}", "hunter2");
    stack.git.push();
    assert_has(
        &stack.follow("2>&1").ok(),
        &["adopted_tool, since its profile is off", "adopted_proxy has the host"],
    );
    assert_eq!(stack.task_ids(), tasks);

    stack.write("other/compose.yaml", &format!("services: {{app: {{image: {}}}}}", lab.web_image()));
    stack.git.push();
    stack.follow("--path other").fails("remove adopted_web");
    stack.follow("--path other --force 2>&1").prints("remove service adopted_web");
    stack.remove();
}

pub fn a_commit_that_exchanges_data_for_an_empty_volume_waits_for_a_sync(lab: &Lab) {
    let project = "
        services:
          web: {<<: *quick, volumes: ['data:/data']}
        volumes: {data: {}}";
    let stack = Followed::start(lab, "renamed", project);
    stack.exec("web", "echo orders >/data/file").ok();

    stack.set(&project.replace("'data:", "'db:").replace("{data:", "{db:"));
    stack.wait_commit(&stack.git.push(), "failed");
    let sync = "swarmctl stack sync renamed --leave-data renamed_data";
    assert_has(&stack.wait_state("failed"), &["the empty volume renamed_db", "name: renamed_data", sync]);

    // Neither a sync nor another setting of the source confirms the loss.
    let refusal = "would start without the data in volume renamed_data";
    stack.sh("swarmctl stack sync renamed").fails(refusal);
    stack.sh("swarmctl stack sync renamed --leave-data renamed_other").fails(refusal);
    stack.sh("swarmctl stack follow renamed --profile tools").fails(refusal);
    stack.exec("web", "cat /data/file").prints("orders");

    stack.sh(sync).ok();
    assert_eq!(stack.exec("web", "ls /data").ok(), "");

    // Only the data that the commit itself leaves behind counts.
    stack.edit("compose.yaml", "'db:/data'", "'db:/data', 'logs:/logs'");
    stack.edit("compose.yaml", "{db: {}}", "{db: {}, logs: {}}");
    stack.wait_commit(&stack.git.push(), "deployed");
    stack.remove();
}

pub fn a_file_that_a_task_has_changed_is_overwritten_only_on_request(lab: &Lab) {
    let stack =
        Followed::prepare(lab, "written", &WEB.replace("command: serve", "volumes: ['./site:/site']"));
    stack.write("site/index.html", "first");
    stack.git.push();
    stack.follow("").ok();
    stack.exec("web", "echo of the task >/site/index.html").ok();

    stack.write("site/index.html", "second");
    stack.wait_commit(&stack.git.push(), "failed");
    assert_has(&stack.wait_state("failed"), &["index.html", "swarmctl stack sync --overwrite PATH"]);

    stack.sh("swarmctl stack sync --overwrite site/index.html written").ok();
    stack.exec("web", "cat /site/index.html").prints("second");
    stack.remove();
}

pub fn a_newer_image_and_its_rollback_do_not_differ_from_git(lab: &Lab) {
    let image = lab.publish_web("tracked", "1");
    let project = WEB.replace("command: serve", &format!("image: {image}"));
    let stack = Followed::start(lab, "tracked", &project);
    let push = |version: &str| {
        stack.set(&project.replace("N=1", version));
        stack.wait_commit(&stack.git.push(), "deployed");
        stack.variable("web", "VERSION")
    };

    lab.publish_web("tracked", "2");
    stack.sh("swarmctl stack outdated --update tracked; swarmctl stack rollback tracked").ok();
    assert_eq!(push("N=2"), "1");

    stack.sh("swarmctl stack outdated --update tracked").ok();
    assert_eq!(push("N=3"), "2");
    stack.remove();
}
