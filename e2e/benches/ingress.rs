//! Measures published ports beside the host's own network, nginx and HAProxy. Each path is measured in each round, so that
//! other load on the machine affects all of them alike.
//!
//! Docker's mesh needs IPVS, which not every kernel has. The two proxies stand for what people run without it.

use std::net::SocketAddr;
use std::time::Instant;

use e2e::bench::iperf::{self, Stream};
use e2e::bench::poll::{until_answered, until_port_answers};
use e2e::bench::web::{Server, requests, skip_time_wait};
use e2e::bench::{RUNS, Table, figure, figure_with_ratio, is_study, median};
use e2e::{Host, Lab, Orchestrator, Swarmd, TIMEOUT, wait};

/// The ports of nginx: on the host, in the task, and published in host mode and in the mesh. Those of iperf3 are in
/// [`stream_port`].
const ON_HOST: u16 = 8000;
const IN_TASK: u16 = 8001;
const HOST_MODE: u16 = 8002;
const MESH: u16 = 8003;
/// The first ports of the proxies.
const NGINX: u16 = 8010;
const HAPROXY: u16 = 8020;
const MANY_SERVICES: u16 = 1000;
const STREAM_TURNS_PER_ROUND: usize = 4;

fn stream_port(web: u16) -> u16 {
    if matches!(web, ON_HOST | IN_TASK) { iperf::PORT } else { web + 1000 }
}

struct Path {
    name: &'static str,
    client: String,
    server: String,
    to: SocketAddr,
    /// For each round: requests per second, their median and 99th percentile, new connections per second, and Gbit/s.
    rounds: Vec<[f64; 5]>,
}

impl Path {
    fn stream(&self) -> Stream<'_> {
        let to = SocketAddr::new(self.to.ip(), stream_port(self.to.port()));
        Stream { client: &self.client, server: &self.server, to }
    }

    /// Adds a round with this result of the stream.
    fn measure(&mut self, lab: &Lab, gigabits: f64) {
        let [open, new] = [true, false].map(|keep_alive| requests(lab, &self.client, self.to, keep_alive));
        self.rounds.push([open.per_second, open.median_us, open.p99_us, new.per_second, gigabits]);
    }

    fn print(&self, table: &Table, reference: &Self) {
        let value = |at: usize| median(self.rounds.iter().map(|round| round[at]).collect());
        let rounds = || self.rounds.iter().zip(&reference.rounds);
        let ratio = |at: usize| median(rounds().map(|(own, other)| own[at] / other[at]).collect());

        let rate = |at| figure_with_ratio(value(at), ratio(at));
        let latency = |at| figure(value(at), "µs");
        table.row(self.name, &[rate(0), latency(1), latency(2), rate(3), rate(4)]);
    }
}

fn main() {
    let mut lab = Lab::swarm("bench ingress", 1, 2);
    // The client.
    lab.add_host();
    let swarm = Swarmd(&lab);
    swarm.create_network("net", "10.9.0.0/16");
    swarm.create_on_host("client", "net", 1, 1);
    swarm.wait_running("client", 1);
    if is_study() {
        first_answers(&lab, "the first port of the swarm");
    }

    let publish = |mode, web| {
        [(web, IN_TASK), (stream_port(web), iperf::PORT)]
            .map(|(port, target)| format!("-p mode={mode},published={port},target={target}"))
    };
    create(&lab, "server", &[publish("host", HOST_MODE), publish("ingress", MESH)].concat().join(" "));
    swarm.wait_running("server", 1);
    if is_study() {
        first_answers(&lab, "a further port");
    }

    let _servers = [(lab.host(2).netns(), ON_HOST), (swarm.endpoints("server")[0].0.netns(), IN_TASK)]
        .map(|(netns, port)| Server::web(&lab, &netns, port));
    let tasks = ["client", "server"].map(|service| swarm.endpoints(service)[0].0.netns());
    lab.hosts().iter().map(Host::netns).chain(tasks).for_each(|netns| skip_time_wait(&netns));
    compare_paths(&lab);
    if is_study() {
        many_services(&lab);
    }
}

fn at(host: &Host, port: u16) -> SocketAddr {
    (host.addr(), port).into()
}

/// Orders a service with one task on h2.
fn create(lab: &Lab, name: &str, flags: &str) {
    let line = format!(
        "service create -d --name {name} --constraint node.hostname==h2 --network net {flags} {}",
        lab.web_image()
    );
    lab.host(1).sh(&format!("swarmctl {line}")).ok();
}

