//! Runs the machine's nginx and HAProxy in network namespaces, and sends them requests.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Instant;

use nix::sched::{CpuSet, sched_setaffinity};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::command::{netns_command, run_in_netns, start_logged, stop};
use crate::lab::Lab;
use crate::{TIMEOUT, netns, wait};

const CONNECTIONS: usize = 16;
const TURNS: usize = 200;
const REQUESTS_PER_TURN: usize = 800;
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: bench\r\n\r\n";
const CLIENT_CPU: usize = 0;
const SERVER_CPU: usize = 1;
const DURATION: &str = "1s";
/// Makes `wrk` end with a line of requests per second, two percentiles in microseconds, and errors.
const REPORT: &str = "done = function(summary, latency)
    local e = summary.errors
    print(summary.requests / summary.duration * 1e6, latency:percentile(50), latency:percentile(99),
        e.connect + e.read + e.write + e.status + e.timeout)
end";
/// Makes `wrk` exchange keys as browsers do. A machine may prefer a curve that is ten times slower.
const OPENSSL_CONFIG: &str = "openssl_conf = init
    init::ssl_conf = ssl
    ssl::system_default = tls
    tls::Groups = X25519";

/// A server, which ends when it is dropped.
#[derive(Debug)]
pub struct Server(Child);

impl Server {
    /// Starts an nginx that answers with two bytes.
    pub fn web(lab: &Lab, netns: &str, port: u16) -> Self {
        let server = format!("server {{ listen {port} backlog=4096; return 200 ok; }}");
        Self::nginx(
            lab,
            netns,
            port,
            &format!("http {{ access_log off; keepalive_requests 1000000000; {server} }}"),
        )
    }

    /// Starts an nginx whose stream module passes each port on to an address.
    pub fn nginx_proxy(lab: &Lab, netns: &str, routes: &[(u16, SocketAddr)]) -> Self {
        let mut servers = String::new();
        for (port, to) in routes {
            let _ = write!(servers, "server {{ listen {port} backlog=4096; proxy_pass {to}; }}");
        }
        Self::nginx(lab, netns, routes[0].0, &format!("stream {{ proxy_buffer_size 128k; {servers} }}"))
    }

    /// Starts an HAProxy in TCP mode that passes each port on to an address.
    pub fn haproxy(lab: &Lab, netns: &str, routes: &[(u16, SocketAddr)]) -> Self {
        let mut config =
            "global\n nbthread 1\n maxconn 1000\ndefaults\n mode tcp\n option splice-auto\n".to_owned();
        config += " timeout connect 5s\n timeout client 60s\n timeout server 60s\n";
        for (port, to) in routes {
            let _ = write!(config, "listen port{port}\n bind :{port}\n server one {to}\n");
        }
        let file = write(lab, &format!("haproxy-{}.cfg", routes[0].0), &config);
        Self::start(netns, routes[0].0, "haproxy", &["-db", "-f"], &file)
    }

    /// Keeps the server off the CPU of the client of [`requests_in_turns`].
    #[must_use]
    pub fn pinned(self) -> Self {
        pin(Pid::from_raw(self.0.id().cast_signed()), SERVER_CPU);
        self
    }

    pub(super) fn nginx(lab: &Lab, netns: &str, port: u16, blocks: &str) -> Self {
        let name = format!("nginx-{}-{port}", netns.replace('/', "-"));
        let pid = lab.folder().join(format!("{name}.pid")).display().to_string();
        let config = format!(
            "load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; master_process off; pid {pid};
             error_log stderr; events {{ worker_connections 1000; }} {blocks}"
        );
        let file = write(lab, &format!("{name}.conf"), &config);
        Self::start(netns, port, "nginx", &["-e", "stderr", "-c"], &file)
    }

    pub(super) fn start(netns: &str, port: u16, program: &str, arguments: &[&str], config: &Path) -> Self {
        let mut command = netns_command(netns, program);
        let server = Self(start_logged(command.args(arguments).arg(config), &config.with_extension("log")));
        wait(&format!("{program} to listen"), TIMEOUT, || {
            netns::run_in(netns, || TcpStream::connect(("127.0.0.1", port)))
        });
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        stop(&mut self.0, Signal::SIGTERM);
    }
}

