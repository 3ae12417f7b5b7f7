//! The properties of the code that reads the queries of tasks and the replies of other servers. No socket is opened.

use std::net::IpAddr;
use std::sync::LazyLock;

use fuzz_target::Target;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};

use super::encode::{HEADER_BYTES, Transport, max_reply_bytes};
use super::forward::is_reply_to;
use super::lookup::Lookup;
use super::reply::{self, Decision};
use super::search;
use super::zones::Zone;
use crate::endpoints::{NetworkEndpoints, VirtualIp};
use crate::network_config::{SwarmDriver, SwarmNetwork};

pub const QUERIES: Target = Target { name: "dns-queries", seeds: query_seeds, check: check_query };
pub const REPLIES: Target = Target { name: "dns-replies", seeds: reply_seeds, check: check_reply };

/// The service `web` has more IPv6 addresses than fit into a reply without EDNS.
static ENDPOINTS: LazyLock<NetworkEndpoints> = LazyLock::new(|| {
    let ipv6 = (1..20).map(|host| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, host]));
    let addresses = ipv6.chain([IpAddr::from([192, 0, 2, 2])]).collect();
    let mut endpoints = NetworkEndpoints::default();
    endpoints.insert_virtual_ip(
        "s1".into(),
        VirtualIp {
            service_name: "web".into(),
            stack: String::new(),
            addresses,
            aliases: vec![],
            prefer_local: false,
        },
    );
    endpoints
});

fn decide(message: &[u8]) -> Decision {
    let network = SwarmNetwork {
        id: "n1".into(),
        name: "front".into(),
        driver: SwarmDriver::Overlay { vni: 4097 },
        subnets: vec![],
        mtu: None,
        encrypted: false,
        internal: false,
        ingress: false,
        object: None,
        multicast: false,
    };
    let zones = vec![Zone { network: &network, endpoints: ENDPOINTS.clone().into() }];
    reply::decide(message, &Lookup { task: &"t1".into(), zones }, Transport::Udp, 1)
}

fn query(name: &str, kind: RecordType, has_edns: bool) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(name).expect("the name is valid"), kind));
    message.edns = has_edns.then(Edns::new);
    message.to_vec().expect("the query is valid")
}

fn query_seeds() -> Vec<Vec<u8>> {
    vec![
        query("web.", RecordType::A, true),
        query("Web.front.", RecordType::AAAA, false),
        query("tasks.web.", RecordType::A, false),
        query("2.2.0.192.in-addr.arpa.", RecordType::PTR, false),
        query("other.", RecordType::A, true),
    ]
}

/// Each query gets a valid reply with its id and its question, in a size that the client accepts. A reply gets none.
fn check_query(input: &[u8]) -> Option<()> {
    let bytes = match decide(input) {
        Decision::Reply(bytes) => bytes,
        Decision::Forward(_) => {
            if search::is_searched(input) {
                search::qualify(input, "example");
            }
            reply::failure(input, ResponseCode::ServFail).expect("only queries are forwarded")
        }
        Decision::Ignore => {
            assert!(input.len() < HEADER_BYTES || input[2] & 0x80 != 0, "a query is ignored");
            return None;
        }
    };
    assert_eq!(bytes[..2], input[..2]);
    assert_eq!(decide(&bytes), Decision::Ignore);
    assert!(!is_reply_to(input, input));
    let reply = Message::from_vec(&bytes).expect("the reply is valid");
    if matches!(reply.metadata.response_code, ResponseCode::FormErr | ResponseCode::NotImp) {
        return None;
    }
    let query = Message::from_vec(input).expect("the query was answered");
    assert_eq!(reply.queries, query.queries);
    assert!(bytes.len() <= max_reply_bytes(&query, Transport::Udp));
    Some(())
}

fn reply_seeds() -> Vec<Vec<u8>> {
    let reply = |has_edns| match decide(&query("web.front.", RecordType::A, has_edns)) {
        Decision::Reply(bytes) => bytes,
        other => panic!("a known name gets {other:?}"),
    };
    vec![reply(false), reply(true)]
}

/// The reply about a name in a search domain becomes one to the task's query, in a size that the client accepts.
fn check_reply(input: &[u8]) -> Option<()> {
    let query = query("web.", RecordType::A, false);
    search::qualify(&query, "front").filter(|qualified| is_reply_to(qualified, input))?;
    let reply = search::alias(&query, input, Transport::Udp)?;
    assert!(is_reply_to(&query, &reply));
    assert!(reply.len() <= 512, "the reply has {} bytes", reply.len());
    Some(())
}
