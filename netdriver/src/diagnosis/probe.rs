//! Sends probes from the network namespace of a task, and reports which of them were answered.
//!
//! No process of the container takes part. `capture` records on both nodes how far the packets of a probe came; the
//! caller decides what that means.

mod capture;
mod packet;

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, timeout};

use crate::diagnosis::Diagnosis;
use crate::key::SandboxKey;

pub use capture::{Capture, CaptureFilter, CapturedPackets, SeenPackets, TunnelFilter};

/// Bytes of a small packet, the same as those of `ping`.
const SMALL_BYTES: usize = 84;
/// The number of echo requests of one size, and the time between them.
const ATTEMPTS: u32 = 4;
const INTERVAL: Duration = Duration::from_millis(300);
/// The time limit for the reply to the last request.
const LAST_TIMEOUT: Duration = Duration::from_millis(600);
/// The number of requests of one size, and the time between them, in the search for the largest size.
const SEARCH: (u32, Duration) = (2, Duration::from_millis(150));
/// The search for the largest size is exact to so many bytes.
const SEARCH_BYTES: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The bit of the token that marks requests to a virtual IP, which go to any of its backends.
const VIRTUAL_IP_BIT: u16 = 0x8000;

/// The probes to send from one task.
#[derive(Debug, Clone)]
pub struct Probe {
    pub sandbox: SandboxKey,
    pub address: IpAddr,
    /// The identifier of the ICMP messages. Its highest bit is not used.
    pub token: u16,
    /// Bytes of the largest packet that should arrive.
    pub full_bytes: usize,
    /// The TCP port to connect to.
    pub port: Option<u16>,
    pub virtual_ip: Option<IpAddr>,
}

#[derive(Debug, Clone)]
pub struct ProbeResult {
    pub small: PingResult,
    pub full: PingResult,
    /// Bytes of the largest packet that was answered. Only set if small packets were answered and full ones were not.
    pub largest: Option<usize>,
    pub connection: Option<ConnectResult>,
    pub virtual_ip_ping: Option<PingResult>,
    pub virtual_ip_connection: Option<ConnectResult>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PingResult {
    /// The time until the reply.
    Answered(Duration),
    Lost,
    /// The kernel refused to send the packet.
    Unsendable(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectResult {
    Connected,
    Refused,
    TimedOut,
    Failed(String),
}

impl Diagnosis {
    pub async fn probe(&self, probe: &Probe) -> ProbeResult {
        let connect = async |address: Option<IpAddr>| {
            Some(self.connect(&probe.sandbox, (address?, probe.port?).into()).await)
        };
        let (pings, virtual_ip_ping, connection, virtual_ip_connection) = tokio::join!(
            self.ping_all_sizes(probe),
            self.ping_virtual_ip(probe),
            connect(Some(probe.address)),
            connect(probe.virtual_ip)
        );
        let (small, full, largest) = pings;
        ProbeResult { small, full, largest, connection, virtual_ip_ping, virtual_ip_connection }
    }

    /// The results of small and full packets, and the size of the largest packet that was answered.
    async fn ping_all_sizes(&self, probe: &Probe) -> (PingResult, PingResult, Option<usize>) {
        let mut pinger = match self.pinger(&probe.sandbox, probe.address, probe.token).await {
            Ok(pinger) => pinger,
            Err(error) => {
                let unsendable = || PingResult::Unsendable(error.to_string());
                return (unsendable(), unsendable(), None);
            }
        };
        let small = pinger.ping(SMALL_BYTES, ATTEMPTS, INTERVAL).await;
        let full = match pinger.ping(probe.full_bytes, ATTEMPTS, INTERVAL).await {
            // Small packets were lost as well, so the size is not the reason.
            PingResult::Unsendable(_) if small == PingResult::Lost => PingResult::Lost,
            full => full,
        };
        let is_size_limited =
            matches!(small, PingResult::Answered(_)) && !matches!(full, PingResult::Answered(_));
        let largest = if is_size_limited { Some(pinger.find_largest(probe.full_bytes).await) } else { None };
        (small, full, largest)
    }

    async fn ping_virtual_ip(&self, probe: &Probe) -> Option<PingResult> {
        let token = probe.token ^ VIRTUAL_IP_BIT;
        Some(match self.pinger(&probe.sandbox, probe.virtual_ip?, token).await {
            Ok(mut pinger) => pinger.ping(SMALL_BYTES, ATTEMPTS, INTERVAL).await,
            Err(error) => PingResult::Unsendable(error.to_string()),
        })
    }

    async fn connect(&self, sandbox: &SandboxKey, to: SocketAddr) -> ConnectResult {
        let connecting = async { self.namespaces.tcp_towards(sandbox, to).await?.connect(to).await };
        match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(_)) => ConnectResult::Connected,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => ConnectResult::Refused,
            Ok(Err(error)) => ConnectResult::Failed(error.to_string()),
            Err(_) => ConnectResult::TimedOut,
        }
    }

    async fn pinger(&self, sandbox: &SandboxKey, to: IpAddr, token: u16) -> io::Result<Pinger> {
        let open = move || {
            let (domain, protocol) = match to {
                IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4),
                IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6),
            };
            let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
            if to.is_ipv4() {
                socket.set_header_included_v4(true)?;
            }
            socket.set_nonblocking(true)?;
            register(socket)
        };
        Ok(Pinger { socket: self.namespaces.run_in_sandbox(sandbox, open).await?, to, token, sequence: 0 })
    }
}

