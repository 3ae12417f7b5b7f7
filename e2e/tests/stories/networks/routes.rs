//! HTTPS routes, as clients outside of the swarm see them.
//!
//! These stories follow routes and certificates from the managers to the proxies. The `proxy` crate tests
//! what happens to a request there.

mod acme;
mod availability;
mod cors;
mod logins;
mod own_certificates;
mod secrets;
mod switching;
mod traefik;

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
    let lab = observed_swarm("routes", 2);
    let h1 = lab.host(1);
    let h2 = lab.host(2);

    let program = h2.in_netns(|| TcpListener::bind("0.0.0.0:443")).unwrap();
    h1.sh("swarmctl network create -d overlay back
           swarmctl service create -d --name wiki --network back --route Wiki.Internal:80,log $IMG")
        .ok();
    h1.wait_running("wiki", 1);
    wait_output("443/tcp is in use by stories", || h1.sh("swarmctl route ls"));
    drop(program);

    // These need only h1, and run while h2 gives the program time to take its port back.
    a_stack_brings_its_own_certificate(&lab);
    h1.sh("swarmctl route ca >root.pem").ok();
    a_wrong_port_is_diagnosed(&lab);

    for entry in [h1, h2] {
        wait_output("200", || curl(&lab, entry, "-L -o /dev/null -w %{http_code} http://wiki.internal"));
    }
    h2.sh("curl -fs --noproxy '*' --cacert root.pem --connect-to '::[::1]:' https://wiki.internal").ok();
    h2.sh(&format!("grep Uid /proc/{}/status", wait_proxies(h2, 1)[0])).prints("65534\t65534\t65534");
    wait_output(r#""service":"wiki""#, || proxy_log(h2, "logs/access.log"));

    h1.sh("swarmctl service scale -d wiki=0; swarmctl node update --label-add swarm.ingress=false h2").ok();
    wait_output("The service has no ready task", || curl(&lab, h1, "https://wiki.internal"));
    wait_proxies(h2, 0);
    h1.sh("swarmctl service update -d --route-rm wiki.internal --route-rm '*.wiki.internal/a' wiki").ok();
    wait_proxies(h1, 0);
}

fn proxy_log(host: &Host, file: &str) -> Output {
    host.sh(&format!("cat {}/proxy/{file}", host.data_root().display()))
}

fn a_wrong_port_is_diagnosed(lab: &Lab) {
    let h1 = lab.host(1);
    let label = "swarmd.routes=wiki.internal:80,log *.wiki.internal/a:81";
    h1.sh(&format!("docker service update -d --label-add '{label}' wiki")).ok();
    h1.sh("docker service inspect wiki").prints("*.wiki.internal/a:81");

    wait_output("502 Bad Gateway", || curl(lab, h1, "https://x.wiki.internal/a/b"));
    wait_output("cannot connect: Connection refused", || proxy_log(h1, "error.log"));
    metrics(h1).prints(r#"swarm_proxy_errors_total{cause="connect_refused"}"#);
    wait_output("nobody listens on TCP port 81", || {
        h1.sh("swarmctl network trace wiki https://x.wiki.internal/a/b 2>&1")
    });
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
    deploy:
      replicas: 0
    labels:
      traefik.http.routers.old.rule: Host(`old.test`)
      traefik.http.services.old.loadbalancer.server.port: "80"
secrets:
  certificate:
    file: bundle.pem
"#;

fn a_stack_brings_its_own_certificate(lab: &Lab) {
    let h1 = lab.host(1);
    std::fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();

    for expected in ["swarmd.routes=old.test:80\" replaces", "update secret shop_certificate"] {
        h1.sh("openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out root.pem \
                 -subj /CN=shop -addext 'subjectAltName=DNS:*.shop.test' 2>/dev/null
               cat key.pem root.pem >bundle.pem
               swarmctl stack deploy -c compose.yaml shop 2>&1")
            .prints(expected);
        wait_output("200", || curl(lab, h1, "-w %{http_code} https://www.shop.test"));
    }
    assert_eq!(h1.files_containing(&h1.sh("sed -n 9p key.pem").ok()), [""; 0]);

    metrics(h1).prints("swarm_route_responses_total{");
    metrics(h1).prints(r#"swarm_route_certificate_failing{host="*.shop.test"} 0"#);
    metrics(h1).prints(r#"swarm_route_certificate_start_timestamp_seconds{host="*.shop.test"} 1"#);
    h1.sh("curl -s --noproxy '*' 127.0.0.1:9323/metrics | promtool check metrics").ok();
    h1.sh("swarmctl stack rm shop").ok();
}
