//! Measures round trips of one byte over an open TCP connection between two network namespaces. That is the
//! part of a small request's time that the network takes.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::netns::run_in;

const PORT: u16 = 7007;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The first round trips are not counted, because the CPU's caches and clocks are not warmed up yet.
const WARM_UP: usize = 200;
const ROUNDS: usize = 5000;

#[derive(Debug, Clone, Copy)]
pub struct RoundTrips {
    pub median_us: f64,
    pub p99_us: f64,
}

/// Measures round trips from the namespace `client` to `address` in the namespace `server`.
///
/// # Panics
///
/// Panics if the connection cannot be made or breaks.
pub fn round_trips(client: &str, server: &str, address: impl Into<IpAddr>) -> RoundTrips {
    let to = SocketAddr::new(address.into(), PORT);
    let times = measure(client, server, to).unwrap_or_else(|error| panic!("no round trips to {to}: {error}"));
    RoundTrips { median_us: times[times.len() / 2], p99_us: times[times.len() * 99 / 100] }
}

/// Returns the microseconds of each round trip, sorted.
fn measure(client: &str, server: &str, to: SocketAddr) -> io::Result<Vec<f64>> {
    let listener = run_in(server, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)))?;
    let mut near = run_in(client, || TcpStream::connect_timeout(&to, TIMEOUT))?;
    let (mut far, _) = listener.accept()?;
    for stream in [&near, &far] {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
    }
    let returning = std::thread::spawn(move || -> io::Result<()> {
        let mut byte = [0];
        while far.read(&mut byte)? > 0 {
            far.write_all(&byte)?;
        }
        Ok(())
    });
    let mut times = Vec::with_capacity(ROUNDS);
    for round in 0..WARM_UP + ROUNDS {
        let begun = Instant::now();
        let mut byte = [0];
        near.write_all(&byte)?;
        near.read_exact(&mut byte)?;
        if round >= WARM_UP {
            times.push(begun.elapsed().as_secs_f64() * 1e6);
        }
    }
    drop(near);
    returning.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause))?;
    times.sort_by(f64::total_cmp);
    Ok(times)
}
