//! Resolves a name with the name server of a task, from a socket in the task's network namespace.

use std::net::IpAddr;
use std::time::Duration;

use engine::dns;
use engine::kernel::Kernel;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use netdriver::SandboxKey;
use tokio::time::timeout;

const DNS_PORT: u16 = 53;
/// A little more than the 4.5 s that the name server waits for others.
const TIMEOUT: Duration = Duration::from_millis(4700);
const MAX_BYTES: usize = 4096;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// The name of the response code; empty if there was no reply.
    pub code: String,
    /// IPv4 first.
    pub addresses: Vec<IpAddr>,
}

pub async fn resolve(kernel: &dyn Kernel, sandbox: &SandboxKey, name: &str) -> Reply {
    let (ipv4, ipv6) = tokio::join!(
        query(kernel, sandbox, name, RecordType::A),
        query(kernel, sandbox, name, RecordType::AAAA)
    );
    let addresses = [&ipv4, &ipv6].into_iter().flatten().flat_map(|reply| &reply.addresses);
    let addresses = addresses.copied().collect();
    let code = ipv4.or(ipv6).map(|reply| reply.code).unwrap_or_default();
    Reply { code, addresses }
}

async fn query(kernel: &dyn Kernel, sandbox: &SandboxKey, name: &str, kind: RecordType) -> Option<Reply> {
    let name = Name::from_ascii(format!("{}.", name.trim_end_matches('.'))).ok()?;
    let mut message = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.queries = vec![Query::query(name, kind)];
    let id = message.metadata.id;
    let message = message.to_vec().ok()?;
    let socket = kernel.udp_towards(sandbox, (dns::ADDRESS, DNS_PORT).into()).await.ok()?;
    let exchange = async {
        socket.send(&message).await.ok()?;
        let mut buffer = vec![0; MAX_BYTES];
        loop {
            let length = socket.recv(&mut buffer).await.ok()?;
            let reply = parse(&buffer[..length], id);
            if reply.is_some() {
                return reply;
            }
        }
    };
    timeout(TIMEOUT, exchange).await.ok().flatten()
}

/// None if the message does not have the `id` of the query.
fn parse(message: &[u8], id: u16) -> Option<Reply> {
    let message = Message::from_vec(message).ok().filter(|message| message.metadata.id == id)?;
    let addresses = message.answers.iter().filter_map(|record| match &record.data {
        RData::A(a) => Some(IpAddr::V4(a.0)),
        RData::AAAA(aaaa) => Some(IpAddr::V6(aaaa.0)),
        _ => None,
    });
    let code = code_name(message.metadata.response_code).to_owned();
    Some(Reply { code, addresses: addresses.collect() })
}

/// The names of RFC 2929.
fn code_name(code: ResponseCode) -> &'static str {
    match code {
        ResponseCode::NoError => "NOERROR",
        ResponseCode::NXDomain => "NXDOMAIN",
        ResponseCode::ServFail => "SERVFAIL",
        ResponseCode::Refused => "REFUSED",
        _ => "another error",
    }
}
