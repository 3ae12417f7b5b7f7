//! People and CI jobs use the swarm from other machines.

use e2e::{Host, Lab, Output, TIMEOUT, program, wait};

use crate::dashboard::swarm_and_laptop;

const PROJECT: &str = "
services:
  web:
    image: $IMG
    environment: { PASSWORD: hunter2 }
    ports: ['8080:80']
    secrets: [key]
    volumes: ['data:/data', './site:/site:ro']
    deploy: { update_config: { monitor: 1s } }
volumes: { data: {} }
secrets: { key: { environment: IMG } }
";

/// Runs a script on a machine that has no daemon, with the token in this file.
fn with_token(laptop: &Host, file: &str, script: &str) -> Output {
    laptop.sh(&format!("export SWARMCTL_HOST=https://192.168.77.11 SWARMCTL_TOKEN=$(cat {file})\n{script}"))
}

fn wait_audit(manager: &Host, entries: &[&str]) {
    wait(&format!("{entries:#?}"), TIMEOUT, || {
        let log = manager.sh("swarmctl audit --format '{{.Who}}|{{.From}}|{{.Action}}|{{.Target}}|{{.Result}}|{{.Detail}}'").ok();
        if entries.iter().all(|entry| log.contains(entry)) { Ok(()) } else { Err(log) }
    });
}

#[test]
fn the_audit_log_tells_questions_about_an_upgrade_from_attempts() {
    let lab = swarm_and_laptop("viewer-upgrade", 1, 0);
    let [manager, laptop] = [1, 2].map(|number| lab.host(number));
    manager.sh("swarmctl token create --role viewer ada >ada.token").ok();
    laptop.sh("touch swarmd-9.0.0-linux-amd64.deb; sha256sum *.deb >SHA256SUMS").ok();

    for (arguments, action) in [
        ("--status", "|swarm upgrade status|"),
        ("--dry-run .", "|swarm upgrade plan|"),
        ("--yes .", "|swarm upgrade|"),
    ] {
        with_token(laptop, "ada.token", &format!("swarmctl swarm upgrade {arguments}")).fails("role admin");
        wait_audit(manager, &[action]);
    }
}