/// Compares the time until all nodes answer on the port with the time until a task on another node reaches a service without one.
fn first_answers(lab: &Lab, what: &str) {
    let (client, _) = Swarmd(lab).endpoints("client")[0];
    let namespaces = || lab.hosts()[..3].iter().map(|node| node.namespaces().len()).sum::<usize>();
    let before = namespaces();
    let mut seconds = [Vec::new(), Vec::new()];
    // The first round also pulls the image.
    for round in 0..=RUNS {
        for (flags, seconds) in ["-p 7000:80", ""].into_iter().zip(&mut seconds) {
            let start = Instant::now();
            create(lab, "timed", flags);
            let nodes =
                lab.hosts()[..3].iter().map(|node| until_port_answers(&lab.host(4).netns(), at(node, 7000)));
            let end =
                if flags.is_empty() { until_answered(client, "timed") } else { nodes.max().unwrap_or(start) };
            seconds.extend((round > 0).then(|| (end - start).as_secs_f64()));
            lab.host(1).sh("swarmctl service rm timed").ok();
            wait("the service to be gone", TIMEOUT, || {
                (namespaces() == before).then_some(()).ok_or("it is there")
            });
        }
    }
    let [with, without] = seconds.map(median);
    Table::new("service create to the first answer", "no port").compare(what, "s", with, without);
}

fn compare_paths(lab: &Lab) {
    let [h1, h2, outside] = [1, 2, 4].map(|number| lab.host(number));
    let (server, _) = Swarmd(lab).endpoints("server")[0];
    let routes = |port| [(port, at(h2, ON_HOST)), (stream_port(port), at(h2, iperf::PORT))];
    let _proxies = [(h2, 0), (h1, 1)].map(|(host, next)| {
        [
            Server::nginx_proxy(lab, &host.netns(), &routes(NGINX + next)),
            Server::haproxy(lab, &host.netns(), &routes(HAPROXY + next)),
        ]
    });

    let host = h2.netns();
    let task = server.netns();
    let mut paths = [
        ("**the host's network**", &host, at(h2, ON_HOST)),
        ("host mode", &task, at(h2, HOST_MODE)),
        ("mesh, on the task's node", &task, at(h2, MESH)),
        ("nginx on that node", &host, at(h2, NGINX)),
        ("HAProxy on that node", &host, at(h2, HAPROXY)),
        ("mesh, through another node", &task, at(h1, MESH)),
        ("nginx on another node", &host, at(h1, NGINX + 1)),
        ("HAProxy on another node", &host, at(h1, HAPROXY + 1)),
    ]
    .map(|(name, server, to)| Path {
        name,
        client: outside.netns(),
        server: server.clone(),
        to,
        rounds: Vec::new(),
    });
    for path in &paths {
        until_port_answers(&path.client, path.to);
    }

    for _ in 0..RUNS {
        let gigabits = iperf::gigabits_in_turns(&paths.each_ref().map(Path::stream), STREAM_TURNS_PER_ROUND);
        paths.iter_mut().zip(gigabits).for_each(|(path, gigabits)| path.measure(lab, gigabits));
    }

    let columns = ["requests/s", "latency", "99th percentile", "new connections/s", "Gbit/s"];
    let table = Table::with_columns("path", &columns);
    paths.iter().for_each(|path| path.print(&table, &paths[0]));
}

/// Measures new connections as a share of those that take the direct path in the same round.
fn many_services(lab: &Lab) {
    let (h2, outside) = (lab.host(2), lab.host(4).netns());
    let task = Swarmd(lab).endpoints("client")[0].0.netns();
    let (_, address) = Swarmd(lab).endpoints("server")[0];
    let pairs = [
        (&outside, at(h2, MESH), at(h2, ON_HOST)),
        (&task, (Swarmd(lab).virtual_address("server"), IN_TASK).into(), (address, IN_TASK).into()),
    ];
    let shares = || {
        pairs.map(|(client, balanced, direct)| {
            let rate = |to| requests(lab, client, to, false).per_second;
            median((0..RUNS).map(|_| 100.0 * rate(balanced) / rate(direct)).collect())
        })
    };
    let few = shares();
    eprintln!("creating {MANY_SERVICES} services");
    for number in 0..MANY_SERVICES {
        create(lab, &format!("other{number}"), &format!("--replicas 0 -p {}:80", 10_000 + number));
    }
    // Ports without a task are not in all maps, so as many more lead to a task.
    let last = 20_000 + MANY_SERVICES - 1;
    create(lab, "wide", &Vec::from_iter((20_000..=last).map(|port| format!("-p {port}:80"))).join(" "));
    until_port_answers(&outside, at(h2, last));
    let many = shares();
    let table = Table::new(&format!("new connections with {MANY_SERVICES} published services"), "with one");
    table.compare("mesh, of those to the host", "%", many[0], few[0]);
    table.compare("virtual address, of those to the task", "%", many[1], few[1]);
}
