//! Secrets and configs.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has, start_service, wait_lines, wait_lines_ignoring};

pub fn a_secret_is_a_file_or_a_variable_and_on_no_disk(lab: &Lab) {
    let create = r#"printf pw-%s 17 | swarmctl secret create db -
        printf 'url={{secret "pass"}}@{{.Service.Name}}' | docker config create --template-driver golang url -"#;
    lab.host(1).sh(create).ok();
    let arguments = format!(
        r#"--constraint node.hostname==h3 --read-only {QUICK} --config url \
            --secret source=db,env=DB_PASSWORD --secret source=db,target=pass,uid=7,gid=8,mode=0440 \
            --health-cmd 'test -n "$DB_PASSWORD"' --health-start-period 1h --health-start-interval 200ms \
            $IMG sh -c 'echo $DB_PASSWORD | wc -c; stat -c "%u %g %a" /run/secrets/pass; sleep 1d'"#
    );
    start_service(lab, "hidden", 1, &arguments);

    let inspect = "swarmctl service inspect hidden; swarmctl secret inspect db; docker secret inspect db
        docker inspect $(swarmctl service ps -q hidden)";
    let shown = lab.host(1).sh(inspect);
    assert!(!shown.ok().contains("pw-17"));
    wait_lines(lab, "hidden", &["6", "7 8 440"]);
    let inside = lab.host(1).sh("swarmctl task exec hidden -- sh -c 'echo $DB_PASSWORD; cat /url'").ok();
    assert_eq!(inside, "pw-17\nurl=pw-17@hidden");

    // Other file systems, such as the task's tmpfs, are left out.
    let on_disk = lab
        .host(1)
        .sh("find h1 h2 h3 -xdev -type f -size -100M -exec grep -laF pw-17 {} + 2>/dev/null || true");
    assert_eq!(on_disk.ok(), "");
    assert!(lab.hosts().iter().all(|host| !host.read_log().contains("pw-17")));
    assert_has(&lab.host(1).sh("swarmctl secret rm db").refused(), &["db", "hidden"]);
    lab.host(1).sh("swarmctl service rm hidden; swarmctl secret rm db; docker config rm url").ok();
}

pub fn services_follow_a_new_version_and_roll_back_with_it(lab: &Lab) {
    let read =
        |service: &str| lab.host(1).sh(&format!("swarmctl task exec {service} -- cat /run/secrets/key")).ok();
    let first = lab.host(1).sh("printf one | swarmctl secret create key -").ok();
    start_service(lab, "follows", 1, &format!("--secret key {QUICK} $IMG sleep 1d"));
    start_service(lab, "stays", 1, &format!("--secret source=key,follow=false {QUICK} $IMG sleep 1d"));
    lab.host(1).sh("docker service update --detach --label-add a=b stays").ok();

    lab.host(1).sh("printf two | swarmctl secret update key -").ok();
    assert_eq!([read("follows"), read("stays")], ["two", "one"]);
    lab.host(1).sh("swarmctl service rollback follows").ok();
    assert_eq!(read("follows"), "one");

    let labelled = "swarmctl secret update --label-add prune=key key >&2; swarmctl secret ls -f label=prune --format '{{.Name}}'";
    assert_eq!(lab.host(1).sh(labelled).ok(), "key");
    lab.host(1).sh("swarmctl service rm follows stays").ok();
    wait("the first version to be deleted", TIMEOUT, || {
        let (status, _) = lab.host(1).request(&format!("GET /secrets/{first}"), "");
        if status == 404 { Ok(()) } else { Err(status) }
    });
    assert_has(&lab.host(1).sh("swarmctl secret prune --force --filter label=prune").ok(), &["key"]);
}

