//! Decides what happens to a DNS query, and builds the replies that are made here.
//!
//! Pure. `lookup` decides what names mean, and `forward` sends queries for unknown names to other servers.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use ipnet::IpNet;

use super::lookup::{Names, ReverseName};

/// The time for which clients may keep an answer, in seconds. They repeat the query each time, since an address may be
/// removed at any moment and a query costs little.
pub const TTL: u32 = 0;
/// Bytes of a header (RFC 1035 section 4.1.1).
pub const HEADER_BYTES: usize = 12;
/// Most bytes over UDP, even if the client accepts more. RFC 6891 section 6.2.5 suggests this size.
const MAX_UDP_BYTES: u16 = 4096;
/// Bytes of an OPT record without options (RFC 6891 section 6.1.2).
const OPT_BYTES: usize = 11;
/// Bytes of a record without its name and data (RFC 1035 section 3.2.1).
const RECORD_BYTES: usize = 10;
/// The encoder writes a repeated name as a pointer of two bytes, but only among the first 120 names of a message. This
/// is a little less, so that it holds in any case.
const COMPRESSED_RECORDS: usize = 118;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    Reply(Vec<u8>),
    /// Another server may have the record. If the task may ask none, the reply has this code.
    Forward(ResponseCode),
    /// The message is not a query and gets no reply.
    Ignore,
}

/// Decides about a message that a task has sent. `random` selects the address that comes first in the reply.
pub fn decide(message: &[u8], lookup: &impl Names, transport: Transport, random: u32) -> Decision {
    let query = match parse(message) {
        Ok(query) => query,
        Err(decision) => return decision,
    };
    let question = &query.queries[0];
    let reply = |code, data: Vec<RData>| Decision::Reply(reply(&query, transport, code, data.into_iter()));
    let addresses = match question.query_class {
        DNSClass::IN => text(&question.name).and_then(|name| lookup.addresses(&name)),
        _ => None,
    };
    match (question.query_type, addresses) {
        (RecordType::A, Some(found)) => reply_with(&query, transport, found, IpAddr::is_ipv4, random),
        (RecordType::AAAA, Some(found)) => reply_with(&query, transport, found, IpAddr::is_ipv6, random),
        // An alias may be a real domain, whose other records are not ours.
        (_, Some(_)) if question.name.iter().len() > 1 => Decision::Forward(ResponseCode::NoError),
        (_, Some(_)) => reply(ResponseCode::NoError, vec![]),
        (RecordType::PTR, None) => match arpa_address(&question.name).map(|ip| lookup.reverse_name(ip)) {
            Some(ReverseName::Found(name)) => {
                reply(ResponseCode::NoError, ptr_data(&name).into_iter().collect())
            }
            Some(ReverseName::Unassigned) => reply(ResponseCode::NXDomain, vec![]),
            Some(ReverseName::Foreign) | None => Decision::Forward(ResponseCode::NXDomain),
        },
        (_, None) => Decision::Forward(ResponseCode::NXDomain),
    }
}

/// The reply with an error code to a query that cannot be answered; none if the message is not a query.
pub fn failure(message: &[u8], code: ResponseCode) -> Option<Vec<u8>> {
    match parse(message) {
        Ok(query) => Some(reply(&query, Transport::Udp, code, std::iter::empty())),
        Err(Decision::Reply(reply)) => Some(reply),
        Err(_) => None,
    }
}

/// Reads a query with one question, or decides about any other message.
fn parse(message: &[u8]) -> Result<Message, Decision> {
    // The QR bit marks a reply (RFC 1035 section 4.1.1). If replies got replies, two servers could exchange them for
    // ever.
    if message.len() < HEADER_BYTES || message[2] & 0x80 != 0 {
        return Err(Decision::Ignore);
    }
    let id = u16::from_be_bytes([message[0], message[1]]);
    let refuse = |op_code, code| {
        let reply = Message::error_msg(id, op_code, code);
        reply.to_vec().map_or(Decision::Ignore, Decision::Reply)
    };
    let query = Message::from_vec(message).map_err(|_| refuse(OpCode::Query, ResponseCode::FormErr))?;
    let op_code = query.metadata.op_code;
    if op_code != OpCode::Query {
        return Err(refuse(op_code, ResponseCode::NotImp));
    }
    if query.queries.len() != 1 {
        return Err(refuse(op_code, ResponseCode::FormErr));
    }
    if query.version() > 0 {
        let reply = reply(&query, Transport::Udp, ResponseCode::BADVERS, std::iter::empty());
        return Err(Decision::Reply(reply));
    }
    Ok(query)
}

