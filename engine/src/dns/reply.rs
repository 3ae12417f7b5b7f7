//! Decides what happens to a DNS query.
//!
//! Pure. `lookup` decides what names mean, `encode` writes the replies, and `forward` sends queries for unknown names to
//! other servers.

use std::net::IpAddr;

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use ipnet::IpNet;

use super::encode::{self, Answer, HEADER_BYTES, Transport};
use super::lookup::{Names, ReverseName};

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
    let reply = |code, name: Option<Name>| {
        Decision::Reply(encode::reply(&query, transport, code, name.as_ref().map(Answer::Name)))
    };
    let name = text(&question.name).filter(|_| question.query_class == DNSClass::IN);
    let addresses = name.as_deref().and_then(|name| lookup.addresses(name));
    let reply_with = |found, is_of_family| {
        let comes_first = |address| name.as_deref().is_some_and(|name| lookup.comes_first(name, address));
        let answers = in_order(found, is_of_family, comes_first, random).into_iter().map(Answer::Address);
        Decision::Reply(encode::reply(&query, transport, ResponseCode::NoError, answers))
    };
    match (question.query_type, addresses) {
        (RecordType::A, Some(found)) => reply_with(found, IpAddr::is_ipv4),
        (RecordType::AAAA, Some(found)) => reply_with(found, IpAddr::is_ipv6),
        // An alias may be a real domain, whose other records are not ours.
        (_, Some(_)) if question.name.iter().len() > 1 => Decision::Forward(ResponseCode::NoError),
        (_, Some(_)) => reply(ResponseCode::NoError, None),
        (RecordType::PTR, None) => match arpa_address(&question.name).map(|ip| lookup.reverse_name(ip)) {
            Some(ReverseName::Found(name)) => reply(ResponseCode::NoError, host_name(&name)),
            Some(ReverseName::Unassigned) => reply(ResponseCode::NXDomain, None),
            Some(ReverseName::Foreign) | None => Decision::Forward(ResponseCode::NXDomain),
        },
        (_, None) => Decision::Forward(ResponseCode::NXDomain),
    }
}

/// The reply with an error code to a query that cannot be answered; none if the message is not a query.
pub fn failure(message: &[u8], code: ResponseCode) -> Option<Vec<u8>> {
    match parse(message) {
        Ok(query) => Some(encode::reply(&query, Transport::Udp, code, [])),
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
        let reply = encode::reply(&query, Transport::Udp, ResponseCode::BADVERS, []);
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

/// Selects the addresses of one family. Unless one of them comes first, they are rotated by `random`, so that
/// clients that take the first one spread over all.
fn in_order(
    mut addresses: Vec<IpAddr>,
    is_of_family: fn(&IpAddr) -> bool,
    comes_first: impl Fn(IpAddr) -> bool,
    random: u32,
) -> Vec<IpAddr> {
    addresses.retain(is_of_family);
    if addresses.len() > 1 {
        let first = addresses.iter().position(|address| comes_first(*address));
        let first = first.unwrap_or(random as usize % addresses.len());
        addresses.rotate_left(first);
    }
    addresses
}

/// None if the name is too long for DNS or has labels that host names must not have.
fn host_name(name: &str) -> Option<Name> {
    Name::from_ascii(format!("{name}.")).ok()
}

/// The address that a name below in-addr.arpa or ip6.arpa stands for; none if the name is of a whole network.
fn arpa_address(name: &Name) -> Option<IpAddr> {
    match name.parse_arpa_name().ok()? {
        IpNet::V4(net) if net.prefix_len() == 32 => Some(net.addr().into()),
        IpNet::V6(net) if net.prefix_len() == 128 => Some(net.addr().into()),
        _ => None,
    }
}
