//! Measures the time from the death of a task's process until its address is gone from DNS and from load
//! balancing, as seen by a task on each host.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use e2e::bench::poll::{until_gone_from_dns, until_gone_from_load_balancing};
use e2e::bench::{RUNS, Table, median};
use e2e::docker::DockerSwarm;
use e2e::{Lab, Orchestrator, Swarmd, TaskProcess, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const HOSTS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);

fn main() {
    let (our_lab, their_lab) =
        (Lab::swarm("bench killed task", 1, 2), Lab::new("bench killed task, docker", 3));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    let sides = [&ours as &dyn Orchestrator, &theirs];
    let clients = sides.map(|side| {
        side.create_network("net", "10.0.9.0/24");
        (1..=HOSTS).map(|number| client(side, number)).collect::<Vec<_>>()
    });
    let mut names = [[const { Vec::new() }; HOSTS], [const { Vec::new() }; HOSTS]];
    let mut balancing = [const { Vec::new() }; HOSTS];
    for _ in 0..RUNS {
        for (at, side) in sides.into_iter().enumerate() {
            // Docker balances by IPVS, which not every kernel has.
            let balances = side.endpoint_mode() == "vip";
            for (host, seen) in measure(side, &clients[at], balances).into_iter().enumerate() {
                names[at][host].push(seen[0]);
                if balances {
                    balancing[host].push(seen[1]);
                }
            }
        }
    }
    let table = Table::new("task's process killed on h3, to its address gone", theirs.name());
    let [our_names, their_names] = names;
    for (host, (ours, theirs)) in our_names.into_iter().zip(their_names).enumerate() {
        table.compare(&format!("names, seen on h{}", host + 1), "ms", median(ours), median(theirs));
    }
    for (host, ours) in balancing.into_iter().enumerate() {
        table.single(&format!("load balancing, seen on h{}", host + 1), "ms", median(ours));
    }
}

fn client(side: &dyn Orchestrator, number: usize) -> TaskProcess {
    let name = format!("client{number}");
    side.create_on_host(&name, "net", number, 1);
    side.wait_running(&name, 1);
    side.endpoints(&name)[0].0
}

/// Returns, for each client, the milliseconds until the address was gone from DNS and from load balancing.
fn measure(side: &dyn Orchestrator, clients: &[TaskProcess], balances: bool) -> Vec<[f64; 2]> {
    let before = side.containers();
    // The service has a second task, so that its name always has an address.
    side.create_on_host("web", "net", HOSTS, 2);
    side.wait_running("web", 2);
    let (victim, address) = side.endpoints("web")[0];
    let address = IpAddr::V4(address);
    for client in clients {
        wait("all clients to resolve the address", TIMEOUT, || {
            let known = client.lookup("tasks.web.").records;
            if known.contains(&address.to_string()) { Ok(()) } else { Err(format!("{known:?}")) }
        });
    }
    let seen = std::thread::scope(|scope| {
        let watch = |client: &TaskProcess| {
            let client = *client;
            let names = scope.spawn(move || until_gone_from_dns(client, "tasks.web.", address));
            let balancing =
                balances.then(|| scope.spawn(move || until_gone_from_load_balancing(client, address)));
            (names, balancing)
        };
        let watches: Vec<_> = clients.iter().map(watch).collect();
        let begun = Instant::now();
        kill(Pid::from_raw(victim.pid), Signal::SIGKILL).unwrap_or_else(|error| panic!("no victim: {error}"));
        let since = |at: Instant| at.saturating_duration_since(begun).as_secs_f64() * 1e3;
        let joined = watches.into_iter().map(|(names, balancing)| {
            let names = names.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause));
            let balancing =
                balancing.map(|watch| watch.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause)));
            [since(names), balancing.map_or(0.0, since)]
        });
        joined.collect()
    });
    side.command(&["service", "rm", "web"]).ok();
    wait("the tasks to go", TIMEOUT, || match side.containers() {
        left if left <= before => Ok(()),
        left => Err(format!("{left} are left")),
    });
    seen
}
