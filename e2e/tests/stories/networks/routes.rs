//! HTTPS routes, as clients outside of the swarm see them.

mod acme;
mod availability;

use std::net::TcpListener;

use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::tasks::{metrics, observed_swarm};

/// Requests the URL from `entry`, and trusts the root certificate in the lab's `root.pem`.
fn curl(lab: &Lab, entry: &Host, arguments: &str) -> Output {
    let root = lab.folder().join("root.pem");
    lab.bridge_sh(&format!(
        "curl -sS -m 25 --noproxy '*' --cacert {} --connect-to ::{}: {arguments}",
        root.display(),
        entry.addr()
    ))
}

fn wait_output(part: &str, run: impl Fn() -> Output) {
    wait(part, TIMEOUT, || {
        let Output { stdout, stderr, .. } = run();
        stdout.contains(part).then_some(()).ok_or(stdout + &stderr)
    });
}

fn wait_proxies(host: &Host, count: usize) -> Vec<i32> {
    wait(&format!("{count} proxies"), TIMEOUT, || {
        let pids = host.processes("swarm-proxy");
        if pids.len() == count { Ok(pids) } else { Err(format!("{pids:?}")) }
    })
}

#[test]
fn one_line_serves_a_name_on_every_node() {
    let lab = Lab::swarm("routes", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let program = h2.in_netns(|| TcpListener::bind("0.0.0.0:443")).unwrap();
    h1.sh("swarmctl network create -d overlay back
           swarmctl service create --name wiki --network back --route Wiki.Internal:80,log $IMG
           swarmctl route ca >root.pem")
        .ok();
    wait_output("443/tcp is in use by stories", || h1.sh("swarmctl route ls"));
    drop(program);
    for entry in [h1, h2] {
        wait_output("2 200", || {
            curl(&lab, entry, "-L -w '%{http_version} %{http_code}' http://wiki.internal/?token=hush")
        });
    }
    curl(&lab, h2, "--http1.1 --tls-max 1.2 -f https://wiki.internal").ok();
    curl(&lab, h2, "http://other.internal").prints("404 Not Found");
    h2.sh("curl -fs --noproxy '*' --cacert root.pem --connect-to '::[::1]:' https://wiki.internal").ok();

    h2.sh(&format!("grep Uid /proc/{}/status", wait_proxies(h2, 1)[0])).prints("65534\t65534\t65534");
    let log = h2.data_root().join("proxy/logs/access.log");
    wait_output("wiki / 200", || {
        h2.sh(&format!(r#"jq -r '"\(.service) \(.path) \(.status)"' {}"#, log.display()))
    });
    assert_eq!(h2.files_containing("token=hush"), [""; 0]);

    h1.sh("swarmctl service create --name b --route wiki.internal/:81 $IMG")
        .fails("service \"wiki\" has this route");
    h1.sh("swarmctl service create --name b -p 443:80 $IMG").fails("needs this port");
    h1.sh("swarmctl service create --name b --route b.internal $IMG").fails("the port of the tasks");
    h1.sh("docker service update -d --label-add 'swarmd.routes=wiki.internal:80 *.wiki.internal/a:81' wiki")
        .ok();
    h1.sh("docker service inspect wiki").prints("*.wiki.internal/a:81");
    wait_output("502 Bad Gateway", || curl(&lab, h1, "https://x.wiki.internal/a/b"));
    wait_output("nobody listens on TCP port 81", || {
        h1.sh("swarmctl network trace wiki https://x.wiki.internal/a/b 2>&1")
    });

    h1.sh("swarmctl service scale wiki=0; swarmctl node update --label-add swarm.ingress=false h2").ok();
    wait_output("The service has no ready task", || curl(&lab, h1, "https://wiki.internal"));
    wait_proxies(h2, 0);
    h1.sh("swarmctl service update --route-rm wiki.internal --route-rm '*.wiki.internal/a' wiki").ok();
    wait_proxies(h1, 0);
}

const STACK: &str = r#"
services:
  web:
    image: ${IMG}
    deploy:
      labels:
        swarmd.routes: "*.shop.test:80, tls=secret:certificate"
  old:
    image: ${IMG}
    labels:
      traefik.http.routers.old.rule: Host(`old.test`)
      traefik.http.services.old.loadbalancer.server.port: "80"
secrets:
  certificate:
    file: bundle.pem
"#;

#[test]
fn a_stack_brings_its_own_certificate() {
    let lab = observed_swarm("routes with a secret", 1);
    let h1 = lab.host(1);
    std::fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();
    let deploy = |name: &str| {
        h1.sh(&format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop -addext 'subjectAltName=DNS:{name}' \
               -keyout key.pem -out root.pem 2>/dev/null
             cat key.pem root.pem >bundle.pem
             swarmctl stack deploy -c compose.yaml shop 2>&1"
        ))
    };
    let refused = deploy("other.test");
    assert!(!refused.succeeded() && refused.stdout.contains("alternative names (other.test)"), "{refused:?}");
    for expected in ["swarmd.routes=old.test:80,tls=none", "update secret shop_certificate"] {
        deploy("*.shop.test").prints(expected);
        wait_output("200", || curl(&lab, h1, "-w %{http_code} https://www.shop.test"));
    }
    assert_eq!(h1.files_containing(&h1.sh("sed -n 9p key.pem").ok()), [""; 0]);
    metrics(h1).prints("swarm_route_responses_total{");
    h1.sh("curl -s --noproxy '*' 127.0.0.1:9323/metrics | promtool check metrics").ok();
    metrics(h1).prints(r#"swarm_route_certificate_failing{host="*.shop.test"} 0"#);
    h1.sh("swarmctl secret rm shop_certificate").fails("is the certificate of *.shop.test");
    h1.sh("swarmctl swarm leave --force").ok();
    wait_proxies(h1, 0);
}
