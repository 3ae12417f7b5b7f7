//! Puts a constant load on a service and counts every request. No request is ever repeated.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::netns;
use crate::task::TaskProcess;
use crate::wait::wait;

/// The pause of a client between two requests.
const PAUSE: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(5);

/// Clients in tasks that send requests until `finish`. Each task has two: one keeps its connection open as
/// long as the server does, the other opens a connection for each request.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    answered: Arc<AtomicU64>,
    clients: Vec<JoinHandle<Tally>>,
}

/// The outcome of the requests.
#[derive(Debug, Default)]
pub struct Tally {
    pub answered: u64,
    pub failures: Vec<String>,
    /// The number of requests by answer.
    pub answers: BTreeMap<String, u64>,
    /// The number of requests that were answered on a connection that was already open.
    pub reused: u64,
}

impl Load {
    /// Starts the clients in the tasks `from`; they call port 80 of `to`.
    pub fn start(from: &[TaskProcess], to: IpAddr) -> Self {
        Self::between(&Vec::from_iter(from.iter().map(|inside| (inside.netns(), SocketAddr::new(to, 80)))))
    }

    /// Starts clients in network namespaces, each of which calls an address of its own.
    pub fn between(paths: &[(String, SocketAddr)]) -> Self {
        Self::with_timeout(TIMEOUT, paths)
    }

    /// Like [`between`](Self::between), for clients that wait so long for an answer.
    pub fn with_timeout(timeout: Duration, paths: &[(String, SocketAddr)]) -> Self {
        let (stop, answered) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let client = |path: &(String, SocketAddr), keep_alive| {
            let (stop, answered, (netns, to)) = (stop.clone(), answered.clone(), path.clone());
            std::thread::spawn(move || run(&netns, Client { to, keep_alive, timeout }, &stop, &answered))
        };
        let clients = paths.iter().flat_map(|path| [client(path, true), client(path, false)]).collect();
        Self { stop, answered, clients }
    }

    /// Returns the number of requests answered so far.
    pub fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Waits until so many more requests are answered.
    #[track_caller]
    pub fn wait_for_more(&self, requests: u64) {
        let wanted = self.answered() + requests;
        wait("requests to be answered", crate::TIMEOUT, || {
            if self.answered() >= wanted { Ok(()) } else { Err("too few requests were answered") }
        });
    }

    pub fn finish(mut self) -> Tally {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Tally::default();
        for client in self.clients.drain(..) {
            let tally = client.join().unwrap_or_else(|_| panic!("a client has failed"));
            all.answered += tally.answered;
            all.reused += tally.reused;
            all.failures.extend(tally.failures);
            tally.answers.into_iter().for_each(|(answer, n)| *all.answers.entry(answer).or_default() += n);
        }
        all
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy)]
struct Client {
    to: SocketAddr,
    keep_alive: bool,
    timeout: Duration,
}

fn run(netns: &str, client: Client, stop: &AtomicBool, answered: &AtomicU64) -> Tally {
    netns::enter(netns);
    let (mut tally, mut connection, begun) = (Tally::default(), None, Instant::now());
    while !stop.load(Ordering::Relaxed) {
        let was_open = connection.is_some();
        match request(client, &mut connection) {
            Ok(answer) => {
                tally.answered += 1;
                tally.reused += u64::from(was_open);
                answered.fetch_add(1, Ordering::Relaxed);
                *tally.answers.entry(answer).or_default() += 1;
            }
            Err(error) => {
                connection = None;
                let kind = if was_open { "an open connection" } else { "a new connection" };
                tally.failures.push(format!("after {:?}, on {kind}: {error}", begun.elapsed()));
            }
        }
        std::thread::sleep(PAUSE);
    }
    tally
}

/// Sends one request. If the server keeps the connection open, it is left in `connection`.
fn request(
    Client { to, keep_alive, timeout }: Client,
    connection: &mut Option<TcpStream>,
) -> io::Result<String> {
    let mut stream = match connection.take() {
        Some(stream) => stream,
        None => TcpStream::connect_timeout(&to, TIMEOUT)?,
    };
    stream.set_read_timeout(Some(timeout))?;
    let end = if keep_alive { "" } else { "Connection: close\r\n" };
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: service\r\n{end}\r\n").as_bytes())?;
    let mut answer = BufReader::new(&stream);
    let (mut length, mut closes, mut line) = (0, false, String::new());
    while line != "\r\n" {
        line.clear();
        if answer.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let header = line.trim().to_ascii_lowercase();
        closes |= header == "connection: close";
        if let Some(value) = header.strip_prefix("content-length: ") {
            length = value.parse().map_err(io::Error::other)?;
        }
    }
    let mut body = vec![0; length];
    answer.read_exact(&mut body)?;
    if keep_alive && !closes {
        *connection = Some(stream);
    }
    Ok(String::from_utf8_lossy(&body).trim().to_owned())
}
