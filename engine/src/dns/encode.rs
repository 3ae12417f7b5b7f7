//! Writes the replies that are made on this node (RFC 1035 section 4.1). Pure.
//!
//! All records of such a reply have the name of the question, so each begins with the same pointer. A general encoder
//! would copy the name for each record, and search the message for it.

use std::net::IpAddr;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};

/// The time for which clients may keep an answer, in seconds. They repeat the query each time, since an address may be
/// removed at any moment and a query costs little.
pub const TTL: u32 = 0;
/// Bytes of a header (RFC 1035 section 4.1.1).
pub const HEADER_BYTES: usize = 12;
/// Most bytes over UDP without EDNS, which is room for most replies.
const PLAIN_UDP_BYTES: usize = 512;
/// Most bytes over UDP, even if the client accepts more. RFC 6891 section 6.2.5 suggests this size.
const MAX_UDP_BYTES: u16 = 4096;
/// Bytes of an OPT record without options (RFC 6891 section 6.1.2).
const OPT_BYTES: usize = 11;
/// A pointer to the name that follows the header (RFC 1035 section 4.1.4).
const QUESTION_NAME: [u8; 2] = [0xc0, HEADER_BYTES as u8];
const ROOT_NAME: [u8; 1] = [0];

/// The bits of a header's second word (RFC 6895 section 2).
mod flag {
    pub const RESPONSE: u16 = 1 << 15;
    pub const AUTHORITATIVE: u16 = 1 << 10;
    pub const TRUNCATED: u16 = 1 << 9;
    pub const RECURSION_DESIRED: u16 = 1 << 8;
    pub const RECURSION_AVAILABLE: u16 = 1 << 7;
    pub const CHECKING_DISABLED: u16 = 1 << 4;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// The data of a record: A or AAAA, or PTR.
pub enum Answer<'a> {
    Address(IpAddr),
    Name(&'a Name),
}

/// Most bytes of a reply that the client accepts.
pub fn max_reply_bytes(query: &Message, transport: Transport) -> usize {
    match transport {
        Transport::Udp => query.max_payload().min(MAX_UDP_BYTES).into(),
        Transport::Tcp => u16::MAX.into(),
    }
}

/// The reply to a query with one question, with as many of the answers as fit. Over UDP the TC bit says when some are
/// missing.
pub fn reply<'a>(
    query: &Message,
    transport: Transport,
    code: ResponseCode,
    answers: impl IntoIterator<Item = Answer<'a>>,
) -> Vec<u8> {
    let mut reply = Vec::with_capacity(PLAIN_UDP_BYTES);
    reply.resize(HEADER_BYTES, 0);
    let question = &query.queries[0];
    put_name(&mut reply, &question.name);
    put_words(&mut reply, [question.query_type.into(), question.query_class.into()]);

    let max_bytes = max_reply_bytes(query, transport) - OPT_BYTES;
    let (mut count, mut is_truncated) = (0, false);
    for answer in answers {
        let start = reply.len();
        put_answer(&mut reply, &answer);
        if reply.len() > max_bytes {
            reply.truncate(start);
            is_truncated = transport == Transport::Udp;
            break;
        }
        count += 1;
    }
    if query.edns.is_some() {
        // The class of this record is the size that we accept, and its TTL begins with the upper bits of the code.
        put_record(&mut reply, &ROOT_NAME, RecordType::OPT, MAX_UDP_BYTES, u32::from(code.high()) << 24, &[]);
    }

    // The last four words count the questions, answers, authorities and additional records.
    let header =
        [query.metadata.id, flags(query, code, is_truncated), 1, count, 0, query.edns.is_some().into()];
    reply[..HEADER_BYTES].copy_from_slice(header.map(u16::to_be_bytes).as_flattened());
    reply
}

fn flags(query: &Message, code: ResponseCode, is_truncated: bool) -> u16 {
    let set_if = |flag, is_set| if is_set { flag } else { 0 };
    flag::RESPONSE
        | flag::RECURSION_AVAILABLE
        | set_if(flag::AUTHORITATIVE, matches!(code, ResponseCode::NoError | ResponseCode::NXDomain))
        | set_if(flag::TRUNCATED, is_truncated)
        | set_if(flag::RECURSION_DESIRED, query.metadata.recursion_desired)
        | set_if(flag::CHECKING_DISABLED, query.metadata.checking_disabled)
        | u16::from(code.low())
}

fn put_answer(out: &mut Vec<u8>, answer: &Answer<'_>) {
    let mut put = |kind, data: &[u8]| put_record(out, &QUESTION_NAME, kind, DNSClass::IN.into(), TTL, data);
    match answer {
        Answer::Address(IpAddr::V4(address)) => put(RecordType::A, &address.octets()),
        Answer::Address(IpAddr::V6(address)) => put(RecordType::AAAA, &address.octets()),
        Answer::Name(name) => {
            let mut data = Vec::new();
            put_name(&mut data, name);
            put(RecordType::PTR, &data);
        }
    }
}

fn put_record(out: &mut Vec<u8>, name: &[u8], kind: RecordType, class: u16, ttl: u32, data: &[u8]) {
    let length = u16::try_from(data.len()).expect("a name has at most 255 bytes");
    out.extend_from_slice(name);
    put_words(out, [kind.into(), class, (ttl >> 16) as u16, ttl as u16, length]);
    out.extend_from_slice(data);
}

fn put_name(out: &mut Vec<u8>, name: &Name) {
    for label in name {
        out.push(u8::try_from(label.len()).expect("a label has at most 63 bytes"));
        out.extend_from_slice(label);
    }
    out.extend_from_slice(&ROOT_NAME);
}

fn put_words<const N: usize>(out: &mut Vec<u8>, words: [u16; N]) {
    out.extend_from_slice(words.map(u16::to_be_bytes).as_flattened());
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{Edns, MessageType, OpCode, Query};
    use hickory_proto::rr::{RData, Record};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_reply_has_the_bytes_that_hickory_writes(
            name in "([a-zA-Z0-9]{1,20}\\.){1,4}",
            addresses in prop::collection::vec(any::<IpAddr>(), 0..10),
            code in prop::sample::select(vec![ResponseCode::NoError, ResponseCode::ServFail, ResponseCode::BADVERS]),
            (id, recursion_desired, checking_disabled, has_edns) in any::<(u16, bool, bool, bool)>(),
        ) {
            let name = Name::from_ascii(name).unwrap();
            let mut query = Message::new(id, MessageType::Query, OpCode::Query);
            query.metadata.recursion_desired = recursion_desired;
            query.metadata.checking_disabled = checking_disabled;
            query.add_query(Query::query(name.clone(), RecordType::A));
            if has_edns {
                query.edns.insert(Edns::new()).set_max_payload(MAX_UDP_BYTES);
            }

            let mut expected = query.clone();
            expected.metadata.message_type = MessageType::Response;
            expected.metadata.recursion_available = true;
            expected.metadata.authoritative = code == ResponseCode::NoError;
            expected.metadata.response_code = code;
            expected.add_answers(addresses.iter().map(|ip| Record::from_rdata(name.clone(), TTL, RData::from(*ip))));

            let written = reply(&query, Transport::Udp, code, addresses.into_iter().map(Answer::Address));
            prop_assert_eq!(written, expected.to_vec().unwrap());
        }
    }
}
