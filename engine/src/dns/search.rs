//! Looks up names without dots in the search domains of a task.
//!
//! The C library does this on the node itself. In a task it asks for such names as they are, since they are often those
//! of services, and then only glibc tries the search domains. So the name server does it for all of them. The reply has
//! the name that was found as an alias (CNAME).

use std::mem;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use tokio::time::Instant;

use super::encode::{TTL, Transport, max_reply_bytes};
use super::forward::{Servers, TIMEOUT, response_code};

/// Returns whether a query is for the address of a name without dots.
pub fn is_searched(query: &[u8]) -> bool {
    let query = Message::from_vec(query).ok();
    query.and_then(|mut query| query.queries.pop()).is_some_and(|question| {
        let wants_address = matches!(question.query_type, RecordType::A | RecordType::AAAA);
        question.name.num_labels() == 1 && wants_address && question.query_class == DNSClass::IN
    })
}

/// The reply about the name in the first of the `domains` that has it, or else about the name as it is. None if that is
/// not certain, since a server did not answer.
pub async fn search(
    query: &[u8],
    domains: &[String],
    servers: &Servers<'_>,
    transport: Transport,
) -> Option<Vec<u8>> {
    let deadline = Instant::now() + TIMEOUT;
    let mut is_certain = true;
    for domain in domains {
        let Some(qualified) = qualify(query, domain) else { continue };
        let reply = servers.ask(&qualified, transport, deadline).await;
        match reply.as_deref().map(response_code) {
            Some(ResponseCode::NoError) => {
                return reply.and_then(|reply| alias(query, &reply, transport));
            }
            None | Some(ResponseCode::ServFail) => is_certain = false,
            Some(_) => {}
        }
    }
    let reply = servers.ask(query, transport, deadline).await;
    reply.filter(|reply| is_certain || response_code(reply) != ResponseCode::NXDomain)
}

/// The same query for the name below `domain`. None if that is no valid name.
pub(super) fn qualify(query: &[u8], domain: &str) -> Option<Vec<u8>> {
    let mut message = Message::from_vec(query).ok()?;
    let question = message.queries.first_mut()?;
    question.name = question.name.clone().append_domain(&Name::from_ascii(domain).ok()?).ok()?;
    message.to_vec().ok()
}

/// Turns the reply about a qualified name into one to the original `query`.
pub(super) fn alias(query: &[u8], reply: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let (query, mut reply) = (Message::from_vec(query).ok()?, Message::from_vec(reply).ok()?);
    let name = query.queries.first()?.name.clone();
    let qualified = mem::replace(&mut reply.queries, query.queries.clone()).pop()?.name;
    reply.answers.insert(0, Record::from_rdata(name, TTL, RData::CNAME(CNAME(qualified))));
    // No server has signed this reply.
    reply.metadata.authentic_data = false;
    let bytes = reply.to_vec().ok()?;
    if bytes.len() <= max_reply_bytes(&query, transport) {
        return Some(bytes);
    }
    let mut truncated = reply.truncate();
    // The server's options, such as padding, may be too long by themselves.
    if let Some(edns) = &mut truncated.edns {
        *edns.options_mut() = Default::default();
    }
    truncated.to_vec().ok()
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{Edns, MessageType, OpCode, Query};
    use hickory_proto::rr::rdata::opt::EdnsOption;

    use super::*;

    #[test]
    fn a_reply_with_long_options_is_truncated_to_what_the_client_accepts() {
        let message = |kind, name| {
            let mut message = Message::new(7, kind, OpCode::Query);
            message.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
            message
        };
        let query = message(MessageType::Query, "db.").to_vec().unwrap();
        let mut reply = message(MessageType::Response, "db.example.");
        reply.edns.insert(Edns::new()).options_mut().insert(EdnsOption::Unknown(12, vec![0; 600]));
        let bytes = alias(&query, &reply.to_vec().unwrap(), Transport::Udp).unwrap();
        assert!(bytes.len() <= 512 && Message::from_vec(&bytes).unwrap().metadata.truncation);
    }
}