#[expect(
    deprecated,
    reason = "its successor is unsafe, for types that change their descriptor; a socket does not"
)]
fn register(socket: Socket) -> io::Result<AsyncFd<Socket>> {
    AsyncFd::new(socket)
}

/// Sends ICMP echo requests to one address.
struct Pinger {
    socket: AsyncFd<Socket>,
    to: IpAddr,
    token: u16,
    sequence: u16,
}

impl Pinger {
    /// Sends up to `attempts` requests of a size, until one is answered.
    async fn ping(&mut self, bytes: usize, attempts: u32, interval: Duration) -> PingResult {
        let first = self.sequence + 1;
        let mut sent = Vec::new();
        let mut unsendable = None;
        for attempt in 1..=attempts {
            self.sequence += 1;
            sent.push(Instant::now());
            let packet = packet::echo(self.to, self.token, self.sequence, bytes);
            if let Err(error) = self.socket.get_ref().send_to(&packet, &packet::target(self.to).into()) {
                unsendable = Some(error.to_string());
            }
            let is_last = attempt == attempts;
            let limit = if is_last { interval.max(LAST_TIMEOUT.min(interval * 2)) } else { interval };
            if let Ok(Ok(sequence)) = timeout(limit, self.receive_reply(first)).await {
                let sent = sent.get(usize::from(sequence - first));
                return PingResult::Answered(sent.map(Instant::elapsed).unwrap_or_default());
            }
        }
        unsendable.map_or(PingResult::Lost, PingResult::Unsendable)
    }

    /// Returns the sequence number of the next reply to a request since number `first`.
    async fn receive_reply(&self, first: u16) -> io::Result<u16> {
        let mut buffer = [0; 256];
        loop {
            let mut ready = self.socket.readable().await?;
            let received = ready.try_io(|socket| {
                let mut socket = socket.get_ref();
                socket.read(&mut buffer)
            });
            // The readiness was wrong: nothing has arrived.
            let Ok(received) = received else { continue };
            let sequence = packet::reply(&buffer[..received?], self.to.is_ipv6(), self.token);
            if let Some(sequence) = sequence.filter(|sequence| (first..=self.sequence).contains(sequence)) {
                return Ok(sequence);
            }
        }
    }

    /// Searches for the largest size that is answered. Small packets are answered, and those of `full` bytes are not.
    async fn find_largest(&mut self, full: usize) -> usize {
        let (mut answered, mut lost) = (SMALL_BYTES, full);
        while lost.saturating_sub(answered) > SEARCH_BYTES {
            let middle = (answered + lost) / 2 / SEARCH_BYTES * SEARCH_BYTES;
            let (attempts, interval) = SEARCH;
            match self.ping(middle, attempts, interval).await {
                PingResult::Answered(_) => answered = middle,
                PingResult::Lost | PingResult::Unsendable(_) => lost = middle,
            }
        }
        answered
    }
}
