//! The secrets and configs of routes, from their first deploy to their removal.

use e2e::Lab;

use super::{curl, wait_output, wait_proxies};

const STACK: &str = r#"
services:
  web:
    image: ${IMG}
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1s}}
    x-swarmd:
      routes:
        - down.shop.test:80,tls=default,maintenance=config:page
        - route: "*:80"
          basic-auth: secret:users
          response-header: {Cache-Control: "no-store, private"}
secrets:
  users: {file: users}
configs:
  page: {content: Back at noon}
"#;

const BLOG: &str = r#"
services:
  site:
    image: ${IMG}
    deploy: {update_config: {monitor: 1s}}
    x-swarmd: {routes: ["blog.test:80,tls=none"]}
  old:
    image: ${IMG}
    entrypoint: [sleep, "999"]
    stop_grace_period: 3s
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
    x-swarmd: {routes: ["blog.test/admin:80,tls=none,allow=::1"]}
volumes:
  data:
"#;

const NEW_CERTIFICATE: &str = "
    openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out root.pem \
        -subj /CN=shop -addext 'subjectAltName=DNS:*.shop.test' 2>/dev/null
    cat key.pem root.pem >bundle.pem";

#[test]
fn routes_follow_their_secrets_without_restarting_a_task() {
    let lab = Lab::swarm("route secrets", 1, 0);
    let h1 = lab.host(1);
    std::fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();

    h1.sh(NEW_CERTIFICATE).ok();
    h1.sh("echo ann:$(openssl passwd -apr1 first) >users
           swarmctl secret create star bundle.pem
           swarmctl swarm update --default-certificate secret:star
           swarmctl stack deploy -c compose.yaml shop")
        .ok();
    let task = h1.wait_running("shop_web", 1).remove(0);
    wait_login(&lab, "first", "HTTP/2 200");
    wait_output("Back at noon", || curl(&lab, h1, "https://down.shop.test"));
    h1.sh("swarmctl route ls").prints("basic-auth");

    maintenance_outlasts_a_deploy(&lab);
    files_in_use_cannot_be_broken(&lab);
    new_versions_take_effect(&lab);
    dockers_client_keeps_the_options(&lab);

    h1.sh(&format!("kill -9 {}", wait_proxies(h1, 1)[0])).ok();
    wait_login(&lab, "second", "no-store, private");

    h1.sh("swarmctl service update -d --route-add '*:80,compress' shop_web 2>&1")
        .prints("without basic-auth");
    h1.sh("swarmctl secret rm shop_users").ok();
    h1.sh("swarmctl service rollback -d shop_web").fails("shop_users");
    assert_eq!(h1.wait_running("shop_web", 1)[0].id, task.id);

    removals_open_no_site_silently(&lab);
}

#[test]
fn a_path_stays_protected_while_a_token_renames_its_service() {
    let lab = Lab::swarm("protected rename", 1, 0);
    let h1 = lab.host(1);
    std::fs::write(lab.folder().join("compose.yaml"), BLOG).unwrap();
    h1.sh("swarmctl stack deploy -c compose.yaml blog
           swarmctl token create --role operator --stack blog >token
           sed -i 's/old:/new:/' compose.yaml")
        .ok();
    wait_output("403", || curl(&lab, h1, "-i http://blog.test/admin"));

    let manager = h1.addr();
    let deploy = "deploy --prune -c compose.yaml";
    for command in [deploy, "rollback", &format!("{deploy} --checkpoint")] {
        let statuses = h1.sh(&format!(
            "swarmctl -H https://{manager} --token-file token stack {command} blog >&2 &
             while kill -0 $! 2>/dev/null; do
                 curl -s --noproxy '*' -H 'Host: blog.test' -o /dev/null -w '%{{http_code}}\\n' {manager}/admin
             done | sort -u
             wait $!"
        ));
        assert_eq!(statuses.ok(), "403", "{command}");
    }
}

fn maintenance_outlasts_a_deploy(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh("swarmctl route maintenance on --page shop_page '*'").prints("is in maintenance");
    wait_login(lab, "first", "Back at noon");

    h1.sh("sed -i 's/deploy: {/&labels: [release=2], /' compose.yaml
           swarmctl stack deploy -c compose.yaml shop 2>&1")
        .prints("* stays in maintenance");
    h1.sh("swarmctl route inspect '*'").prints("shop_page");

    h1.sh("swarmctl route maintenance off '*'").ok();
    wait_login(lab, "first", "HTTP/2 200");
}

fn removals_open_no_site_silently(lab: &Lab) {
    let h1 = lab.host(1);
    let create = |flags: &str| h1.sh(&format!("swarmctl service create -d --replicas 0 {flags} $IMG")).ok();

    create("--name admin --route blog.test/admin:80,allow=::1");
    create("--name blog --route blog.test:80");
    h1.sh("swarmctl route maintenance on blog.test 2>&1").prints("blog.test/admin is a route of its own");
    h1.sh("swarmctl route maintenance off blog.test").ok();
    h1.sh("swarmctl service rm admin").fails("would serve blog.test/admin without allow");
    h1.sh("swarmctl service rm admin blog 2>&1").prints("service shop_web serves it without allow");
}

fn wait_login(lab: &Lab, password: &str, expected: &str) {
    wait_output(expected, || curl(lab, lab.host(1), &format!("-i -u ann:{password} https://www.shop.test")));
}

fn files_in_use_cannot_be_broken(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh("swarmctl secret prune -f && swarmctl config prune -f").ok();

    for (command, reason) in [
        ("secret update shop_users root.pem", "cannot use the new version"),
        ("secret update star root.pem", "cannot be the default certificate"),
        ("secret rm shop_users", "is the user list of *"),
        ("secret rm star", "is the default certificate"),
        ("config rm shop_page", "is the maintenance page of down.shop.test"),
    ] {
        h1.sh(&format!("swarmctl {command}")).fails(reason);
    }
}

fn new_versions_take_effect(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh(NEW_CERTIFICATE).ok();
    h1.sh("echo ann:$(openssl passwd -apr1 second) >users
           swarmctl secret update shop_users users
           swarmctl secret update star bundle.pem
           echo Back tomorrow | swarmctl config update shop_page -")
        .ok();

    wait_login(lab, "second", "HTTP/2 200");
    wait_login(lab, "first", "HTTP/2 401");
    wait_output("Back tomorrow", || curl(lab, h1, "https://down.shop.test"));

    for secret in ["cut -d'$' -f4 users", "sed -n 9p key.pem"] {
        assert_eq!(h1.files_containing(&h1.sh(secret).ok()), [""; 0]);
    }
}

fn dockers_client_keeps_the_options(lab: &Lab) {
    let h1 = lab.host(1);
    let inspect = || h1.sh("swarmctl route inspect '*' down.shop.test").ok();
    let before = inspect();
    assert!(before.contains("secret:shop_users"), "{before}");

    h1.sh("docker service update -d --label-add team=web shop_web && docker swarm update --task-history-limit 3").ok();
    assert_eq!(inspect(), before);
}
