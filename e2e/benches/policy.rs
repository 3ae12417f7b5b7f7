//! Measures what network policy costs between tasks on two hosts. Each variant has its own network, and they take short turns.

use std::net::{SocketAddr, TcpListener, TcpStream};

use e2e::bench::iperf::{self, Stream};
use e2e::bench::web::skip_time_wait;
use e2e::bench::{Table, figure_with_ratio, median, seconds};
use e2e::{Lab, TIMEOUT, netns, wait};

const RULES: u16 = 1000;
const PORT: u16 = 8000;
const TURNS: usize = 100;
const CONNECTIONS_PER_TURN: usize = 500;

struct Variant {
    name: &'static str,
    /// The two network namespaces.
    client: String,
    server: String,
    listener: TcpListener,
    to: SocketAddr,
}

fn main() {
    let lab = Lab::quiet_swarm("bench policy", 1, 1);
    lab.expect_repairs();
    // All rules match the client, so all reach the kernel.
    let ports = (2..RULES).map(|n| 10_000 + 2 * n).chain([PORT, iperf::PORT]);
    let rules = String::from_iter(ports.map(|port| format!(" --allow-from client2:{port}")));
    let variants = [
        Variant::new(&lab, 1, "**no rules**", ""),
        Variant::new(&lab, 2, "1,000 rules", &rules),
        Variant::new(&lab, 3, "no rules, and no flows recorded", ""),
    ];
    // A running daemon would restore the table.
    let bare = lab.host(1).sh("swarmctl network inspect --format '{{.Id}}' net3").ok();
    for host in lab.hosts() {
        host.kill();
        host.sh(&format!("nsenter --net={}/netns/n-{bare} nft flush ruleset", host.exec_root().display()))
            .ok();
    }

    let streams = variants.each_ref().map(|it| Stream {
        client: &it.client,
        server: &it.server,
        to: (it.to.ip(), iperf::PORT).into(),
    });
    let gigabits = iperf::gigabits_in_turns(&streams, iperf::TURNS);
    let turns = Vec::from_iter((0..TURNS).map(|_| variants.each_ref().map(Variant::connections_per_second)));

    let table = Table::with_columns("network", &["Gbit/s", "new connections/s"]);
    for (n, Variant { name, .. }) in variants.iter().enumerate() {
        let (rate, ratio) = turns.iter().map(|turn| (turn[n], turn[n] / turn[0])).unzip();
        let stream = figure_with_ratio(gigabits[n], gigabits[n] / gigabits[0]);
        table.row(name, &[stream, figure_with_ratio(median(rate), median(ratio))]);
    }

    lab.hosts().iter().for_each(|host| host.start());
    lab.host(1).wait_nodes(2);
}

impl Variant {
    fn new(lab: &Lab, number: u8, name: &'static str, rules: &str) -> Self {
        let h1 = lab.host(1);
        h1.create_network(&format!("net{number}"), &format!("10.9.{number}.0/24"));
        let tasks = [("client", "h1", ""), ("server", "h2", rules)].map(|(role, node, flags)| {
            let place = format!("--constraint node.hostname=={node} --network net{number}");
            h1.sh(&format!("swarmctl service create -d --name {role}{number} {place} {flags} $IMG")).ok();
            h1.wait_running(&format!("{role}{number}"), 1).remove(0)
        });
        let [client, server] = tasks.each_ref().map(|task| lab.enter(task).netns());
        [&client, &server].into_iter().for_each(|netns| skip_time_wait(netns));
        let to = (tasks[1].address("10.9."), PORT).into();
        let listener = netns::run_in(&server, || TcpListener::bind(to)).expect("the port is free");

        wait("both nodes to know both tasks", TIMEOUT, || {
            netns::run_in(&client, || TcpStream::connect_timeout(&to, TIMEOUT))?;
            listener.accept()
        });
        Self { name, client, server, listener, to }
    }

    /// One thread connects, accepts and closes, so nearly all of the time is the kernel's.
    fn connections_per_second(&self) -> f64 {
        let connect = |_| drop((TcpStream::connect(self.to).expect("it is allowed"), self.listener.accept()));
        CONNECTIONS_PER_TURN as f64
            / netns::run_in(&self.client, || seconds(|| (0..CONNECTIONS_PER_TURN).for_each(connect)))
    }
}