pub fn a_version_that_breaks_a_service_fails_the_command(lab: &Lab) {
    let create = format!(
        "echo good | swarmctl config create checked -
        swarmctl service create --name picky --config checked {QUICK} --update-monitor 1h --update-failure-action rollback \
            --rollback-monitor 1s --detach $IMG sh -c 'grep good /checked && sleep 1d'"
    );
    lab.host(1).sh(&create).ok();
    lab.host(1).wait_running("picky", 1);
    let failed = lab.host(1).sh("echo bad | swarmctl config update checked -");
    assert_eq!(failed.code, 1, "{failed}");
    assert_has(&failed.stderr, &["picky", "rolled back"]);
    assert_eq!(lab.host(1).sh("swarmctl task exec picky -- cat /checked").ok(), "good");
    lab.host(1).sh("swarmctl service rm picky").ok();
}

pub fn secrets_that_change_together_go_back_together(lab: &Lab) {
    let create = "for part in left right; do printf old | swarmctl secret create $part -; done
        swarmctl service create -d --name pair --secret left --secret right --stop-grace-period 0s --update-monitor 1h \
            --rollback-monitor 1s $IMG sleep 1d";
    lab.host(1).sh(create).ok();
    lab.host(1).wait_running("pair", 1);
    let change = "for part in left right; do printf new | swarmctl secret update --detach $part - >&2; done
        swarmctl service rollback -q pair >&2
        swarmctl task exec pair -- cat /run/secrets/left /run/secrets/right";
    assert_eq!(lab.host(1).sh(change).ok(), "oldold");
    lab.host(1).sh("swarmctl service rm pair").ok();
}

pub fn a_stack_gets_the_new_content_of_its_files(lab: &Lab) {
    let deploy = |content: &str| {
        let script = format!(
            r#"echo {content} > token
            APP="image: $IMG, stop_grace_period: 0s, command: [sh, -c, 'echo \$\$TOKEN {content}; sleep 1d'],
                secrets: [{{source: token, target: 'env:TOKEN'}}]"
            echo "{{version: '3.8', secrets: {{token: {{file: token}}}}, services: {{
                app: {{$APP, deploy: {{update_config: {{monitor: 1h}}}}}},
                pinned: {{$APP, deploy: {{labels: {{swarmd.pinned-secrets: files_token}}}}}}}}}}" > files.yml
            docker stack deploy -c files.yml files"#
        );
        lab.host(1).sh(&script).ok();
    };
    deploy("old");
    wait_lines(lab, "files_app", &["old old"]);
    wait_lines(lab, "files_pinned", &["old old"]);
    deploy("new");
    // Docker's client updates the secret and the service in two requests. A task may start between them.
    let in_between = "new old";
    wait_lines_ignoring(lab, "files_app", &["new new", "old old"], &[in_between]);
    wait_lines(lab, "files_pinned", &["old new", "old old"]);
    lab.host(1).sh("swarmctl service update --detach --rollback files_app").ok();
    wait_lines_ignoring(lab, "files_app", &["new new", "old old", "old old"], &[in_between]);
    lab.host(1).sh("docker stack rm files").ok();
}

pub fn wrong_secrets_are_refused(lab: &Lab) {
    for (line, words) in [
        ("head -c 512001 /dev/zero | swarmctl secret create large -", &["500 KiB"][..]),
        ("echo a | swarmctl secret create a/b -", &["a/b"]),
        ("echo a | swarmctl config create --template-driver jinja a -", &["jinja", "golang"]),
        ("swarmctl service create --secret nothing $IMG", &["nothing"]),
        ("swarmctl service create --secret source=a,mode=rw $IMG", &["--secret", "mode"]),
    ] {
        assert_has(&lab.host(1).sh(line).refused(), words);
    }
}

pub fn a_line_break_at_the_end_of_a_secret_gets_a_hint(lab: &Lab) {
    assert_has(
        &lab.host(1).sh("echo pw | swarmctl secret create echoed - 2>&1").ok(),
        &["line break", "printf"],
    );
    let create =
        "swarmctl service create -d --name echoed --replicas 0 --secret source=echoed,env=PW $IMG 2>&1";
    assert_has(&lab.host(1).sh(create).ok(), &["line break, and so does the environment variable PW"]);
    lab.host(1).sh("swarmctl service rm echoed; swarmctl secret rm echoed").ok();
}
