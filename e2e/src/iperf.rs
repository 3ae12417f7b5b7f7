//! Measures TCP throughput between two network namespaces with `iperf3`.

use std::net::{IpAddr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::command::netns_command;
use crate::wait::wait;

/// The port on which the server listens.
pub const PORT: u16 = 5201;
const SECONDS: &str = "4";

/// Returns the Gbit/s of one stream from the namespace `client` to `address` in the namespace `server`.
pub fn gigabits(client: &str, server: &str, address: impl Into<IpAddr>) -> f64 {
    gigabits_through(client, server, SocketAddr::new(address.into(), PORT))
}

/// The same for an address and a port that lead to [`PORT`] in the namespace `server`.
pub fn gigabits_through(client: &str, server: &str, to: SocketAddr) -> f64 {
    let mut server_process = Server::start(server);
    let report = wait("an iperf3 run", Duration::from_secs(30), || {
        let arguments = ["-c", &to.ip().to_string(), "-p", &to.port().to_string(), "-t", SECONDS, "-J"];
        let output = iperf(client).args(arguments).output().map_err(|error| error.to_string())?;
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
