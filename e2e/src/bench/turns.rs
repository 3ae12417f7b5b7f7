//! Compares network paths by the time of an *exchange*: a request of some size over an open TCP connection,
//! and one byte as its answer. The smallest exchange is a round trip, and a large one is a stream.
//!
//! The speed of a virtual machine changes within seconds, and the scheduler's choice of CPUs matters more than
//! a path does. So the paths take turns of milliseconds, and the client and the servers keep a CPU each.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::thread;
use std::time::{Duration, Instant};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::socket::sockopt::TcpCongestion;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, setsockopt};
use nix::unistd::Pid;

use super::median;
use crate::netns::run_in;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The size of each write and read, as in `iperf3`.
const CHUNK_BYTES: usize = 128 << 10;
/// Linux's default. Some machines use BBR, whose pacing limits a stream long before the path does.
const CONGESTION_CONTROL: &str = "cubic";
/// Two connections over the same path can differ by a percent or two, so a measurement uses many.
const TURNS_PER_CONNECTION: usize = 20;
const THIS_THREAD: Pid = Pid::from_raw(0);

/// The way from one network namespace to an address in another.
#[derive(Clone, Debug)]
pub struct Path {
    pub client: String,
    pub server: String,
    pub address: IpAddr,
}

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub request_bytes: usize,
    pub exchanges_per_turn: usize,
    pub turns: usize,
}

/// The seconds of one path's exchanges, turn by turn.
#[derive(Clone, Debug, Default)]
pub struct Times(Vec<Vec<f64>>);

impl Times {
    pub fn percentile(&self, percent: usize) -> f64 {
        let mut all = self.0.concat();
        all.sort_by(f64::total_cmp);
        all[all.len() * percent / 100]
    }

    /// Returns the median ratio to the times of `other` in the same turn.
    pub fn relative_to(&self, other: &Self) -> f64 {
        let turns = self.0.iter().zip(&other.0);
        median(turns.map(|(own, other)| median(own.clone()) / median(other.clone())).collect())
    }
}

impl Plan {
    pub const fn round_trips(turns: usize) -> Self {
        Self { request_bytes: 1, exchanges_per_turn: 25, turns }
    }

    pub const fn stream(turns: usize, bytes_per_turn: usize) -> Self {
        Self { request_bytes: bytes_per_turn, exchanges_per_turn: 1, turns }
    }

    pub fn bits_per_second(&self, times: &Times) -> f64 {
        self.request_bytes as f64 * 8.0 / times.percentile(50)
    }

    /// Returns the times of each path.
    ///
    /// # Panics
    ///
    /// Panics if a connection cannot be made, or breaks.
    pub fn run(&self, paths: &[Path]) -> Vec<Times> {
        let mut times = vec![Times::default(); paths.len()];
        for done in (0..self.turns).step_by(TURNS_PER_CONNECTION) {
            let part = Self { turns: TURNS_PER_CONNECTION.min(self.turns - done), ..*self };
            part.run_on_new_connections(paths, &mut times)
                .unwrap_or_else(|error| panic!("cannot measure {paths:?}: {error}"));
        }
        times
    }

    fn run_on_new_connections(&self, paths: &[Path], times: &mut [Times]) -> io::Result<()> {
        let allowed = sched_getaffinity(THIS_THREAD)?;
        let cpus = Vec::from_iter((0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu) == Ok(true)));

        let result = thread::scope(|scope| {
            // The servers inherit this CPU. Each ends when its client is dropped.
            pin_to(cpus[cpus.len() - 1])?;
            let mut clients = Vec::new();
            for path in paths {
                let (client, server) = connect(path)?;
                scope.spawn(|| self.serve(server));
                clients.push(client);
            }

            pin_to(cpus[0])?;
            self.take_turns(&clients, times)
        });

        sched_setaffinity(THIS_THREAD, &allowed)?;
        result
    }

    fn take_turns(&self, clients: &[TcpStream], times: &mut [Times]) -> io::Result<()> {
        let chunk = vec![1; CHUNK_BYTES];

        for _ in 0..self.turns {
            for (client, Times(turns)) in clients.iter().zip(times.iter_mut()) {
                let exchanges = (0..self.exchanges_per_turn).map(|_| self.exchange(client, &chunk));
                turns.push(exchanges.collect::<io::Result<_>>()?);
            }
        }
        Ok(())
    }

    fn exchange(&self, mut client: &TcpStream, chunk: &[u8]) -> io::Result<f64> {
        let start = Instant::now();
        for length in self.chunk_lengths() {
            client.write_all(&chunk[..length])?;
        }
        client.read_exact(&mut [0])?;
        Ok(start.elapsed().as_secs_f64())
    }

    fn serve(&self, mut server: TcpStream) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            for length in self.chunk_lengths() {
                server.read_exact(&mut chunk[..length])?;
            }
            server.write_all(&[0])?;
        }
    }

    fn chunk_lengths(&self) -> impl Iterator<Item = usize> {
        (0..self.request_bytes).step_by(CHUNK_BYTES).map(|sent| CHUNK_BYTES.min(self.request_bytes - sent))
    }
}

fn connect(path: &Path) -> io::Result<(TcpStream, TcpStream)> {
    let listener = run_in(&path.server, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
    setsockopt(&listener, TcpCongestion, &OsString::from(CONGESTION_CONTROL))?;

    let address = (path.address, listener.local_addr()?.port()).into();
    let client = run_in(&path.client, || dial(address))?;
    let (server, _) = listener.accept()?;

    for stream in [&client, &server] {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
    }
    Ok((client, server))
}

/// Chooses the congestion control before the handshake, in which BBR would turn on pacing.
fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket::socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, TcpCongestion, &OsString::from(CONGESTION_CONTROL))?;

    let client = TcpStream::from(socket);
    // This timeout also limits the handshake.
    client.set_write_timeout(Some(TIMEOUT))?;
    socket::connect(client.as_raw_fd(), &SockaddrStorage::from(address))?;
    Ok(client)
}

fn pin_to(cpu: usize) -> io::Result<()> {
    let mut set = CpuSet::new();
    set.set(cpu)?;
    Ok(sched_setaffinity(THIS_THREAD, &set)?)
}
