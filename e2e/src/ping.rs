//! Pings from a task and counts the packets that are lost.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use socket2::{Domain, Protocol, Socket, Type};

use crate::guest;
use crate::task::TaskProcess;

/// The time between two pings. In a guest, 100 pings a second would take a third of its CPU.
fn interval() -> Duration {
    Duration::from_millis(if guest::in_guest() { 25 } else { 10 })
}

/// The time limit for the last answers.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
const IDENTIFIER: [u8; 2] = *b"sw";

/// Pings from inside a task, until `finish`.
///
/// The program `ping` polls without a pause when pings are this close together, and takes a whole CPU.
#[derive(Debug)]
pub struct Ping {
    /// The thread ends once it has sent this many pings.
    limit: Arc<AtomicU64>,
    thread: Option<JoinHandle<PingReport>>,
    started: Instant,
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct PingReport {
    pub sent: u64,
    /// The numbers of the pings without an answer, from 1.
    pub lost: Vec<u64>,
}

impl Ping {
    /// # Panics
    ///
    /// Panics if no socket can be opened in the task's network namespace.
    pub fn start(from: TaskProcess, to: Ipv4Addr) -> Self {
        let opened = from.in_netns(|| Echoes::open(to));
        let mut echoes = opened.unwrap_or_else(|error| panic!("cannot ping {to}: {error}"));
        let limit = Arc::new(AtomicU64::new(u64::MAX));
        let wanted = limit.clone();
        let thread = thread::spawn(move || {
            // The highest priority, so that each ping is sent on time.
            rustix::process::setpriority_process(None, -19).expect("tests run as root");
            while echoes.sent < wanted.load(Ordering::Relaxed) {
                echoes.request();
                thread::sleep(interval());
                echoes.receive();
            }
            let end = Instant::now();
            while !echoes.missing.is_empty() && end.elapsed() < LAST_ANSWERS {
                thread::sleep(interval());
                echoes.receive();
            }
            PingReport { sent: echoes.sent, lost: echoes.missing.into_iter().collect() }
        });
        Self { limit, thread: Some(thread), started: Instant::now() }
    }

    /// Stops the pings and returns their report.
    ///
    /// # Panics
    ///
    /// Panics if fewer than half of the pings due were sent, because then the count of lost ones proves
    /// nothing.
    #[track_caller]
    pub fn finish(self) -> PingReport {
        let due = (self.started.elapsed().as_millis() / interval().as_millis()) as u64;
        let report = self.finish_after(0);
        assert!(report.sent * 2 >= due, "only {} of {due} pings were sent", report.sent);
        report
    }

    /// Stops once at least `pings` have been sent, however long that takes, and returns their report.
    #[track_caller]
    pub fn finish_after(mut self, pings: u64) -> PingReport {
        self.limit.store(pings, Ordering::Relaxed);
        let thread = self.thread.take().expect("nothing else takes the thread");
        thread.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause))
    }
}

impl Drop for Ping {
    fn drop(&mut self) {
        self.limit.store(0, Ordering::Relaxed);
    }
}

/// The pings to one address, each with a number.
#[derive(Debug)]
struct Echoes {
    socket: Socket,
    sent: u64,
    missing: BTreeSet<u64>,
}

impl Echoes {
    fn open(to: Ipv4Addr) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?;
        socket.connect(&SocketAddrV4::new(to, 0).into())?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, sent: 0, missing: BTreeSet::new() })
    }

    fn request(&mut self) {
        self.sent += 1;
        self.missing.insert(self.sent);
        // A ping that cannot be sent is lost like any other.
        let _ = (&self.socket).write(&request(self.sent));
    }

    /// Takes all answers that have arrived.
    fn receive(&mut self) {
        let mut packet = [0; 128];
        loop {
            match (&self.socket).read(&mut packet) {
                Ok(length) => _ = answered(&packet[..length]).map(|number| self.missing.remove(&number)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The network reports a ping that did not arrive.
                Err(_) => {}
            }
        }
    }
}

/// Returns the ICMP message that asks for an answer with this number.
fn request(number: u64) -> [u8; 16] {
    let mut message = [0; 16];
    message[0] = ECHO_REQUEST;
    message[4..6].copy_from_slice(&IDENTIFIER);
    message[8..].copy_from_slice(&number.to_be_bytes());
    let sum: u32 =
        message.chunks_exact(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    let checksum = !((folded & 0xffff) + (folded >> 16)) as u16;
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    message
}

/// Returns the number of the ping that an IPv4 packet answers.
fn answered(packet: &[u8]) -> Option<u64> {
    let header = usize::from(packet.first()? & 0xf) * 4;
    let message = packet.get(header..header + 16)?;
    let number = u64::from_be_bytes(message[8..].try_into().ok()?);
    (message[0] == ECHO_REPLY && message[4..6] == IDENTIFIER).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_answer_to_an_own_ping_counts() {
        let request = request(0x0102_0304);
        assert_eq!(request, [8, 0, 0x80, 0x82, b's', b'w', 0, 0, 0, 0, 0, 0, 1, 2, 3, 4]);

        let packet = |message: &[u8]| [&[0x45; 20], message].concat();
        let answer = [&[ECHO_REPLY], &request[1..]].concat();
        assert_eq!(answered(&packet(&answer)), Some(0x0102_0304));
        assert_eq!(answered(&packet(&request)), None);
        assert_eq!(answered(&packet(&answer[..12])), None);
        assert_eq!(answered(&packet(&[0; 16])), None);
    }
}
