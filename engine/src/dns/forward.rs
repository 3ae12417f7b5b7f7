//! Forwards queries to other name servers.
//!
//! A query is sent on as it came, and its reply returned as it came, except for their ids. So DNS features that are
//! unknown here work as well. Replies are untrusted: one is accepted only if it answers the query.
//!
//! The word of the first server counts, since the others may know fewer names. They are asked early all the same, so
//! that their replies are there once the first one has had its time.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use compile_once::async_trait;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hickory_proto::op::ResponseCode;
use netdriver::{Namespaces, SandboxKey};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::time::{Instant, sleep_until, timeout};

use super::encode::{HEADER_BYTES, Transport};
use crate::kernel::Kernel;

/// Clients usually wait for 5 s. They get an error shortly before that.
pub const TIMEOUT: Duration = Duration::from_millis(4500);
/// The time that a server has for its reply before those of the next servers count.
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);
/// After this time without a reply, the query is also sent to the next server.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(700);
/// A server that has not replied for this time counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(3);
/// After this time without a reply, a query is sent again over UDP, since it may have been lost.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
/// Most bytes of a reply over UDP.
const MAX_UDP_BYTES: usize = 4096;

/// The network namespace from which queries are sent: the one whose configuration names the servers.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    Node,
    Sandbox(&'a dyn SandboxSockets, &'a SandboxKey),
}

/// Opens sockets in sandboxes. The standby has no [`Kernel`], since it must not change anything.
#[async_trait]
pub trait SandboxSockets: Send + Sync {
    async fn udp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket>;

    async fn tcp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket>;
}

#[async_trait]
impl SandboxSockets for Arc<dyn Kernel> {
    async fn udp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket> {
        self.udp_towards(sandbox, remote).await
    }

    async fn tcp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket> {
        self.tcp_towards(sandbox, remote).await
    }
}

#[async_trait]
impl SandboxSockets for Namespaces {
    async fn udp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket> {
        self.udp_towards(sandbox, remote).await
    }

    async fn tcp(&self, sandbox: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket> {
        self.tcp_towards(sandbox, remote).await
    }
}

/// The servers that have left the last query without a reply. The next servers do not wait long for them, so that a
/// dead server does not delay each query by `REPLY_TIMEOUT`. They are still asked first, and count again with any reply.
#[derive(Debug, Default)]
pub struct SilentServers(Mutex<BTreeSet<SocketAddr>>);

impl SilentServers {
    fn reply_timeout(&self, server: &SocketAddr) -> Duration {
        if self.0.lock().contains(server) { NEXT_SERVER_DELAY } else { REPLY_TIMEOUT }
    }

    fn set(&self, server: SocketAddr, is_silent: bool) {
        let mut silent = self.0.lock();
        if is_silent {
            silent.insert(server);
        } else {
            silent.remove(&server);
        }
    }
}

/// The servers for the queries of a task, the one whose word counts most first.
pub struct Servers<'a> {
    pub addresses: &'a [SocketAddr],
    pub source: Source<'a>,
    pub silent: &'a SilentServers,
}

/// The query to one server.
struct Attempt {
    server: SocketAddr,
    since: Instant,
    /// The time from which the replies of the next servers count.
    until: Instant,
    outcome: Outcome,
}

#[derive(PartialEq, Eq)]
enum Outcome {
    Pending,
    Useful(Vec<u8>),
    /// The server did not reply, or with an error: the next one may know the answer.
    Failed,
}

impl Servers<'_> {
    /// The useful reply that counts, or else the first reply at all; none if no server replied by the deadline.
    pub async fn ask(&self, query: &[u8], transport: Transport, deadline: Instant) -> Option<Vec<u8>> {
        let mut attempts: Vec<Attempt> = Vec::new();
        let (mut replies, mut fallback) = (FuturesUnordered::new(), None);
        loop {
            let now = Instant::now();
            let useful = take_reply(&mut attempts, now);
            let has_failed = attempts.len() == self.addresses.len()
                && attempts.iter().all(|attempt| attempt.outcome == Outcome::Failed);
            if useful.is_some() || has_failed || now >= deadline {
                self.note_silent(&attempts, now);
                return useful.or(fallback);
            }
            let next_due = next_due(&attempts, self.addresses.len(), now);
            if next_due.is_some_and(|due| due <= now) {
                let (index, server) = (attempts.len(), self.addresses[attempts.len()]);
                let until = deadline.min(now + self.silent.reply_timeout(&server));
                attempts.push(Attempt { server, since: now, until, outcome: Outcome::Pending });
                let reply = send_query(query, server, self.source, transport);
                replies.push(async move { (index, reply.await) });
                continue;
            }
            let expiries = attempts.iter().map(|attempt| attempt.until).filter(|until| *until > now);
            let wake = expiries.chain(next_due).fold(deadline, Instant::min);
            tokio::select! {
                Some((index, reply)) = replies.next() => {
                    attempts[index].outcome = self.outcome(attempts[index].server, reply, &mut fallback);
                }
                () = sleep_until(wake) => {}
            }
        }
    }

    fn outcome(
        &self,
        server: SocketAddr,
        reply: io::Result<Vec<u8>>,
        fallback: &mut Option<Vec<u8>>,
    ) -> Outcome {
        self.silent.set(server, reply.is_err());
        match reply {
            Ok(reply) if is_useful(&reply) => return Outcome::Useful(reply),
            Ok(reply) => _ = fallback.get_or_insert(reply),
            Err(error) => tracing::debug!(%server, %error, "a name server did not reply"),
        }
        Outcome::Failed
    }

    fn note_silent(&self, attempts: &[Attempt], now: Instant) {
        let pending = attempts.iter().filter(|attempt| attempt.outcome == Outcome::Pending);
        for attempt in pending.filter(|attempt| now - attempt.since >= SILENT_AFTER) {
            self.silent.set(attempt.server, true);
        }
    }
}

