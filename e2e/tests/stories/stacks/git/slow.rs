//! Sources with a real forge, with a private registry, and with managers that die.

use e2e::git::Gitea;
use e2e::registry::{Options, PASSWORD, USER};
use e2e::{Host, Lab, TIMEOUT, quoted, wait};
use serde_json::{Value, json};

use super::{Followed, WEB, wait_source};
use crate::services::assert_has;
use crate::swarm::notifications::webhook::Webhook;

const OK: &str = "200 OK";

/// Lets Gitea send the pushes to `host`, signed with the secret `hook`.
fn add_webhook(gitea: &Gitea<'_>, host: &Host, stack: &str) {
    let url = format!("https://{}:8443/hooks/{stack}", host.addr());
    let config = json!({ "url": url, "content_type": "json", "secret": "signed" });
    let hook = json!({ "type": "gitea", "active": true, "events": ["push"], "config": config });
    gitea.call("POST", &format!("repos/tester/{stack}/hooks"), &hook);
}

#[track_caller]
fn wait_status(gitea: &Gitea<'_>, stack: &str, commit: &str, state: &str) {
    wait(&format!("the status {state}"), 2 * TIMEOUT, || {
        let statuses = gitea.call("GET", &format!("repos/tester/{stack}/statuses/{commit}"), &Value::Null);
        let is_set = statuses[0]["status"] == state && statuses[0]["context"] == format!("swarmd/{stack}");
        if is_set { Ok(()) } else { Err(statuses) }
    });
}

