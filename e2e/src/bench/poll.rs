//! Polls a service from inside a task until it answers, or until one of its tasks is gone from DNS or load
//! balancing.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::{Duration, Instant};

use hickory_proto::op::Message;
use hickory_proto::rr::{RData, RecordType};

use crate::dns::{RESOLVER, encode_query};
use crate::netns;
use crate::task::TaskProcess;
use crate::wait::wait_with_pauses;

/// The time limit of one attempt. A measured time is off by no more than this.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Requests `http://<name>/` until a page comes, and returns when it came.
///
/// # Panics
///
/// Panics if none comes within a minute.
pub fn until_answered(from: TaskProcess, name: &str) -> Instant {
    let question = encode_query(name, RecordType::A);
    until(from, &format!("a page of {name}"), || {
        let addresses = addresses(&question)?;
        let to = addresses.first().ok_or(io::ErrorKind::NotFound)?;
        page(SocketAddr::new(*to, 80))
    })
}

/// Requests a page at an address from the network namespace at the path `netns`, and returns when the first one came.
pub fn until_port_answers(netns: &str, to: SocketAddr) -> Instant {
    netns::run_in(netns, || wait_with_pauses(&format!("a page of {to}"), TIMEOUT, |_| PAUSE, || page(to)));
    Instant::now()
}

/// Queries the addresses of `name` until there are some and `gone` is not among them, and returns when that
/// was.
///
/// # Panics
///
/// Panics if `gone` is still there after a minute.
pub fn until_gone_from_dns(from: TaskProcess, name: &str, gone: IpAddr) -> Instant {
    let question = encode_query(name, RecordType::A);
    until(from, &format!("{gone} to leave {name}"), || {
        let addresses = addresses(&question)?;
        let is_gone = !addresses.is_empty() && !addresses.contains(&gone);
        is_gone.then_some(()).ok_or(io::ErrorKind::AlreadyExists.into())
    })
}

/// Reads the load-balancing rules of the task until `gone` is a backend of no service, and returns when that
/// was.
///
/// # Panics
///
/// Panics if `gone` is still there after a minute.
pub fn until_gone_from_load_balancing(from: TaskProcess, gone: IpAddr) -> Instant {
    let gone = gone.to_string();
    until(from, &format!("{gone} to be behind no service"), || {
        // The program inherits the task's network namespace from this thread.
        let table = Command::new("nft").args(["list", "map", "inet", "swarmd", "ip_backends"]).output()?;
        if !table.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&table.stderr).into_owned()));
        }
        let table = String::from_utf8_lossy(&table.stdout);
        let is_there = table.split([' ', ',', '\n', '\t']).any(|word| word == gone);
        (!is_there).then_some(()).ok_or(io::ErrorKind::AlreadyExists.into())
    })
}

fn until(from: TaskProcess, what: &str, check: impl FnMut() -> io::Result<()> + Send) -> Instant {
    from.in_netns(move || {
        wait_with_pauses(what, TIMEOUT, |_| PAUSE, check);
        Instant::now()
    })
}

/// Each query has a socket of its own, so that a late reply is not taken for the reply to the next query.
fn addresses(question: &[u8]) -> io::Result<Vec<IpAddr>> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.connect(RESOLVER)?;
    socket.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;
    socket.send(question)?;
    let mut reply = [0; 4096];
    let length = socket.recv(&mut reply)?;
    let reply = Message::from_vec(&reply[..length]).map_err(io::Error::other)?;
    let addresses = reply.answers.iter().filter_map(|record| match &record.data {
        RData::A(address) => Some(IpAddr::V4(address.0)),
        _ => None,
    });
    Ok(addresses.collect())
}

fn page(to: SocketAddr) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&to, ATTEMPT_TIMEOUT)?;
    // A server that has accepted the connection may take longer to answer.
    stream.set_read_timeout(Some(ATTEMPT_TIMEOUT * 20))?;
    stream.write_all(b"GET / HTTP/1.0\r\nHost: service\r\n\r\n")?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let is_page = answer.starts_with(b"HTTP/1.") && answer.get(9..12) == Some(b"200");
    is_page.then_some(()).ok_or(io::ErrorKind::InvalidData.into())
}
