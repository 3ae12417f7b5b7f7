//! What becomes of good commits, of bad ones, and of changes by hand.

use e2e::{Lab, TIMEOUT, wait};

use super::{Followed, WEB};
use crate::services::assert_has;
use crate::swarm::notifications::webhook::Webhook;

pub fn each_commit_that_changes_the_stack_is_one_deploy(lab: &Lab) {
    let stack = Followed::prepare(lab, "pushed", &format!("{WEB}\n      extra: *quick"));
    let first = stack.git.push();

    assert_has(&stack.follow("--dry-run").ok(), &[&first[..8], "pushed_web"]);
    assert!(!stack.sh("swarmctl stack ls; swarmctl stack follow ls").ok().contains("pushed"));
    stack.follow("--branch main").ok();
    let tasks = stack.task_ids();

    stack.write("README", "This changes no service.");
    let readme = stack.git.push();
    stack.wait_commit(&readme, "deployed");
    stack.git.wait_check();
    stack.sh("swarmctl stack follow ls").prints(&readme[..8]);
    assert_eq!((stack.revisions(), stack.task_ids()), (vec![format!("1 Deployed {first}")], tasks));

    let second = stack.push_version(2);
    stack.wait_commit(&second, "deployed");
    assert_eq!((stack.version(), &stack.revisions()[1]), ("2".into(), &format!("2 Deployed {second}")));
    assert!(!stack.sh("swarmctl service ls").ok().contains("pushed_extra"));
    stack.sh("swarmctl stack history pushed").prints(&second[..8]);

    stack.edit("compose.yaml", "N=2", "N=forced");
    stack.wait_commit(&stack.git.force_push(), "deployed");
    assert_eq!(stack.version(), "forced");

    let quick = Vec::from_iter((3..=7).map(|version| stack.push_version(version)));
    stack.wait_commit(&quick[4], "deployed");
    assert_eq!(stack.version(), "7");

    stack.sh("swarmctl stack unfollow pushed").ok();
    stack.sh("swarmctl stack sync pushed").fails("the source of stack");
    assert_eq!(stack.version(), "7");
    stack.remove();
}

pub fn a_commit_deploys_only_the_stacks_that_it_changes(lab: &Lab) {
    let repository = Followed::prepare(lab, "several", "\nservices: {}");
    let service = format!("{{image: {}, stop_grace_period: 0s, secrets: [key]}}", lab.web_image());
    let project = format!("services: {{web: {service}}}\nsecrets: {{key: {{file: ../key}}}}");
    repository.write("key", "from the folder above");
    repository.write("one/compose.yaml", &project);
    repository.write("two/prod.yaml", &project);
    repository.git.push();

    let follow = format!("swarmctl stack follow --git {} --every 1s", repository.git.url());
    repository.git.sh("git tag live");
    repository
        .sh(&format!("{follow} several-1 --path one; {follow} several-2 --tag live --path two -c prod.yaml"))
        .ok();
    let tasks = |stack: &str| repository.sh(&format!("swarmctl stack ps -q {stack}")).ok();
    let before = [tasks("several-1"), tasks("several-2")];

    repository.edit("one/compose.yaml", "secrets: [key]", "secrets: [key], environment: [N=2]");
    let commit = repository.git.push();
    repository.git.sh("git tag -f -a -m Live live");

    for stack in ["several-1", "several-2"] {
        super::wait_source(lab.host(1), stack, &format!("{commit} deployed"));
    }
    assert_ne!(tasks("several-1"), before[0]);
    assert_eq!(tasks("several-2"), before[1]);

    repository.sh("swarmctl stack rm several-1 several-2").ok();
    assert!(!repository.sh("swarmctl stack follow ls").ok().contains("several"));
}