/// The name in lower case and without the last dot. None if a label has a dot or is not ASCII, as in no name of ours.
fn text(name: &Name) -> Option<String> {
    let mut text = String::with_capacity(name.len());
    for label in name {
        if !label.is_ascii() || label.contains(&b'.') {
            return None;
        }
        text.push_str(str::from_utf8(label).ok()?);
        text.push('.');
    }
    text.pop();
    text.make_ascii_lowercase();
    Some(text)
}

/// Replies with the addresses of one family. They are rotated by `random`, so that clients that take the first one
/// spread over all.
fn reply_with(
    query: &Message,
    transport: Transport,
    mut addresses: Vec<IpAddr>,
    is_of_family: fn(&IpAddr) -> bool,
    random: u32,
) -> Decision {
    addresses.retain(is_of_family);
    if !addresses.is_empty() {
        let first = random as usize % addresses.len();
        addresses.rotate_left(first);
    }
    let data = addresses.into_iter().map(|address| match address {
        IpAddr::V4(v4) => RData::A(A(v4)),
        IpAddr::V6(v6) => RData::AAAA(AAAA(v6)),
    });
    Decision::Reply(reply(query, transport, ResponseCode::NoError, data))
}

/// None if the name is too long for DNS or has labels that host names must not have.
fn ptr_data(name: &str) -> Option<RData> {
    Name::from_ascii(format!("{name}.")).ok().map(|name| RData::PTR(PTR(name)))
}

/// The address that a name below in-addr.arpa or ip6.arpa stands for; none if the name is of a whole network.
fn arpa_address(name: &Name) -> Option<IpAddr> {
    match name.parse_arpa_name().ok()? {
        IpNet::V4(net) if net.prefix_len() == 32 => Some(net.addr().into()),
        IpNet::V6(net) if net.prefix_len() == 128 => Some(net.addr().into()),
        _ => None,
    }
}

/// A reply with as many of the records as fit. Over UDP the TC bit says when some are missing.
fn reply(
    query: &Message,
    transport: Transport,
    code: ResponseCode,
    data: impl ExactSizeIterator<Item = RData>,
) -> Vec<u8> {
    let mut reply = Message::new(query.metadata.id, MessageType::Response, OpCode::Query);
    reply.metadata.recursion_desired = query.metadata.recursion_desired;
    reply.metadata.checking_disabled = query.metadata.checking_disabled;
    reply.metadata.recursion_available = true;
    reply.metadata.authoritative = matches!(code, ResponseCode::NoError | ResponseCode::NXDomain);
    reply.metadata.response_code = code;
    reply.add_queries(query.queries.iter().cloned());
    let (count, max_bytes) = (data.len(), max_reply_bytes(query, transport));
    reply.insert_answers(records_that_fit(&query.queries[0].name, data, max_bytes));
    reply.metadata.truncation = reply.answers.len() < count && transport == Transport::Udp;
    if query.edns.is_some() {
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_UDP_BYTES).set_version(0);
        reply.set_edns(edns);
    }
    // The encoder fails only for names that it cannot write, and it has just read this one.
    reply.to_vec().unwrap_or_default()
}

/// Most bytes of a reply that the client accepts.
pub fn max_reply_bytes(query: &Message, transport: Transport) -> usize {
    match transport {
        Transport::Udp => query.max_payload().min(MAX_UDP_BYTES).into(),
        Transport::Tcp => u16::MAX.into(),
    }
}

/// The records that fit into `max_bytes` beside the header, the question and the OPT record.
fn records_that_fit(name: &Name, data: impl Iterator<Item = RData>, max_bytes: usize) -> Vec<Record> {
    // `Name::len` leaves out the length byte of the first label.
    let name_bytes = |name: &Name| name.len() + 1;
    // The question ends with its type and class, two bytes each.
    let mut size = HEADER_BYTES + name_bytes(name) + 4 + OPT_BYTES;
    let mut records = Vec::new();
    for data in data {
        let data_bytes = match &data {
            RData::A(_) => 4,
            RData::AAAA(_) => 16,
            RData::PTR(target) => name_bytes(target),
            // No other records are made here.
            _ => break,
        };
        let owner_bytes = if records.len() < COMPRESSED_RECORDS { 2 } else { name_bytes(name) };
        size += owner_bytes + RECORD_BYTES + data_bytes;
        if size > max_bytes {
            break;
        }
        records.push(Record::from_rdata(name.clone(), TTL, data));
    }
    records
}
