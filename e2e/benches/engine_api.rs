//! Measures the Engine API of one host beside that of Docker, with the same client code.

use std::net::IpAddr;
use std::path::PathBuf;
use std::thread;

use e2e::bench::iperf::{self, Stream};
use e2e::bench::{RUNS, Table, median, seconds};
use e2e::docker::Daemon;
use e2e::engine_api::{clients, request};
use e2e::{Lab, TIMEOUT, run, wait};
use serde_json::{Value, json};

const NETWORKS: usize = 32;
const CONTAINERS: usize = 20;
/// The number of clients that start and remove the containers.
const CLIENTS: usize = 4;
/// The number of commands in one figure.
const COMMANDS: usize = 5;

struct Side {
    socket: PathBuf,
    image: String,
    client: String,
}

impl Side {
    fn call(&self, line: &str, body: &Value) -> Value {
        let (status, answer) =
            request(&self.socket, line, &if body.is_null() { String::new() } else { body.to_string() });
        assert!(status < 300, "{line}: {status} {answer}");
        answer
    }

    fn docker(&self, line: &str) -> String {
        let line = format!("--host unix://{} {}", self.socket.display(), line.replace("IMG", &self.image));
        run(&self.client, &Vec::from_iter(line.split(' '))).ok()
    }

    fn milliseconds_of(&self, line: &str) -> f64 {
        median((0..COMMANDS).map(|_| 1e3 * seconds(|| drop(self.docker(line)))).collect())
    }

    /// Returns the namespace and the address of a container.
    fn network_of(&self, name: &str) -> (String, IpAddr) {
        let container = self.call(&format!("GET /containers/{name}/json"), &Value::Null);
        let address = container["NetworkSettings"]["Networks"]["bridge"]["IPAddress"].as_str();
        let address = address.and_then(|address| address.parse().ok()).expect("the container has an address");
        (format!("/proc/{}/ns/net", container["State"]["Pid"]), address)
    }

    fn start_and_remove_containers(&self) -> f64 {
        let create = json!({ "Image": self.image, "Cmd": ["sleep", "1000"] });
        seconds(|| {
            share(CONTAINERS, CLIENTS, |number| {
                self.call(&format!("POST /containers/create?name=c{number}"), &create);
                self.call(&format!("POST /containers/c{number}/start"), &Value::Null);
            });
            share(CONTAINERS, CLIENTS, |number| {
                drop(self.call(&format!("DELETE /containers/c{number}?force=1"), &Value::Null));
            });
        })
    }

    fn networks_per_second(&self, driver: &str, clients: usize) -> f64 {
        let create = |number| {
            let ipam = json!({ "Config": [{ "Subnet": format!("10.99.{number}.0/24") }] });
            self.call(
                "POST /networks/create",
                &json!({ "Name": format!("n{number}"), "Driver": driver, "IPAM": ipam }),
            );
        };
        let time = seconds(|| share(NETWORKS, clients, create));
        share(NETWORKS, 1, |number| drop(self.call(&format!("DELETE /networks/n{number}"), &Value::Null)));
        NETWORKS as f64 / time
    }

    /// No node meets the constraint, so the tasks exist without containers.
    fn create_services(&self) {
        let task = json!({ "ContainerSpec": { "Image": self.image }, "Placement": { "Constraints": ["node.labels.a==b"] } });
        share(500, CLIENTS, |number| {
            let mode = json!({ "Replicated": { "Replicas": 10 } });
            self.call(
                "POST /services/create",
                &json!({ "Name": format!("s{number}"), "TaskTemplate": task, "Mode": mode }),
            );
        });
        wait("all tasks to wait for a node", TIMEOUT, || {
            let tasks = self.call("GET /tasks", &Value::Null);
            let waiting = tasks
                .as_array()
                .into_iter()
                .flatten()
                .filter(|task| task["Status"]["Err"].is_string())
                .count();
            if waiting == 5000 { Ok(()) } else { Err(format!("{waiting} do")) }
        });
    }

    /// The time does not include parsing the answer.
    fn milliseconds_to_get(&self, path: &str) -> f64 {
        let get = || e2e::engine_api::exchange(&self.socket, &format!("GET {path}"), "");
        median((0..COMMANDS).map(|_| 1e3 * seconds(|| drop(get()))).collect())
    }
}

/// Calls `work` with each number below `count`, on so many threads.
fn share(count: usize, threads: usize, work: impl Fn(usize) + Sync) {
    thread::scope(|scope| {
        for first in 0..threads {
            let work = &work;
            scope.spawn(move || (first..count).step_by(threads).for_each(work));
        }
    });
}

fn main() {
    let lab = Lab::new("bench engine api", 2);
    let (ours, theirs) = (lab.host(1), Daemon::start(lab.host(2)));
    ours.launch_with_defaults();
    ours.wait_ready();
    theirs.wait_ready();
    ours.sh(&format!("swarmctl image load --input {}", lab.archive(&lab.web_image()).display())).ok();
    let client = clients().pop().expect("there is a client");
    let sides = [ours.docker_socket(), theirs.socket_path().into()];
    let sides = sides.map(|socket| Side { socket, image: lab.web_image(), client: client.clone() });
    let table = Table::new("request", "Docker");
    let compare = |what: &str, unit: &str, measure: &dyn Fn(&Side) -> f64| {
        let turns = Vec::from_iter((0..RUNS).map(|_| sides.each_ref().map(measure)));
        let [our, their] = [0, 1].map(|at| median(turns.iter().map(|turn| turn[at]).collect()));
        table.compare(what, unit, our, their);
    };

    for (side, name) in sides.iter().flat_map(|side| [(side, "client"), (side, "server")]) {
        side.docker(&format!("run --detach --name {name} IMG sleep 100000"));
    }
    compare("`docker run --rm` of `true`", "ms", &|side| side.milliseconds_of("run --rm IMG true"));
    compare("`docker exec` of `true`", "ms", &|side| side.milliseconds_of("exec client true"));
    let what = format!("{CONTAINERS} containers started and removed, by {CLIENTS} clients");
    compare(&what, "s", &Side::start_and_remove_containers);
    let ends = sides.each_ref().map(|side| (side.network_of("client").0, side.network_of("server")));
    let streams = ends.each_ref().map(|(client, (server, to))| Stream {
        client,
        server,
        to: (*to, iperf::PORT).into(),
    });
    let gigabits = iperf::gigabits_in_turns(&streams, iperf::TURNS);
    table.compare("one TCP stream between containers on a bridge", "Gbit/s", gigabits[0], gigabits[1]);

    for (side, host) in sides.iter().zip(lab.hosts()) {
        side.docker("rm --force client server");
        side.docker(&format!("swarm init --advertise-addr {}", host.addr()));
    }
    compare("bridge networks created, by 1 client", "/s", &|side| side.networks_per_second("bridge", 1));
    compare("overlay networks created, by 32 clients", "/s", &|side| side.networks_per_second("overlay", 32));

    sides.iter().for_each(Side::create_services);
    compare("`GET /services` with 500 services", "ms", &|side| side.milliseconds_to_get("/services"));
    compare("`GET /tasks` with 5,000 tasks", "ms", &|side| side.milliseconds_to_get("/tasks"));
}