pub fn a_bad_commit_is_rolled_back_tried_once_and_a_problem_until_a_good_one(lab: &Lab) {
    let stack = Followed::start(lab, "broken", WEB);

    stack.edit("compose.yaml", "serve", "[sh, -c, 'exit 3']");
    let crashing = stack.git.push();
    stack.wait_commit(&crashing, "failed");
    assert_has(
        &stack.wait_state("failed"),
        &[&crashing[..8], "rolled back", "exit (3)", "service logs broken_web"],
    );
    lab.host(1).wait_output("swarmctl status", "stack broken: commit failed");

    let revisions = stack.revisions();
    stack.follow("--timeout 5m 2>&1").prints("broken_web has failed");
    stack.git.wait_check();
    assert_eq!((stack.revisions(), revisions.len()), (revisions.clone(), 3));
    assert_eq!(revisions[1], format!("2 Failed {crashing}"));
    stack.exec("web", "pidof httpd").ok();

    let tasks = stack.task_ids();
    for (script, reason) in [
        ("echo 'services: [' >compose.yaml", "compose.yaml"),
        ("echo 'services: {}' >compose.yaml", "no service"),
        ("echo 'services: {web: {image: $IMG-typo}}' >compose.yaml", "--registry-secret"),
        (
            "echo 'services: {web: {image: $IMG, volumes: [./site.conf:/etc/site:ro]}}' >compose.yaml",
            "./site.conf",
        ),
        ("rm compose.yaml", "no compose.yaml in the repository"),
    ] {
        stack.git.sh(script);
        stack.wait_commit(&stack.git.push(), "failed");
        assert_has(&stack.wait_state("failed"), &[reason]);
    }
    stack.sh("swarmctl stack sync broken").fails("compose.yaml");
    assert_eq!(stack.task_ids(), tasks);

    stack.wait_commit(&stack.push_version(2), "deployed");
    assert_eq!(stack.version(), "2");
    assert!(!stack.sh("swarmctl status || true").ok().contains("stack broken"));
    stack.remove();
}

pub fn a_change_by_hand_holds_the_commits_back_until_a_sync(lab: &Lab) {
    let stack = Followed::start(lab, "by-hand", WEB);
    stack.wait_commit(&stack.push_version(2), "deployed");

    for (version, (command, difference)) in (3..).zip([
        ("stack rollback by-hand", "rollback to 1"),
        ("service update --env-add N=9 by-hand_web", "by-hand_web"),
        ("service scale by-hand_web=2", "by-hand_web"),
        ("service rm by-hand_web", "service by-hand_web was removed"),
    ]) {
        stack.sh(&format!("swarmctl {command}")).ok();
        assert_has(&stack.wait_state("differs"), &[difference]);
        lab.host(1).wait_output("swarmctl status", "stack by-hand: differs from Git");

        let revisions = stack.revisions();
        stack.push_version(version);
        stack.git.wait_check();
        stack.sh("swarmctl stack sync --dry-run by-hand").prints("by-hand_web");
        assert_eq!(stack.revisions(), revisions, "after {command}");

        stack.sh("swarmctl stack sync by-hand 2>&1").prints(difference);
        stack.wait_state("deployed");
        lab.host(1).wait_running("by-hand_web", 1);
        assert_eq!(stack.version(), version.to_string());
    }

    stack.sh("swarmctl stack restart by-hand").ok();
    stack.wait_commit(&stack.push_version("later"), "deployed");
    stack.remove();
}

pub fn a_stack_restarts_and_rolls_back_without_its_server(lab: &Lab) {
    let mut stack = Followed::start(lab, "cut-off", WEB);
    stack.wait_commit(&stack.push_version(2), "deployed");

    stack.git.stop_server();
    assert_has(&stack.wait_state("unreadable"), &[&stack.git.url(), "Connection refused"]);
    lab.host(1).wait_output("swarmctl status", "stack cut-off: repository unreadable");
    stack.sh("swarmctl stack sync cut-off").fails("Connection refused");

    stack.sh("swarmctl stack restart cut-off; swarmctl stack rollback cut-off").ok();
    assert_eq!(stack.version(), "1");

    stack.git.start_server();
    stack.wait_state("differs");
    stack.sh("swarmctl stack sync cut-off").ok();
    assert_eq!(stack.version(), "2");
    stack.remove();
}