/// Takes the reply of the first server that has a useful one, unless a server before it still has time for its own.
fn take_reply(attempts: &mut [Attempt], now: Instant) -> Option<Vec<u8>> {
    let is_over = |attempt: &&mut Attempt| match attempt.outcome {
        Outcome::Pending => attempt.until <= now,
        Outcome::Useful(_) => false,
        Outcome::Failed => true,
    };
    let attempt = attempts.iter_mut().find(|attempt| !is_over(attempt))?;
    match &mut attempt.outcome {
        Outcome::Useful(reply) => Some(std::mem::take(reply)),
        Outcome::Pending | Outcome::Failed => None,
    }
}

/// The time at which the next of `count` servers is asked: at once if the last one has failed. None if all were asked,
/// or one has replied.
fn next_due(attempts: &[Attempt], count: usize, now: Instant) -> Option<Instant> {
    let has_reply = attempts.iter().any(|attempt| matches!(attempt.outcome, Outcome::Useful(_)));
    if attempts.len() == count || has_reply {
        return None;
    }
    let due = attempts.last().map(|last| match last.outcome {
        Outcome::Failed => last.since,
        _ => last.since + NEXT_SERVER_DELAY,
    });
    Some(due.unwrap_or(now))
}

pub fn response_code(reply: &[u8]) -> ResponseCode {
    ResponseCode::from_low(reply[3])
}

fn is_useful(reply: &[u8]) -> bool {
    matches!(response_code(reply), ResponseCode::NoError | ResponseCode::NXDomain)
}

async fn send_query(
    query: &[u8],
    server: SocketAddr,
    source: Source<'_>,
    transport: Transport,
) -> io::Result<Vec<u8>> {
    let mut forwarded = query.to_vec();
    forwarded[..2].copy_from_slice(&rand::random::<[u8; 2]>());
    let mut reply = match transport {
        Transport::Udp => query_over_udp(&forwarded, &source.udp_socket(server).await?).await?,
        Transport::Tcp => query_over_tcp(&forwarded, source.tcp_stream(server).await?).await?,
    };
    reply[..2].copy_from_slice(&query[..2]);
    Ok(reply)
}

async fn query_over_udp(query: &[u8], socket: &UdpSocket) -> io::Result<Vec<u8>> {
    loop {
        socket.send(query).await?;
        if let Ok(received) = timeout(RESEND_INTERVAL, receive_reply(query, socket)).await {
            return received;
        }
    }
}

async fn receive_reply(query: &[u8], socket: &UdpSocket) -> io::Result<Vec<u8>> {
    let mut reply = vec![0; MAX_UDP_BYTES];
    loop {
        let length = socket.recv(&mut reply).await?;
        if is_reply_to(query, &reply[..length]) {
            // A reply that fills the buffer may have been cut off. The TC bit makes the client repeat the query over
            // TCP.
            reply[2] |= if length == MAX_UDP_BYTES { 0x02 } else { 0 };
            reply.truncate(length);
            return Ok(reply);
        }
    }
}

async fn query_over_tcp(query: &[u8], mut stream: TcpStream) -> io::Result<Vec<u8>> {
    write_framed(&mut stream, query).await?;
    let length = stream.read_u16().await?;
    let mut reply = vec![0; length.into()];
    stream.read_exact(&mut reply).await?;
    if is_reply_to(query, &reply) {
        Ok(reply)
    } else {
        Err(io::Error::other("the reply does not answer the query"))
    }
}

/// Writes a message with its length before it, as TCP requires (RFC 1035 section 4.2.2). Both are one write, so that
/// they take one packet.
pub async fn write_framed(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let too_long = |_| io::Error::other("the message is longer than 65,535 bytes");
    let length = u16::try_from(message.len()).map_err(too_long)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}

/// Returns whether `reply` is a reply to `query`: id and question section must be equal (RFC 5452 section 9.1), except
/// for the case of names, which some servers change.
pub(super) fn is_reply_to(query: &[u8], reply: &[u8]) -> bool {
    let Some(end) = end_of_question(query) else { return false };
    reply.len() >= end
        && reply[..2] == query[..2]
        && reply[2] & 0x80 != 0
        && reply[4..6] == query[4..6]
        && reply[HEADER_BYTES..end].eq_ignore_ascii_case(&query[HEADER_BYTES..end])
}

/// The length of a message with one question up to the end of that question.
fn end_of_question(message: &[u8]) -> Option<usize> {
    let mut position = HEADER_BYTES;
    loop {
        match usize::from(*message.get(position)?) {
            0 => break,
            // A compression pointer, which cannot be right here: no name stands before the first one.
            length if length > 63 => return None,
            length => position += 1 + length,
        }
    }
    // Type and class of the question follow its name, two bytes each.
    let end = position + 1 + 4;
    (end <= message.len()).then_some(end)
}

impl Source<'_> {
    async fn udp_socket(self, server: SocketAddr) -> io::Result<UdpSocket> {
        match self {
            Self::Sandbox(sockets, key) => sockets.udp(key, server).await,
            Self::Node => {
                let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
                let socket = UdpSocket::bind(any).await?;
                socket.connect(server).await?;
                Ok(socket)
            }
        }
    }

    async fn tcp_stream(self, server: SocketAddr) -> io::Result<TcpStream> {
        let socket = match self {
            Self::Sandbox(sockets, key) => sockets.tcp(key, server).await?,
            Self::Node if server.is_ipv4() => TcpSocket::new_v4()?,
            Self::Node => TcpSocket::new_v6()?,
        };
        socket.connect(server).await
    }
}
