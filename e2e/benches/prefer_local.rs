//! Measures a published port on three nodes, with and without `--prefer-local`. The client is outside the swarm, and uses
//! the nodes in turn.

use std::net::SocketAddr;

use e2e::bench::poll::until_port_answers;
use e2e::bench::web::{Server, requests, requests_in_turns, skip_time_wait};
use e2e::bench::{RUNS, Table, figure_with_ratio, median};
use e2e::{Host, Lab, Orchestrator, Swarmd};

const NODES: usize = 3;
const IN_TASK: u16 = 8001;
/// Each row's name, service, published port and flags.
const SERVICES: [(&str, &str, u16, &str); 2] =
    [("**all tasks**", "spread", 8080, ""), ("`--prefer-local`", "local", 8081, "--prefer-local")];

fn main() {
    let mut lab = Lab::quiet_swarm("bench prefer local", 1, 2);
    lab.add_host();
    let _servers = SERVICES.map(|(_, name, port, flags)| start_service(&lab, name, port, flags));
    lab.hosts().iter().map(Host::netns).for_each(|netns| skip_time_wait(&netns));

    let client = lab.host(NODES + 1).netns();
    let entries = |port| lab.hosts()[..NODES].iter().map(move |node| SocketAddr::from((node.addr(), port)));
    let paths = SERVICES.iter().flat_map(|(_, _, port, _)| entries(*port));
    let paths = Vec::from_iter(paths.map(|entry| (client.as_str(), entry)));
    paths.iter().for_each(|(client, entry)| _ = until_port_answers(client, *entry));

    let open = requests_in_turns(&paths);
    let new_connections =
        |(client, entry): &(&str, SocketAddr)| requests(&lab, client, *entry, false).per_second;
    let new = Vec::from_iter((0..RUNS).map(|_| Vec::from_iter(paths.iter().map(new_connections))));

    let table = Table::with_columns("a published port leads to", &["requests/s", "new connections/s"]);
    for (row, (name, ..)) in SERVICES.iter().enumerate() {
        table.row(name, &[cell(&open, row), cell(&new, row)]);
    }
}

/// Creates a global service, and runs nginx in the network of each of its tasks.
fn start_service(lab: &Lab, name: &str, port: u16, flags: &str) -> Vec<Server> {
    let swarm = Swarmd(lab);
    let create =
        format!("swarmctl service create -d --name {name} --mode global -p {port}:{IN_TASK} {flags} $IMG");
    lab.host(1).sh(&create).ok();
    swarm.wait_running(name, NODES);

    let tasks = swarm.endpoints(name).into_iter().map(|(task, _)| task.netns());
    let serve = |netns: String| {
        skip_time_wait(&netns);
        Server::web(lab, &netns, IN_TASK).pinned()
    };
    tasks.map(serve).collect()
}

/// The mean rate of the row's nodes, and its ratio to the first row's, as medians of all turns.
fn cell(turns: &[Vec<f64>], row: usize) -> String {
    let mean = |turn: &[f64], row: usize| turn[row * NODES..][..NODES].iter().sum::<f64>() / NODES as f64;
    let rate = median(turns.iter().map(|turn| mean(turn, row)).collect());
    figure_with_ratio(rate, median(turns.iter().map(|turn| mean(turn, row) / mean(turn, 0)).collect()))
}