pub fn a_wrong_setting_is_named_and_changes_nothing(lab: &Lab) {
    let stack = Followed::start(lab, "mistyped", WEB);
    let source = || stack.sh("swarmctl stack follow ls --format json | grep mistyped").ok();
    let before = source();

    let url = stack.git.url();
    for (flags, error) in [
        (format!("--git {url}-old"), "mistyped-old"),
        ("--git /srv/git/shop".into(), "--git"),
        ("--git 'ext::sh -c id'".into(), "--git"),
        ("--git https://me:password@192.168.77.1/shop".into(), "--secret"),
        ("--branch mian".into(), "has no branch mian"),
        ("--tag main".into(), "has no tag main"),
        ("--path deploy".into(), "no folder deploy"),
        ("--path ../..".into(), "not a path inside the repository"),
        ("-c prod.yaml".into(), "prod.yaml"),
        ("--secret missing".into(), "secret \"missing\""),
        ("--every 100ms".into(), "1s to 24h"),
        ("--build-on nowhere".into(), "node \"nowhere\""),
    ] {
        stack.sh(&format!("swarmctl stack follow mistyped {flags}")).fails(error);
    }

    stack.sh("swarmctl stack follow unknown --branch main").fails("name one with --git");
    assert_eq!(source(), before);
    stack.remove();
}

pub fn a_forge_that_refuses_a_status_fails_no_deploy(lab: &Lab) {
    let stack = Followed::prepare(lab, "reported", WEB);
    let forge = Webhook::listen(lab.host(1), 8002);
    let first = stack.git.push();

    stack.sh("echo forge-token | swarmctl secret create reported_forge -").ok();
    let outside = "--commit-status gitea --forge-url http://192.168.77.1:8002 --forge-secret reported_forge";
    stack.follow(outside).fails("--allow-http");
    stack.follow(&format!("{outside} --allow-http --dry-run")).ok();

    stack
        .follow("--commit-status GitHub --forge-url http://127.0.0.1:8002 --forge-secret reported_forge")
        .ok();
    let request = forge.answer(&format!("/statuses/{first}"), "403 Forbidden");
    assert_has(&request.head, &["POST /api/v3/repos/reported/", "authorization: Bearer forge-token"]);

    wait("the problem", TIMEOUT, || {
        // The request may be repeated.
        _ = forge.answer_next("403 Forbidden");
        let status = lab.host(1).sh("swarmctl status").stdout;
        if status.contains("stack reported: commit status not sent") { Ok(()) } else { Err(status) }
    });
    stack.wait_commit(&first, "deployed");
    stack.remove();
}

pub fn a_commit_that_hangs_is_replaced_unless_it_migrates(lab: &Lab) {
    let never_healthy = WEB.replace("command: serve", "healthcheck: {test: 'false', start_period: 1h}");
    let migrating = format!(
        "{}\n      migrate: {{<<: *quick, restart: 'no', command: sleep 1000}}",
        WEB.replace("command: serve", "depends_on: {migrate: {condition: service_completed_successfully}}")
    );
    let stack = Followed::start(lab, "hanging", WEB);

    stack.set(&never_healthy);
    stack.wait_commit(&stack.git.push(), "deploying");
    stack.push_version(2);
    stack.sh("swarmctl stack sync hanging").ok();
    assert_eq!(stack.version(), "2");

    stack.set(&migrating);
    stack.git.push();
    lab.host(1).wait_running("hanging_migrate", 1);
    stack.push_version(3);
    lab.host(1).wait_output("swarmctl stack follow ls", "waits for the migration hanging_migrate");

    stack.sh("swarmctl stack sync --detach hanging").ok();
    stack.sh("swarmctl stack rollback --force hanging 2>&1").prints("gets no commits");
    stack.wait_state("differs");
    stack.git.wait_check();
    assert_eq!(stack.version(), "2");
    stack.remove();
}