#[test]
fn a_ci_job_deploys_one_stack_and_touches_nothing_else() {
    let lab = swarm_and_laptop("ci-token", 1, 0);
    let (h1, laptop) = (lab.host(1), lab.host(2));
    std::fs::write(lab.folder().join("compose.yaml"), PROJECT).unwrap();
    h1.sh("mkdir site; echo hello > site/index.html
           echo gold | swarmctl secret create vault -
           swarmctl service create -d --name bank $IMG
           swarmctl token create --role operator --stack shop --expires 30d ci > ci.token
           swarmctl token create --role viewer ada > ada.token")
        .ok();
    let ci = |script: &str| with_token(laptop, "ci.token", script);
    ci("swarmctl stack deploy shop; echo changed > site/index.html; swarmctl stack diff shop; swarmctl stack deploy shop").ok();
    ci("swarmctl stack rollback shop; swarmctl stack logs shop").prints("serving as");
    let seen = ci("for list in 'stack ls' 'stack ps shop' 'service ls' 'service stats' 'task ls' 'secret ls' 'network ls'; do swarmctl $list; done").ok();
    assert!(seen.contains("shop_key") && !seen.contains("bank") && !seen.contains("vault"), "{seen}");
    for (command, reason) in [
        ("stack deploy other", "outside of stack shop"),
        ("service rm bank", "no such service"),
        ("service create -d $IMG", "outside of stack shop"),
        ("service update -d --secret-add vault shop_web", "vault"),
        (
            "service update -d --mount-add type=bind,src=/,dst=/host shop_web",
            "has the host mount /, which needs the role admin",
        ),
        ("node update --availability drain h1", "outside of stack shop"),
        ("swarm join-token manager", "admin"),
        ("token create --role admin", "needs the role admin"),
        ("task exec shop_web id", "needs the role admin"),
        ("swarm leave --force", "no token allows"),
        ("ps", "use --host ssh://"),
    ] {
        ci(&format!("swarmctl {command}")).fails(reason);
    }
    lab.host(1).sh("swarmctl service create -d --name wiki --replicas 0 --route wiki.internal:80 $IMG").ok();
    ci("swarmctl service update -d --route-add wiki.internal/login:80 shop_web")
        .fails("another stack's host name");
    ci("sed 's/environment: IMG/external: true, name: vault/' compose.yaml > thief.yaml; swarmctl stack deploy -c thief.yaml shop")
        .fails("has the external secret vault");
    ci("swarmctl stack diff -c thief.yaml shop").fails("has the external secret vault");

    let seen = with_token(
        laptop,
        "ada.token",
        "swarmctl node ls; swarmctl node stats; swarmctl info; swarmctl service inspect --pretty shop_web",
    )
    .ok();
    assert!(seen.contains("PASSWORD=[hidden]") && !seen.contains("hunter2"), "{seen}");
    with_token(laptop, "ada.token", "swarmctl service scale bank=0").fails("needs the role operator");
    ci("swarmctl stack rm shop").ok();
    wait_audit(
        h1,
        &[
            "root|h1|secret create|vault|done|",
            "token ci|192.168.77.12|stack deploy|shop|done|revision 2",
            "token ci|192.168.77.12|access to a task or node|shop_web.1.",
            "token ada|192.168.77.12|service update|bank|refused|",
        ],
    );
    let secret = h1.sh("cut -d- -f4 ci.token").ok();
    assert!(!h1.read_log().contains(&secret));
}

#[test]
fn an_image_of_one_stack_leaves_the_registrys_image_to_the_others() {
    let lab = swarm_and_laptop("own-image", 1, 0);
    let h1 = lab.host(1);
    let as_stack = |stack: &str, script: &str| with_token(lab.host(2), &format!("{stack}.token"), script);
    let image_of = |stack: &str, name: &str| {
        let script = format!(
            "swarmctl service create -d --replicas 0 --name {stack}_{name} $IMG >&2
             swarmctl service inspect {stack}_{name} | jq -r '.[0].Spec.TaskTemplate.ContainerSpec.Image'"
        );
        as_stack(stack, &script).ok()
    };
    let push = || h1.sh("swarmctl image push --quiet --swarm --stack bank $IMG").ok();
    h1.sh(
        "for stack in bank shop; do swarmctl token create --role operator --stack $stack >$stack.token; done
           swarmctl image pull $IMG",
    )
    .ok();

    let pruned = h1.sh("swarmctl image prune --force");
    assert!(pruned.stderr.contains("no images to remove"), "{}", pruned.stderr);
    assert_eq!(pruned.ok(), "");

    let public = push();
    assert_eq!(image_of("shop", "first"), public);

    h1.sh("docker create --name draft $IMG; docker commit --change 'ENV OWNER=bank' draft $IMG").ok();
    let own = push();
    assert_ne!(own, public);
    assert_eq!(image_of("bank", "web"), own);
    assert_eq!(image_of("shop", "second"), public);

    for image in [&own, "--no-resolve-image $IMG"] {
        as_stack("shop", &format!("swarmctl service create -d --name shop_third {image}"))
            .fails("another stack's image");
    }
}

const PROJECT_WITH_AGENT: &str = "
services:
  web:
    image: $IMG
    environment: { WORD: $WORD }
    deploy: { update_config: { monitor: 1s } }
  agent:
    image: $IMG
    volumes: ['/etc:/host:ro']
    deploy: { update_config: { monitor: 1s } }
";

#[test]
fn a_token_works_beside_an_admins_service_and_the_audit_log_has_the_day() {
    let lab = swarm_and_laptop("beside", 1, 0);
    let h1 = lab.host(1);
    let ci = |script: &str| with_token(lab.host(2), "ci.token", script);
    std::fs::write(lab.folder().join("compose.yaml"), PROJECT_WITH_AGENT).unwrap();
    h1.sh("WORD=one swarmctl stack deploy shop").ok();
    let notes = h1
        .sh("swarmctl token create --role operator --stack shop --stack blog --allow-exec ci 2>&1 >ci.token")
        .ok();
    assert!(notes.contains("no stack blog yet") && !notes.contains("no stack shop"), "{notes}");

    ci("WORD=two swarmctl stack deploy shop").ok();
    ci("echo 'echo word $WORD' | swarmctl task exec -i shop_web sh").prints("word two");
    ci("swarmctl task exec shop_agent id").fails("the host mount /etc needs the role admin");
    ci("swarmctl task cp shop_web:/etc/hostname .").fails("needs the role admin");

    ci("echo x | swarmctl secret create blog_key -
        swarmctl service create -d --name blog_x --replicas 0 --secret blog_key --route blog.internal:80 $IMG")
        .ok();
    ci("swarmctl route ls").prints("blog.internal");
    wait("the internal CA", TIMEOUT, || {
        let root = ci("swarmctl route ca 2>&1 || true").ok();
        if root.contains("BEGIN CERTIFICATE") { Ok(()) } else { Err(root) }
    });

    h1.sh("swarmctl swarm join-token manager
           swarmctl swarm snapshot save --no-encryption state.snapshot
           docker service update -d --label-add a=b blog_x
           task=$(docker ps -q --filter name=shop_agent)
           docker exec $task env PGPASSWORD=hunter2 true
           docker cp compose.yaml $task:/
           docker kill $task")
        .ok();
    ci("swarmctl task exec shop_web true --password hunter2").ok();
    ci("swarmctl stack run --stack shop web true --token hunter2").ok();
    ci("swarmctl service update -d --entrypoint /missing --update-failure-action rollback shop_web").ok();
    wait_audit(
        h1,
        &[
            "stack deploy|shop|done|revision 2; shop_web changed: environment.WORD",
            "token ci|192.168.77.12|task exec|shop_web.1.",
            "root|h1|swarm join-token||done|read",
            "root|h1|swarm snapshot save||done",
            "root via Docker API|h1|service update|blog_x|done|deploy.labels",
            "|done|env PGPASSWORD=[hidden]",
            "|done|true --password [hidden]",
            "|done|true --token [hidden]",
            "|task cp|shop_agent.1.",
            "|task kill|shop_agent.1.",
            "token ci|192.168.77.12|service update|shop_web|failed|",
        ],
    );
}

#[test]
fn a_context_and_the_audit_log_outlive_a_manager_and_revocation_ends_streams() {
    let lab = swarm_and_laptop("contexts", 3, 0);
    let (h1, h2, laptop) = (lab.host(1), lab.host(2), lab.host(4));
    let ada = |script: &str| {
        laptop.sh(&format!("unset SWARMCTL_HOST; export XDG_CONFIG_HOME=$PWD/config\n{script}"))
    };
    h1.sh("swarmctl token create --role admin ada > ada.token; swarmctl token create --role viewer --expires 1ms > old.token").ok();
    with_token(laptop, "old.token", "swarmctl node ls").fails("unknown, revoked or expired");
    laptop.sh("sed -E 's/^(SWMAPI-1-).{8}/\\100000000/' ada.token > foreign.token").ok();
    with_token(laptop, "foreign.token", "swarmctl node ls").fails("so the token was not sent");

    ada("swarmctl context create prod --host https://192.168.77.11 --token-file ada.token; swarmctl context use prod").ok();
    ada("swarmctl context ls").prints("192.168.77.13:2377");
    ada("swarmctl service create --detach --name web --constraint node.hostname==h2 $IMG").ok();
    let task = &h1.wait_running("web", 1)[0].id;
    ada("swarmctl task exec web echo 'a\x1b[2J'").ok();
    h1.sh(&format!("docker exec {task} echo far")).ok();
    h2.sh(&format!("docker exec {task} echo near; docker service update -d --label-add a=b web")).ok();
    wait_audit(
        h2,
        &[
            &format!(r"token ada|192.168.77.14|task exec|web.1.{task}|done|echo 'a\u{{1b}}[2J'"),
            "|done|echo far",
            &format!("node h2|h2|task exec|web.1.{task}|done|echo near"),
            "Docker API|h2|service update|web|done|",
            "anonymous|192.168.77.12|swarm join||done|manager",
        ],
    );

    ada("swarmctl network create --driver overlay last").ok();
    h1.disconnect();
    wait("another leader", TIMEOUT, || {
        Some(h2.sh("swarmctl node ls --consistency linearizable")).filter(Output::succeeded).ok_or("none")
    });
    ada("swarmctl audit --tail 1").prints("network create");
    std::thread::scope(|scope| {
        let logs = scope.spawn(|| ada("swarmctl service logs --follow web > followed"));
        let exec = scope.spawn(|| ada("swarmctl task exec web sh -c 'echo inside; sleep 1d' > entered"));
        h2.sh("until grep -qs serving followed && grep -qs inside entered; do sleep 0.1; done; swarmctl token revoke ada").ok();
        logs.join().unwrap().fails("revoked");
        assert!(!exec.join().unwrap().succeeded());
    });
    ada("swarmctl node ls").fails("revoked");
    ada("swarmctl context rm prod; swarmctl context ls").prints("default *");
    h1.reconnect();
}

#[test]
fn the_processes_of_a_token_end_with_it() {
    let lab = Lab::swarm("execs of tokens", 1, 1);
    let manager = lab.host(1);
    manager
        .sh("swarmctl service create --name web --constraint node.role==worker $IMG
             swarmctl token create --role operator --allow-exec ci >ci.token
             swarmctl token create --role admin ada >ada.token
             swarmctl token create --role admin stays >stays.token")
        .ok();
    let wait_sleeping = |expected: &str| {
        manager.wait_output(
            "swarmctl task exec web ps | grep -o 'sleep 100[0-9]$' | cut -c 10 | sort | xargs",
            expected,
        );
    };
    let start = |token: &str, number: u8| {
        // The job outlives its shell, in a process group of its own.
        let exec =
            format!("swarmctl task exec -t web sh -c 'set -m; trap \"\" HUP; sleep 100{number} >&- 2>&- &'");
        with_token(manager, &format!("{token}.token"), &exec).ok();
    };

    manager.sh("swarmctl token create --role admin --expires 20s brief >brief.token").ok();
    for (token, number) in [("brief", 1), ("ci", 2), ("ada", 3), ("stays", 4)] {
        start(token, number);
    }
    let daemon = "swarmctl task exec web sh -c 'setsid sleep 1005 >/dev/null 2>&1 & sleep 1'";
    with_token(manager, "ci.token", daemon).ok();
    wait_sleeping("1 2 3 4 5");
    wait_sleeping("2 3 4 5");

    manager.sh("swarmctl token revoke ci").ok();
    wait_sleeping("3 4");

    lab.host(2).kill();
    manager.sh("swarmctl token revoke ada").ok();
    lab.host(2).start();
    wait_sleeping("4");
}

#[test]
fn ssh_reaches_the_swarm_and_the_engine_of_a_machine() {
    let lab = swarm_and_laptop("ssh", 1, 0);
    let (h1, laptop) = (lab.host(1), lab.host(2));
    let _server = start_sshd(&lab);
    let remote = |socket: &str, script: &str| {
        laptop.sh(&format!(
            "export PATH=$PWD/bin:$PATH SWARMCTL_HOST=ssh://root@{}:2222{socket}\n{script}",
            h1.addr()
        ))
    };
    let socket = h1.socket().replace("unix://", "");
    remote(&socket, "swarmctl node ls").prints("Leader");
    remote(&socket, "head -c 3000000 /dev/urandom > sent; swarmctl run -i --rm $IMG cat < sent | cmp - sent")
        .ok();
    remote("/no/such.sock", "swarmctl node ls").fails("cannot reach the daemon on root@192.168.77.11:2222");
}

/// `ssh` has no variable for its configuration, so a script in `bin` names the key.
fn start_sshd(lab: &Lab) -> impl Drop {
    let (host, binaries) = (lab.host(1), program("swarmctl").replace("/swarmctl", ""));
    host.sh(&format!(
        r#"mkdir -p bin /run/sshd; ssh-keygen -q -t ed25519 -N '' -f key
           printf '%s\n' 'Port 2222' "HostKey $PWD/key" "AuthorizedKeysFile $PWD/key.pub" 'StrictModes no' 'PidFile none' \
               'ForceCommand echo Welcome; PATH={binaries}; eval "$SSH_ORIGINAL_COMMAND"' > sshd_config
           echo "* $(cat key.pub)" > known_hosts
           printf '#!/bin/sh\nexec /usr/bin/ssh -F none -i key -o UserKnownHostsFile=known_hosts "$@"' > bin/ssh; chmod +x bin/ssh"#
    ))
    .ok();
    let config = format!("{}/sshd_config", lab.folder().display());
    let server = host.start_program("sh", &["-c", "exec /usr/sbin/sshd -D -e -f $0", &config]);
    wait("sshd", TIMEOUT, || host.in_netns(|| std::net::TcpStream::connect("127.0.0.1:2222")));
    server
}