/// Makes a namespace forget closed connections at once. A benchmark uses up all ports of a client within seconds, and would
/// then measure how long new connections wait for old ones in the state TIME-WAIT.
pub fn skip_time_wait(netns: &str) {
    let settings = ["net.ipv4.tcp_max_tw_buckets=0", "net.netfilter.nf_conntrack_tcp_timeout_time_wait=1"];
    run_in_netns(netns, "sysctl", &settings).ok();
}

#[derive(Debug, Clone, Copy)]
pub struct Requests {
    pub per_second: f64,
    pub median_us: f64,
    pub p99_us: f64,
}

/// Sends requests from the namespace `client`, on open connections or each on a new one.
///
/// # Panics
///
/// Panics if a request fails.
pub fn requests(lab: &Lab, client: &str, to: SocketAddr, keep_alive: bool) -> Requests {
    let header = if keep_alive { "Connection: keep-alive" } else { "Connection: close" };
    requests_for(lab, client, &format!("http://{to}/"), &[header])
}

/// Like [`requests`], for a URL.
pub(super) fn requests_for(lab: &Lab, client: &str, url: &str, headers: &[&str]) -> Requests {
    let script = write(lab, "report.lua", REPORT).display().to_string();
    let connections = CONNECTIONS.to_string();
    let openssl = format!("OPENSSL_CONF={}", write(lab, "wrk.cnf", OPENSSL_CONFIG).display());
    let mut arguments = vec![&openssl, "wrk", "-t1", "-c", &connections, "-d", DURATION, "-s", &script, url];
    arguments.extend(headers.iter().flat_map(|header| ["-H", header]));

    let output = run_in_netns(client, "env", &arguments).ok();
    let figures = output
        .lines()
        .last()
        .into_iter()
        .flat_map(str::split_whitespace)
        .filter_map(|word| word.parse().ok());
    let [per_second, median_us, p99_us, 0.0] = Vec::<f64>::from_iter(figures)[..] else { panic!("{output}") };
    Requests { per_second, median_us, p99_us }
}

/// Returns the requests per second of each path, a client's namespace with a server's address, in each of many short turns.
/// `wrk` runs for whole seconds, within which the speed of a virtual machine changes by more than similar paths differ.
pub fn requests_in_turns(paths: &[(&str, SocketAddr)]) -> Vec<Vec<f64>> {
    let turn = |(client, to): &(&str, SocketAddr)| {
        let measured = netns::run_in(client, || short_turn(*to));
        measured.unwrap_or_else(|error| panic!("a request to {to} has failed: {error}"))
    };
    (0..TURNS).map(|_| paths.iter().map(turn).collect()).collect()
}

/// Keeps one request under way on each connection. An answer is short enough for one read.
fn short_turn(to: SocketAddr) -> io::Result<f64> {
    pin(Pid::from_raw(0), CLIENT_CPU);
    let connections: Vec<TcpStream> =
        (0..CONNECTIONS).map(|_| TcpStream::connect(to)).collect::<Result<_, _>>()?;
    let mut answer = [0; 1024];
    let mut next = |mut connection: &TcpStream| match connection.read(&mut answer)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => connection.write_all(REQUEST),
    };
    connections.iter().try_for_each(|mut connection| connection.write_all(REQUEST))?;
    connections.iter().try_for_each(&mut next)?;
    let start = Instant::now();
    connections.iter().cycle().take(REQUESTS_PER_TURN).try_for_each(next)?;
    Ok(REQUESTS_PER_TURN as f64 / start.elapsed().as_secs_f64())
}

fn pin(thread: Pid, cpu: usize) {
    let mut cpus = CpuSet::new();
    cpus.set(cpu).and_then(|()| sched_setaffinity(thread, &cpus)).expect("the machine has two CPUs");
}

pub(super) fn write(lab: &Lab, name: &str, text: &str) -> PathBuf {
    let file = lab.folder().join(name);
    fs::write(&file, text).unwrap_or_else(|error| panic!("cannot write {}: {error}", file.display()));
    file
}
