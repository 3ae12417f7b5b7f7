//! Compares a service's virtual address with the address of its task, between two hosts: throughput and the
//! time of a request.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Instant;

use e2e::bench::iperf::{self, Stream};
use e2e::bench::{RUNS, Table, median};
use e2e::{Lab, Swarmd, TaskProcess};

/// The number of requests behind each median.
const REQUESTS: usize = 500;

fn main() {
    let lab = Lab::swarm("bench service address", 1, 1);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let image = format!("{}:1", lab.graceful_image());
    for (name, place) in [("client", "node.hostname==h1"), ("server", "node.hostname==h2")] {
        h1.sh(&format!(
            "swarmctl service create --constraint {place} --network net --name {name} \
             {image} /bin/graceful"
        ))
        .ok();
    }
    let server = &h1.wait_running("server", 1)[0];
    let [client, serving] = [&h1.wait_running("client", 1)[0], server].map(|task| lab.enter(task));
    let direct = IpAddr::V4(server.address("10.0.9."));
    let address = Swarmd(&lab).virtual_address("server");

    let mut figures: [[Vec<f64>; 2]; 3] = Default::default();
    let ends = [client, serving].map(|task| task.netns());
    let streams = [address, direct].map(|to| Stream {
        client: &ends[0],
        server: &ends[1],
        to: (to, iperf::PORT).into(),
    });
    for _ in 0..RUNS {
        let gigabits = iperf::gigabits_in_turns(&streams, iperf::TURNS);
        for (side, to) in [address, direct].into_iter().enumerate() {
            figures[0][side].push(gigabits[side]);
            figures[1][side].push(microseconds(client, to, false));
            figures[2][side].push(microseconds(client, to, true));
        }
    }
    let [throughput, new, open] = figures.map(|sides| sides.map(median));
    let table = Table::new("between tasks on two hosts", "direct");
    table.compare("TCP, one stream", "Gbit/s", throughput[0], throughput[1]);
    table.compare("request on a new connection", "us", new[0], new[1]);
    table.compare("request on an open connection", "us", open[0], open[1]);
}

/// Returns the median time of a request.
fn microseconds(from: TaskProcess, to: IpAddr, keep_alive: bool) -> f64 {
    let times = from.in_netns(|| -> std::io::Result<Vec<f64>> {
        let to = SocketAddr::new(to, 80);
        let mut open = TcpStream::connect(to)?;
        let mut times = Vec::new();
        for _ in 0..REQUESTS {
            let start = Instant::now();
            if keep_alive {
                request(&mut open, "")?;
            } else {
                request(&mut TcpStream::connect(to)?, "Connection: close\r\n")?;
            }
            times.push(start.elapsed().as_secs_f64() * 1e6);
        }
        Ok(times)
    });
    median(times.unwrap_or_else(|error| panic!("a request failed: {error}")))
}

fn request(stream: &mut TcpStream, header: &str) -> std::io::Result<()> {
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: x\r\n{header}\r\n").as_bytes())?;
    // The answer fits into one segment.
    let mut answer = [0; 1024];
    match stream.read(&mut answer)? {
        0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}
