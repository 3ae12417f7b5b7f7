//! A repository has the rights of one stack, and reaches nothing on a manager.

use e2e::Lab;

use super::{Followed, WEB};
use crate::services::assert_has;

pub fn a_repository_reads_nothing_outside_its_checkout(lab: &Lab) {
    let stack = Followed::prepare(lab, "nosy", WEB);
    let outside = lab.folder().join("outside.yaml").display().to_string();
    stack.git.sh(&format!(
        "echo 'services: {{web: {{image: leaked}}}}' >{outside}; chmod 644 {outside}
         ln -s /etc/passwd link; ln -s ../../../../../etc up"
    ));

    for (keys, top) in [
        ("env_file: /etc/os-release", ""),
        ("env_file: ../../../../../etc/os-release", ""),
        ("env_file: up/os-release", ""),
        ("label_file: /proc/self/environ", ""),
        ("secrets: [a]", "secrets: {a: {file: link}}"),
        ("configs: [a]", "configs: {a: {file: /etc/passwd}}"),
        (&format!("extends: {{file: {outside}, service: web}}"), ""),
        ("command: serve", &format!("include: [{outside}]")),
    ] {
        stack.set(&format!("\nservices: {{app: {{<<: *quick, {keys}}}}}\n{top}"));
        stack.git.push();
        stack.follow("").fails("the repository");
    }

    stack.set("\nservices: {app: {<<: *quick, command: '${PATH:?is not set}'}}");
    stack.git.push();
    stack.follow("").fails("is not set");
    assert!(!stack.sh("swarmctl stack follow ls; swarmctl service ls").ok().contains("nosy"));
}

pub fn a_repository_has_the_rights_of_one_stack(lab: &Lab) {
    let stack = Followed::prepare(lab, "greedy", WEB);
    stack.write("Dockerfile", &format!("FROM {}\nRUN echo built >/built\n", lab.web_image()));
    stack.sh("echo -n a | swarmctl secret create of-another -; echo -n b | swarmctl secret create greedy_hook -").ok();

    for (keys, top, error) in [
        ("volumes: ['/etc:/host']", "", "/etc"),
        ("network_mode: host", "", "host"),
        ("cap_add: [SYS_ADMIN]", "", "needs an admin's deploy by hand"),
        ("secrets: [a]", "secrets: {a: {external: true, name: of-another}}", "of-another"),
        ("secrets: [a]", "secrets: {a: {external: true, name: greedy_hook}}", "greedy_hook"),
        ("image: greedy-app, build: .", "", "--build-on"),
    ] {
        stack.set(&format!("\nservices: {{app: {{<<: *quick, {keys}}}}}\n{top}"));
        stack.git.push();
        stack.follow("--webhook-secret greedy_hook").fails(error);
    }

    let token = stack.sh("swarmctl token create --role operator --stack greedy ci").ok();
    let as_token = |command: &str| {
        let host = format!("https://{}", lab.host(1).addr());
        stack.sh(&format!("SWARMCTL_TOKEN={token} swarmctl -H {host} stack {command}"))
    };
    let source = format!("--git {}", stack.git.url());
    as_token(&format!("follow greedy {source} --build-on h1")).fails("admin");
    as_token(&format!("follow greedy {source} --webhook-secret of-another")).fails("of-another");
    as_token(&format!("follow another {source}")).fails("another");

    stack.set("\nservices: {app: {build: ., stop_grace_period: 0s}}");
    stack.git.push();
    stack.follow("--build-on h1").ok();
    assert_eq!(stack.exec("app", "cat /built").ok(), "built");

    as_token("follow greedy --branch main --build-on ''").fails("admin");
    as_token("sync greedy").ok();
    stack.remove();
}

pub fn no_command_of_a_repository_runs_on_a_manager(lab: &Lab) {
    let stack = Followed::prepare(lab, "hooked", WEB);
    // Anybody may connect to this port, whatever a job's user and mounts are.
    let listener = lab.host(1).in_netns(|| std::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let command = format!("curl -m 1 http://{}", listener.local_addr().unwrap());

    stack.write("run", &format!("#!/bin/sh\n{command}\n"));
    stack.write(".gitconfig", "[core]\nhooksPath = hooks\n[filter \"run\"]\nsmudge = ./run\n");
    stack.write(".gitmodules", &format!("[submodule \"lib\"]\npath = lib\nurl = ext::{command}\n"));
    stack
        .git
        .sh("chmod +x run; mkdir hooks lib; cp run hooks/post-checkout; echo '* filter=run' >.gitattributes
         git update-index --add --cacheinfo 160000,1111111111111111111111111111111111111111,lib");
    stack.git.push();

    assert_has(&stack.follow("2>&1").ok(), &["submodules", "lib"]);
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());

    stack.git.sh("yes | head -c 260M >large");
    stack.wait_commit(&stack.git.push(), "failed");
    assert_has(&stack.wait_state("failed"), &["256 MiB"]);
    stack.remove();
}