#[test]
fn gitea_is_followed_over_https_and_hears_the_results_of_its_webhooks() {
    let lab = Lab::swarm("gitea-https", 2, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let gitea = Gitea::start(&lab);
    let stack = Followed::prepare(&lab, "shop", WEB);
    let url = gitea.host(&stack.git);
    let first = stack.git.push();

    let token = gitea.token("first");
    let receiver = Webhook::listen(h1, 8001);
    h1.sh(&format!(
        "echo {token} | swarmctl secret create token -; echo wrong | swarmctl secret create wrong -
         echo signed | swarmctl secret create hook -; swarmctl dashboard --listen 0.0.0.0:8443
         swarmctl notify add --delay 1s ops http://{}:8001/",
        h1.addr()
    ))
    .ok();

    let follow = |flags: &str| h1.sh(&format!("swarmctl stack follow shop --git {url} --every 1h {flags}"));
    let trusted = format!("--ca-file {}", gitea.ca().display());
    follow("--secret token").fails("--ca-file");
    follow(&trusted).fails("--secret");
    follow(&format!("{trusted} --secret wrong")).fails("check the secret wrong");
    follow(&format!("{trusted} --secret token --webhook-secret hook --commit-status gitea")).ok();
    wait_status(&gitea, "shop", &first, "success");

    // Only a webhook can be this quick. It arrives at a manager that does not lead.
    add_webhook(&gitea, h2, "shop");
    let second = stack.push_version(2);
    receiver.answer(&format!("commit {} is deployed", &second[..8]), OK);
    wait_status(&gitea, "shop", &second, "success");
    assert_eq!(stack.version(), "2");

    other_forges_are_heard_and_strangers_are_not(h1);
    assert_eq!(stack.revisions().len(), 2);

    stack.edit("compose.yaml", "serve", "'false'");
    let bad = stack.git.push();
    assert_has(&receiver.answer(&bad[..8], OK).body, &["commit_failed"]);
    wait_status(&gitea, "shop", &bad, "failure");

    // Nobody answers the notifications any more.
    drop(receiver);
    h1.sh("swarmctl stack follow shop --every 1s").ok();
    stack.wait_commit(&stack.push_version(3), "deployed");

    an_expired_token_is_reported_once(&gitea, h1);
    stack.wait_commit(&stack.push_version(4), "deployed");

    for host in lab.hosts() {
        assert!(!host.read_log().contains(&token));
        assert_eq!(host.files_containing(&token), [""; 0]);
    }
}

fn an_expired_token_is_reported_once(gitea: &Gitea<'_>, host: &Host) {
    let receiver = Webhook::listen(host, 8001);
    let next_message =
        || -> Value { serde_json::from_str(&receiver.answer("repository_unreadable", OK).body).unwrap() };

    gitea.call("DELETE", "users/tester/tokens/first", &Value::Null);
    assert_has(&next_message()["Problems"].to_string(), &["check the secret token"]);

    host.sh(&format!("echo {} | swarmctl secret update token -", gitea.token("second"))).ok();
    assert_has(&next_message()["Resolved"].to_string(), &["repository_unreadable"]);
}

fn other_forges_are_heard_and_strangers_are_not(host: &Host) {
    let post = |stack: &str, header: &str| {
        let url = format!("https://{}:8443/hooks/{stack}", host.addr());
        host.sh(&format!(
            "curl -sk --noproxy '*' -o /dev/null -w '%{{http_code}}' -H \"{header}\" -d {{}} {url}"
        ))
        .ok()
    };
    let signature =
        |key: &str| host.sh(&format!("printf {{}} | openssl dgst -sha256 -hmac {key} -r | cut -c-64")).ok();

    assert_eq!(post("shop", &format!("X-Hub-Signature-256: sha256={}", signature("signed"))), "202");
    assert_eq!(post("shop", &format!("X-Forgejo-Signature: {}", signature("signed"))), "202");
    assert_eq!(post("shop", "X-Gitlab-Token: signed"), "202");

    assert_eq!(post("shop", "X-Gitea-Event: push"), "403");
    assert_eq!(post("shop", &format!("X-Gitea-Signature: {}", signature("guessed"))), "403");
    assert_eq!(post("other", "X-Gitlab-Token: signed"), "403");
}

#[test]
fn gitea_is_followed_over_ssh_with_a_known_host_key() {
    let lab = Lab::swarm("gitea-ssh", 1, 0);
    let h1 = lab.host(1);
    let gitea = Gitea::start(&lab);
    let stack = Followed::prepare(&lab, "shop", WEB);
    gitea.host(&stack.git);
    stack.git.push();

    h1.sh("for key in known unknown; do ssh-keygen -q -t ed25519 -N '' -f $key; swarmctl secret create $key $key; done").ok();
    let key = json!({ "title": "swarm", "key": h1.sh("cat known.pub").ok(), "read_only": true });
    gitea.call("POST", "repos/tester/shop/keys", &key);

    let url = gitea.ssh_url(&stack.git);
    let follow = |flags: &str| h1.sh(&format!("swarmctl stack follow shop --git {url} --every 1s {flags}"));
    let host_key = format!("--host-key {}", quoted(&gitea.host_keys()));
    follow("--secret known").fails("--host-key");
    follow("--secret known --host-key \"$(cat unknown.pub)\"").fails("host key is not among the known");
    follow(&format!("--secret unknown {host_key}")).fails("check the secret unknown");
    assert!(!h1.sh("swarmctl stack follow ls").ok().contains("shop"));

    follow(&format!("--secret known {host_key}")).ok();
    stack.wait_commit(&stack.push_version(2), "deployed");
    assert_eq!(stack.version(), "2");
    assert_eq!(h1.files_containing(&h1.sh("sed -n 4p known").ok()), [""; 0]);
}

#[test]
fn gitea_is_a_stack_of_the_swarm_that_follows_it() {
    let lab = Lab::swarm("gitea-stack", 1, 0);
    let h1 = lab.host(1);
    let project = format!(
        "
        services:
          web:
            image: {}
            command: [sh, -ec, 'cp -n /etc/app.ini .; . /etc/start']
            working_dir: /data
            environment: [N=1]
            ports: ['3000:3000']
            volumes: ['data:/data', './app.ini:/etc/app.ini:ro', './start:/etc/start:ro']
            healthcheck: {{test: 'wget -qO- 127.0.0.1:3000/api/healthz', interval: 1s, start_period: 2m}}
        volumes: {{data: {{}}}}",
        lab.gitea_image()
    );
    let stack = Followed::prepare(&lab, "forge", &project);
    stack.write("app.ini", Gitea::SETTINGS);
    stack.write("start", Gitea::START);
    h1.sh_within(4 * TIMEOUT, "cd forge; swarmctl stack deploy").ok();

    let gitea = Gitea::at(&lab, &format!("http://{}:3000", h1.addr()));
    let url = gitea.host(&stack.git);
    stack.git.push();
    let task = stack.task("web").id;
    h1.sh(&format!(
        "echo {} | swarmctl secret create token -
         swarmctl stack follow forge --git {url} --secret token --commit-status gitea --every 1s",
        gitea.token("swarm")
    ))
    .ok();
    assert_eq!(stack.task("web").id, task);

    // Each of these commits stops the server from which it has come.
    stack.edit("compose.yaml", "N=1", "N=2");
    let good = stack.git.push();
    stack.wait_commit(&good, "deployed");
    assert_eq!(stack.version(), "2");
    wait_status(&gitea, "forge", &good, "success");

    stack.write("start", "exit 1");
    let bad = stack.git.push();
    stack.wait_commit(&bad, "failed");
    wait_status(&gitea, "forge", &bad, "failure");
}

#[test]
fn the_stack_ends_on_the_newest_commit_when_the_leader_dies() {
    let lab = Lab::swarm("git-leader", 3, 1);
    // A task on the dead leader would hold its rollout up for so long that the next commit replaces it.
    lab.host(1).sh("for node in h1 h2 h3; do swarmctl node update --availability drain $node; done").ok();
    let stack = Followed::start(&lab, "shop", WEB);
    let leader = || {
        let node = wait("a leader", TIMEOUT, || {
            lab.host(1)
                .nodes()
                .into_iter()
                .find(|node| node.manager_status == "Leader")
                .ok_or("there is none")
        });
        lab.host_named(&node.hostname)
    };
    let survivor = |dead: &Host| lab.hosts().iter().find(|host| host.name() != dead.name()).unwrap();

    let dead = leader();
    let mut newest = String::new();
    stack.sh("swarmctl stack follow shop --every 1h").ok();
    stack.git.while_server_hangs(|| {
        stack.push_version(2);
        stack.sh("swarmctl stack sync --detach shop").ok();
        stack.git.wait_connection();
        dead.kill();
        newest = stack.push_version(3);
    });
    wait_source(survivor(dead), "shop", &format!("{newest} deployed"));
    dead.start();
    dead.wait_nodes(4);
    assert_eq!((stack.version(), stack.revisions().len()), ("3".into(), 2));

    let dead = leader();
    stack.edit("compose.yaml", "monitor: 1s", "monitor: 10s");
    stack.edit("compose.yaml", "N=3", "N=4");
    let rolling = stack.git.push();
    stack.sh("swarmctl stack sync --detach shop").ok();
    stack.wait_commit(&rolling, "deploying");
    dead.kill();
    let newest = stack.push_version(5);

    wait_source(survivor(dead), "shop", &format!("{newest} deployed"));
    dead.start();
    dead.wait_nodes(4);
    assert_eq!(stack.revisions()[2..], [format!("3 Deployed {rolling}"), format!("4 Deployed {newest}")]);
}

#[test]
fn a_fix_replaces_a_commit_that_hangs_by_itself() {
    let lab = Lab::swarm("git-hanging", 1, 0);
    let stack = Followed::start(&lab, "shop", WEB);

    stack.set(&WEB.replace("command: serve", "healthcheck: {test: 'false', start_period: 1h}"));
    stack.wait_commit(&stack.git.push(), "deploying");
    stack.wait_commit(&stack.push_version(2), "deployed");
    assert_eq!(stack.version(), "2");
}

#[test]
fn a_worker_pulls_a_private_image_with_the_login_of_the_source() {
    let lab = Lab::swarm("git-registry", 1, 1);
    let registry = lab.second_registry(Options { tls: true, password: true });
    lab.host(1).trust(&registry);
    lab.host(2).trust(&registry);
    lab.publish_web("private", "1");

    let on_worker = "deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}";
    let text = format!("\nservices: {{web: {{<<: *quick, profiles: [live], {on_worker}}}}}");
    let stack = Followed::prepare(&lab, "shop", &text);
    stack.write("live.env", &format!("IMG={}\n", registry.image("private")));
    stack.git.push();

    let store_login = |verb: &str, password: &str| {
        let config = json!({ "auths": { registry.address(): { "username": USER, "password": password } } });
        stack.sh(&format!("echo '{config}' | swarmctl secret {verb} shop_pull -")).ok();
    };
    let project = "--profile live --env-file live.env";
    stack.follow(project).fails("--registry-secret");
    store_login("create", "expired");
    stack.follow(&format!("{project} --registry-secret shop_pull")).fails("--registry-secret");

    store_login("update", PASSWORD);
    stack.follow(&format!("{project} --registry-secret shop_pull")).ok();
    assert_eq!(stack.variable("web", "VERSION"), "1");

    lab.publish_web("private", "2");
    assert_has(&stack.sh("swarmctl stack outdated shop").ok(), &["shop_web"]);
}
