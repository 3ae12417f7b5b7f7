//! Measures TCP throughput between two network namespaces with `iperf3`.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::bench::median;
use crate::command::netns_command;
use crate::wait::wait;

/// The port on which the server listens.
pub const PORT: u16 = 5201;
/// Enough turns to tell streams apart that differ by a few percent.
pub const TURNS: usize = 20;
/// A turn takes about a tenth of a second. Client and server have a CPU each, since the scheduler's choice would change
/// the result by more than the path does.
const TURN: [&str; 4] = ["--bytes", "128M", "--affinity", "0,1"];

/// A stream between two namespaces, to an address and a port that lead to [`PORT`] in the namespace `server`.
#[derive(Debug, Clone, Copy)]
pub struct Stream<'a> {
    pub client: &'a str,
    pub server: &'a str,
    pub to: SocketAddr,
}

/// Returns the median Gbit/s of each stream. The streams take short turns, since the speed of a virtual machine changes within
/// seconds.
pub fn gigabits_in_turns(streams: &[Stream<'_>], turns: usize) -> Vec<f64> {
    let turn = |_| Vec::from_iter(streams.iter().map(|stream| measure(*stream)));
    let turns = Vec::from_iter((0..turns).map(turn));
    (0..streams.len()).map(|at| median(turns.iter().map(|turn| turn[at]).collect())).collect()
}

fn measure(Stream { client, server, to }: Stream<'_>) -> f64 {
    let mut server_process = Server::start(server);
    let report = wait("an iperf3 run", Duration::from_secs(30), || {
        let arguments = ["-c", &to.ip().to_string(), "-p", &to.port().to_string(), "-J"];
        let output = iperf(client).args(arguments).args(TURN).output().map_err(|error| error.to_string())?;
        let report: serde_json::Value =
            serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())?;
        report
            .pointer("/end/sum_received/bits_per_second")
            .and_then(|rate| rate.as_f64())
            .ok_or(report.to_string())
    });
    server_process.stop();
    report / 1e9
}

fn iperf(netns: &str) -> Command {
    netns_command(netns, "iperf3")
}

struct Server(Child);

impl Server {
    fn start(netns: &str) -> Self {
        let mut command = iperf(netns);
        command.args(["-s", "-1"]).stdout(Stdio::null());
        Self(command.spawn().unwrap_or_else(|error| panic!("cannot start iperf3: {error}")))
    }

    fn stop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}
