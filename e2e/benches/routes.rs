//! Compares the proxy for routes with nginx, Caddy and Traefik: on one host, with one certificate, in front of one task.

use e2e::bench::setup::is_installed;
use e2e::bench::site::{Load, USER};
use e2e::bench::web::{Server, skip_time_wait};
use e2e::bench::{Table, figure_with_ratio, median};
use e2e::{Host, Lab, TIMEOUT, resident_kib, wait};

const ROUNDS: usize = 7;
const ROUTES: &str = "--route localhost:8000,tls=secret:bundle --route localhost/page.html:8000,tls=secret:bundle,\
    basic-auth=secret:users,response-header=X-Frame-Options:DENY,hsts,compress";

#[derive(Clone, Copy, PartialEq, Eq)]
struct Proxy {
    name: &'static str,
    port: u16,
}

const NGINX: Proxy = Proxy { name: "**nginx**", port: 8441 };
const SWARMD: Proxy = Proxy { name: "swarmd", port: 443 };
const SWARMD_WITH_MANY_ROUTES: Proxy = Proxy { name: "swarmd with 1,000 routes", port: 443 };
const CADDY: Proxy = Proxy { name: "Caddy", port: 8442 };
/// Debian has no package of it, so it may be missing.
const TRAEFIK: Proxy = Proxy { name: "Traefik", port: 8443 };

fn main() {
    let lab = Lab::quiet_swarm("bench routes", 1, 0);
    let host = lab.host(1);
    let netns = &host.netns();
    skip_time_wait(netns);

    host.sh(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
           -addext subjectAltName=DNS:localhost -keyout - >bundle.pem
         swarmctl secret create bundle bundle.pem
         echo '{USER}' | swarmctl secret create users -
         swarmctl service create -d --name web {ROUTES} $IMG"
    ))
    .ok();
    let task = lab.enter(&host.wait_running("web", 1)[0]);
    let address =
        task.net("sh", &["-c", "ip -4 -j addr show ingress | jq -r '.[0].addr_info[0].local'"]).ok();
    let to = format!("{address}:8000").parse().expect("the task is on the ingress network");

    let mut proxies = vec![NGINX, SWARMD, CADDY];
    let mut servers = vec![
        Server::site(&lab, &task.netns(), 8000),
        Server::nginx_https(&lab, netns, NGINX.port, to),
        Server::caddy(&lab, netns, CADDY.port, to),
    ];
    if is_installed("traefik") {
        proxies.push(TRAEFIK);
        servers.push(Server::traefik(&lab, netns, TRAEFIK.port, to));
    }
    for proxy in &proxies {
        wait_for(host, &proxy.origin());
    }

    let columns = Load::ALL.map(|load| compare(&lab, &proxies, load));
    add_routes(host, 998);
    let with_many_routes = compare(&lab, &[NGINX, SWARMD_WITH_MANY_ROUTES], Load::Http1);

    let table = Table::with_columns("proxy", &Load::ALL.map(Load::heading));
    for (at, proxy) in proxies.iter().enumerate() {
        table.row(proxy.name, &columns.each_ref().map(|cells| cells[at].clone()));
    }
    table.row(SWARMD_WITH_MANY_ROUTES.name, &with_many_routes[1..]);
    println!("The proxy uses {} KiB.", resident_kib(host.processes("swarm-proxy")[0]).unwrap_or_default());
}

impl Proxy {
    fn origin(self) -> String {
        format!("https://localhost:{}", self.port)
    }

    fn measure(self, lab: &Lab, load: Load) -> Option<f64> {
        // Caddy cannot read the hash that the others use.
        let is_possible = self != CADDY || load != Load::Options;
        is_possible.then(|| load.measure(lab, &lab.host(1).netns(), &self.origin()))
    }
}

/// Returns a cell for each proxy, with its ratio to the first one.
fn compare(lab: &Lab, proxies: &[Proxy], load: Load) -> Vec<String> {
    let round = |_| Vec::from_iter(proxies.iter().map(|proxy| proxy.measure(lab, load)));
    let rounds = Vec::from_iter((0..ROUNDS).map(round));

    let cell = |at: usize| {
        let figures = rounds.iter().map(|round| round[at]).collect::<Option<_>>()?;
        let ratios = rounds.iter().map(|round| Some(round[at]? / round[0]?)).collect::<Option<_>>()?;
        Some(figure_with_ratio(median(figures), median(ratios)))
    };
    (0..proxies.len()).map(|at| cell(at).unwrap_or_default()).collect()
}

/// Half of the routes are paths of the measured host name, and half have their own name and certificate.
fn add_routes(host: &Host, count: usize) {
    let flags = (0..count / 2)
        .map(|n| format!(" --route-add localhost/{n}:8000,tls=secret:bundle --route-add {n}.localhost:8000"));
    host.sh(&format!("swarmctl service update -d{} web", String::from_iter(flags))).ok();
    wait_for(host, &format!("https://{}.localhost/", count / 2 - 1));
}

fn wait_for(host: &Host, url: &str) {
    wait(url, TIMEOUT, || {
        host.sh(&format!("curl -fk --noproxy '*' {url}")).succeeded().then_some(()).ok_or("no answer")
    });
}
