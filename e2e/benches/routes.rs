//! Compares the proxy for routes with nginx, Caddy and Traefik: on one host, with one certificate, in front of one task.

use e2e::bench::setup::is_installed;
use e2e::bench::web::{Requests, Server, requests_for};
use e2e::bench::{Table, figure, median};
use e2e::{Host, Lab, TIMEOUT, resident_kib, wait};

const ROUNDS: usize = 5;
const ROUTE: &str = "localhost:8000,tls=secret:bundle";

/// Each proxy with its port, and the number of routes that the swarm has meanwhile.
const PROXIES: [(&str, u16, usize); 4] =
    [("swarmd with 1,000 routes", 443, 1000), ("swarmd", 443, 1), ("nginx", 8441, 1), ("Caddy", 8442, 1)];
/// Debian has no package of it, so it may be missing.
const TRAEFIK: (&str, u16, usize) = ("Traefik", 8443, 1);

fn main() {
    let lab = Lab::quiet_swarm("bench routes", 1, 0);
    let (host, netns) = (lab.host(1), &lab.host(1).netns());
    host.sh(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
           -addext subjectAltName=DNS:localhost -keyout - >bundle.pem
         swarmctl secret create bundle bundle.pem
         swarmctl service create -d --name web --route {ROUTE} $IMG"
    ))
    .ok();
    let task = lab.enter(&host.wait_running("web", 1)[0]);
    let address =
        task.net("sh", &["-c", "ip -4 -j addr show ingress | jq -r '.[0].addr_info[0].local'"]).ok();
    let to = format!("{address}:8000").parse().expect("the task is on the ingress network");

    let mut proxies = PROXIES.to_vec();
    let mut servers = vec![
        Server::web(&lab, &task.netns(), 8000),
        Server::nginx_https(&lab, netns, 8441, to),
        Server::caddy(&lab, netns, 8442, to),
    ];
    if is_installed("traefik") {
        proxies.push(TRAEFIK);
        servers.push(Server::traefik(&lab, netns, 8443, to));
    }

    let measure = |(_, port, routes)| {
        set_routes(host, routes);
        let url = format!("https://localhost:{port}/");
        wait_for(host, &url);
        requests_for(&lab, netns, &url, true)
    };
    let rounds = Vec::from_iter((0..ROUNDS).map(|_| Vec::from_iter(proxies.iter().copied().map(measure))));

    let table = Table::with_columns("proxy", &["requests/s", "latency", "99th percentile"]);
    for (at, (name, ..)) in proxies.iter().enumerate() {
        let cell = |unit: &str, value: fn(Requests) -> f64| {
            figure(median(rounds.iter().map(|round| value(round[at])).collect()), unit)
        };
        let cells = [cell("", |it| it.per_second), cell("µs", |it| it.median_us), cell("µs", |it| it.p99_us)];
        table.row(name, &cells);
    }
    println!("The proxy uses {} KiB.", resident_kib(host.processes("swarm-proxy")[0]).unwrap_or_default());
}

/// Half of the further routes are paths of the measured host name, and half have their own name and certificate.
fn set_routes(host: &Host, count: usize) {
    let further = (1..count).map(|n| match n % 2 {
        0 => format!(" --route localhost/{n}:8000,tls=secret:bundle"),
        _ => format!(" --route {n}.localhost:8000"),
    });
    host.sh(&format!("swarmctl service update -d --route {ROUTE}{} web", String::from_iter(further))).ok();
    if count > 1 {
        wait_for(host, &format!("https://{}.localhost/", count - 1));
    }
}

fn wait_for(host: &Host, url: &str) {
    wait(url, TIMEOUT, || {
        host.sh(&format!("curl -fk --noproxy '*' {url}")).succeeded().then_some(()).ok_or("no answer")
    });
}
