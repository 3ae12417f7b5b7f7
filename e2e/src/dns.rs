//! Queries DNS from inside tasks, and runs a name server there.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::A;
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::task::TaskProcess;
use crate::wait::wait;

/// The address at which a task finds its name server.
pub const RESOLVER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// The C library also makes two attempts of five seconds each.
const ATTEMPTS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a daemon may take to start its name servers.
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The response code (RFC 1035 section 4.1.1): 0 no error, 2 server failure, 3 no such name.
    pub code: u16,
    /// The data of the records, sorted.
    pub records: Vec<String>,
    /// The data of the records in the order of the reply.
    pub in_order: Vec<String>,
}

impl Answer {
    fn read(reply: &[u8]) -> Self {
        let reply = Message::from_vec(reply).unwrap_or_else(|error| panic!("not a reply: {error}"));
        let in_order: Vec<_> = reply.answers.iter().map(|record| record.data.to_string()).collect();
        let mut records = in_order.clone();
        records.sort();
        let code = reply.metadata.response_code.into();
        Self { code, records, in_order }
    }
}

/// A query that was sent once over UDP and once over TCP, and is never repeated.
#[derive(Debug)]
pub struct PendingLookup {
    udp: UdpSocket,
    tcp: TcpStream,
}

impl PendingLookup {
    fn send(question: &[u8]) -> io::Result<Self> {
        let udp = UdpSocket::bind("127.0.0.1:0")?;
        udp.send_to(question, RESOLVER)?;
        Ok(Self { udp, tcp: send_tcp(question)? })
    }

    /// Waits for both answers.
    pub fn answers(self) -> io::Result<[Answer; 2]> {
        let mut reply = [0; 4096];
        self.udp.set_read_timeout(Some(START_TIMEOUT))?;
        let length = self.udp.recv(&mut reply)?;
        Ok([Answer::read(&reply[..length]), Answer::read(&receive_tcp(self.tcp)?)])
    }
}

impl TaskProcess {
    /// Asks the task's name server for the IPv4 addresses of a name, without waiting.
    #[track_caller]
    pub fn begin_lookup(self, name: &str) -> PendingLookup {
        let question = encode_query(name, RecordType::A);
        self.in_netns(|| PendingLookup::send(&question)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Asks the task's name server for the IPv4 addresses of a name, over UDP.
    ///
    /// # Panics
    ///
    /// Panics if as many attempts as the C library makes bring no reply.
    #[track_caller]
    pub fn lookup(self, name: &str) -> Answer {
        self.lookup_as(RecordType::A, name)
    }

    /// Like [`lookup`](Self::lookup), but sends a single query.
    pub fn lookup_once(self, name: &str, timeout: Duration) -> io::Result<Answer> {
        let socket = self.in_netns(|| UdpSocket::bind("127.0.0.1:0"))?;
        socket.connect(RESOLVER)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.send(&encode_query(name, RecordType::A))?;

        let mut reply = [0; 4096];
        let length = socket.recv(&mut reply)?;
        Ok(Answer::read(&reply[..length]))
    }

    /// Asks the task's name server for the IPv6 addresses of a name.
    #[track_caller]
    pub fn lookup_v6(self, name: &str) -> Answer {
        self.lookup_as(RecordType::AAAA, name)
    }

    /// Asks the task's name server for the name of an IPv4 address.
    #[track_caller]
    pub fn reverse_lookup(self, address: Ipv4Addr) -> Answer {
        let [a, b, c, d] = address.octets();
        self.lookup_as(RecordType::PTR, &format!("{d}.{c}.{b}.{a}.in-addr.arpa."))
    }

    #[track_caller]
    fn lookup_as(self, kind: RecordType, name: &str) -> Answer {
        let question = encode_query(name, kind);
        let answer = self
            .in_netns(|| query_udp(&question))
            .unwrap_or_else(|error| panic!("cannot send the query: {error}"));
        answer.unwrap_or_else(|| panic!("no reply about {name}"))
    }

    /// Asks the task's name server for the IPv4 addresses of a name, over TCP.
    #[track_caller]
    pub fn lookup_tcp(self, name: &str) -> Answer {
        let question = encode_query(name, RecordType::A);
        let reply = self.in_netns(|| query_tcp(&question)).unwrap_or_else(|error| panic!("{name}: {error}"));
        Answer::read(&reply)
    }

    /// Waits until the answer to a query for `name` is as `expected` says.
    #[track_caller]
    pub fn wait_lookup(
        self,
        what: &str,
        bound: Duration,
        name: &str,
        expected: impl Fn(&Answer) -> bool,
    ) -> Answer {
        wait(what, bound, || {
            let answer = self.lookup(name);
            if expected(&answer) { Ok(answer) } else { Err(format!("{name} is {answer:?}")) }
        })
    }
}

/// Encodes a query for one name, with the id 7.
pub(crate) fn encode_query(name: &str, kind: RecordType) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    let name = Name::from_ascii(name).unwrap_or_else(|error| panic!("{name} is no name: {error}"));
    message.add_query(Query::query(name, kind));
    message.to_vec().unwrap_or_else(|error| panic!("no question: {error}"))
}

fn query_udp(question: &[u8]) -> io::Result<Option<Answer>> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.connect(RESOLVER)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut reply = [0; 4096];
    for _ in 0..ATTEMPTS {
        socket.send(question)?;
        match socket.recv(&mut reply) {
            Ok(length) => return Ok(Some(Answer::read(&reply[..length]))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn query_tcp(question: &[u8]) -> io::Result<Vec<u8>> {
    receive_tcp(send_tcp(question)?)
}

fn send_tcp(question: &[u8]) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&RESOLVER, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let length = u16::try_from(question.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), question].concat())?;
    Ok(stream)
}

fn receive_tcp(mut stream: TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}

/// A name server at port 53 of a task's namespace, until it is dropped. It gives the same address for every
/// name.
#[derive(Debug)]
pub struct NameServer {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl NameServer {
    /// # Panics
    ///
    /// Panics if the port is taken.
    pub fn start(place: TaskProcess, answer: Ipv4Addr) -> Self {
        let socket = place.in_netns(|| UdpSocket::bind("0.0.0.0:53"));
        let socket = socket.unwrap_or_else(|error| panic!("cannot bind port 53: {error}"));
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || serve(&socket, answer, &stopped));
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

fn serve(socket: &UdpSocket, address: Ipv4Addr, stop: &AtomicBool) {
    let _ = socket.set_read_timeout(Some(Duration::from_millis(50)));
    let mut question = [0; 4096];
    while !stop.load(Ordering::Relaxed) {
        let Ok((length, client)) = socket.recv_from(&mut question) else { continue };
        let Ok(query) = Message::from_vec(&question[..length]) else { continue };
        let mut reply = Message::response(query.metadata.id, OpCode::Query);
        reply.add_queries(query.queries.iter().cloned());
        let records = query.queries.iter().filter(|query| query.query_type == RecordType::A);
        reply.add_answers(
            records.map(|query| Record::from_rdata(query.name.clone(), 60, RData::A(A(address)))),
        );
        if let Ok(reply) = reply.to_vec() {
            let _ = socket.send_to(&reply, client);
        }
    }
}

/// The speed of a task's name server.
#[derive(Debug, Clone, Copy)]
pub struct QueryRate {
    pub per_second: f64,
    /// 99th percentile of the time from query to reply, in milliseconds.
    pub p99_ms: f64,
}

/// Queries `name` from `clients` clients at once for a `period`. Each client sends its next query when it has
/// the reply to the last one.
///
/// # Panics
///
/// Panics if a reply is missing or has an error.
pub fn measure(from: TaskProcess, name: &str, clients: usize, period: Duration) -> QueryRate {
    let begun = Instant::now();
    let times: Vec<Vec<f64>> = std::thread::scope(|scope| {
        let threads = (0..clients).map(|_| scope.spawn(|| from.in_netns(|| query_repeatedly(name, period))));
        let threads: Vec<_> = threads.collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause)))
            .collect()
    });
    let elapsed = begun.elapsed().as_secs_f64();
    let mut times = times.concat();
    times.sort_by(f64::total_cmp);
    QueryRate { per_second: times.len() as f64 / elapsed, p99_ms: times[times.len() * 99 / 100] * 1000.0 }
}

/// Sends one query after the other for a `period`; returns the seconds that each took.
fn query_repeatedly(name: &str, period: Duration) -> Vec<f64> {
    let question = encode_query(name, RecordType::A);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap_or_else(|error| panic!("no socket: {error}"));
    let ready = socket.connect(RESOLVER).and_then(|()| socket.set_read_timeout(Some(TIMEOUT)));
    ready.unwrap_or_else(|error| panic!("cannot send the query: {error}"));
    let (end, mut reply, mut times) = (Instant::now() + period, [0; 4096], Vec::new());
    while Instant::now() < end {
        let begun = Instant::now();
        let received = socket.send(&question).and_then(|_| socket.recv(&mut reply));
        let length = received.unwrap_or_else(|error| panic!("no reply about {name}: {error}"));
        assert!(length > 12 && reply[3] & 0x0f == 0, "{name}: {:?}", Answer::read(&reply[..length]));
        times.push(begun.elapsed().as_secs_f64());
    }
    times
}
