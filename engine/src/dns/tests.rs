//! Replies to queries about made-up networks.

mod properties;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ethernet::mac_for;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use netdriver::{Peer, Subnet};
use proto::model::TaskId;

use super::encode::Transport;
use super::lookup::{Lookup, Names, ReverseName};
use super::reply::{Decision, decide, failure};
use super::zones::{Zone, resolvable};
use crate::endpoints::{Endpoint, NetworkEndpoints, VirtualIp};
use crate::network_config::{SwarmDriver, SwarmNetwork};

fn network(name: &str, octet: u8) -> SwarmNetwork {
    let net = format!("10.0.{octet}.0/24").parse().unwrap();
    SwarmNetwork {
        id: format!("id-{name}").as_str().into(),
        name: name.into(),
        driver: SwarmDriver::Overlay { vni: 4096 + u32::from(octet) },
        subnets: vec![Subnet { net, gateway: [10, 0, octet, 1].into() }],
        mtu: None,
        encrypted: false,
        internal: false,
        ingress: false,
        object: None,
        multicast: false,
    }
}

fn endpoint(service: &str, task: &str, address: [u8; 4], ready: bool) -> Endpoint {
    Endpoint {
        node: "n2".into(),
        service: format!("id-{service}").as_str().into(),
        service_name: service.into(),
        stack: String::new(),
        task_name: format!("{service}.1.{task}"),
        aliases: vec![format!("{service}-alias")],
        hostname: format!("{service}-{task}"),
        ready,
        starting: false,
        lost: false,
        peer: Arc::new(Peer {
            mac: mac_for(IpAddr::from(address)),
            addresses: vec![address.into()],
            vtep: [192, 0, 2, 2].into(),
            sources: Vec::new(),
        }),
        earlier_ports: Vec::new(),
    }
}

fn virtual_ip(service: &str, address: [u8; 4]) -> VirtualIp {
    let aliases = vec![format!("{service}-alias")];
    VirtualIp {
        service_name: service.into(),
        stack: String::new(),
        addresses: vec![address.into()],
        aliases,
        prefer_local: false,
    }
}

/// A task id of the real length, 25 characters.
const LONG_ID: &str = "abcdefghijkl0123456789xyz";

/// A task on two networks. On `front` there are the service `Web`, with a virtual IP and two ready tasks of three, and
/// `db` without virtual IP. On `Back.net` there are another `db`, and `idle` without a ready task.
struct Client {
    front: SwarmNetwork,
    back: SwarmNetwork,
    /// The endpoints of the networks `front` and `back`.
    endpoints: [NetworkEndpoints; 2],
    task: TaskId,
}

impl Client {
    fn new() -> Self {
        let mut front = NetworkEndpoints::default();
        front.insert("t1".into(), endpoint("Web", "t1", [10, 0, 1, 11], true));
        front.insert("t2".into(), endpoint("Web", "t2", [10, 0, 1, 12], true));
        front.insert("t3".into(), endpoint("Web", "t3", [10, 0, 1, 13], false));
        front.insert_virtual_ip("id-Web".into(), virtual_ip("Web", [10, 0, 1, 2]));
        front.insert(LONG_ID.into(), endpoint("db", LONG_ID, [10, 0, 1, 21], true));
        let mut back = NetworkEndpoints::default();
        back.insert("t5".into(), endpoint("db", "t5", [10, 0, 2, 21], true));
        back.insert(
            "t6".into(),
            Endpoint { starting: true, ..endpoint("idle", "t6", [10, 0, 2, 31], false) },
        );
        Self {
            front: network("front", 1),
            back: network("Back.net", 2),
            endpoints: [front, back],
            task: "t9".into(),
        }
    }

    fn lookup(&self) -> Lookup<'_> {
        let networks = [&self.front, &self.back].into_iter().zip(&self.endpoints);
        let zones =
            networks.map(|(network, endpoints)| Zone { network, endpoints: endpoints.clone().into() });
        Lookup { task: &self.task, zones: zones.collect() }
    }

    fn ask(&self, name: &str, kind: RecordType) -> Option<(ResponseCode, Vec<String>)> {
        match decide(&query(name, kind).to_vec().unwrap(), &self.lookup(), Transport::Udp, 0) {
            Decision::Reply(reply) => {
                let reply = Message::from_vec(&reply).unwrap();
                Some((
                    reply.metadata.response_code,
                    reply.answers.iter().map(|r| r.data.to_string()).collect(),
                ))
            }
            Decision::Forward(_) => None,
            Decision::Ignore => panic!("{name} was ignored"),
        }
    }
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

#[test]
fn a_name_means_the_own_stack_first() {
    let mut client = Client::new();
    let mut add = |network: usize, stack: &str, name: &str, host: u8| {
        let (service, task) = (format!("{stack}_{name}"), format!("t{host}"));
        let endpoint = endpoint(&service, &task, [10, 0, 1, host], true);
        let endpoint = Endpoint { stack: stack.into(), aliases: vec![name.into()], ..endpoint };
        client.endpoints[network].insert(task.into(), endpoint);
    };
    add(0, "blog", "cache", 41);
    add(0, "blog", "queue", 42);
    add(0, "shop", "queue", 43);
    add(1, "shop", "cache", 44);
    add(0, "shop", "app", 45);
    // The stack keeps the name while its service has no task.
    let stopped = VirtualIp {
        stack: "shop".into(),
        aliases: vec!["db".into()],
        ..virtual_ip("shop_db", [10, 0, 2, 46])
    };
    client.endpoints[1].insert_virtual_ip("id-shop_db".into(), stopped);
    let mut find = |task: &str, name| {
        client.task = task.into();
        client.ask(name, RecordType::A).unwrap().1.join(" ")
    };
    for (name, expected) in [
        ("cache.", "10.0.1.44"),
        ("tasks.cache.", "10.0.1.44"),
        ("queue.front.", "10.0.1.43"),
        ("db.", "10.0.2.46"),
        ("tasks.db.", ""),
        ("cache.front.", "10.0.1.41"),
        ("blog_cache.", "10.0.1.41"),
    ] {
        assert_eq!(find("t45", name), expected, "{name}");
    }
    assert_eq!(find("t1", "queue."), "10.0.1.42 10.0.1.43");
}

/// On the network `front`, the service `web-api` of the stack `my-shop` has a ready task in slot 1, with its successor, and
/// a starting task in slot 2.
fn client_with_stack() -> Client {
    let mut client = Client::new();
    for (slot, host, ready) in [(1, 51, true), (2, 52, false), (1, 50, false)] {
        let task = format!("t{host}");
        let endpoint = Endpoint {
            stack: "my-shop".into(),
            task_name: format!("my-shop_web-api.{slot}.{task}"),
            aliases: vec!["web-api".into()],
            starting: !ready,
            ..endpoint("my-shop_web-api", &task, [10, 0, 1, host], ready)
        };
        client.endpoints[0].insert(task.into(), endpoint);
    }
    client
}

fn addresses_for(client: &mut Client, task: &str, name: &str) -> Option<String> {
    client.task = task.into();
    let (_, mut addresses) = client.ask(name, RecordType::A)?;
    addresses.sort();
    Some(addresses.join(" "))
}

#[test]
fn a_task_of_a_stack_finds_itself_by_the_name_of_its_service() {
    let mut client = client_with_stack();
    // It also finds the tasks of the other slots, with or without a virtual IP.
    assert_eq!(addresses_for(&mut client, "t52", "web-api.").unwrap(), "10.0.1.50 10.0.1.51 10.0.1.52");
    assert_eq!(addresses_for(&mut client, "t51", "web-api.").unwrap(), "10.0.1.51 10.0.1.52");

    let virtual_ip = VirtualIp { stack: "my-shop".into(), ..virtual_ip("my-shop_web-api", [10, 0, 1, 5]) };
    client.endpoints[0].insert_virtual_ip("id-my-shop_web-api".into(), virtual_ip);
    for (task, name, expected) in [
        ("t50", "web-api.", "10.0.1.50 10.0.1.52"),
        ("t51", "my-shop_web-api.", "10.0.1.51 10.0.1.52"),
        ("t51", "web-api.front.", "10.0.1.51 10.0.1.52"),
        ("t52", "tasks.web-api.", "10.0.1.51"),
        ("t52", "web.", "10.0.1.2"),
        ("t1", "web-api.", "10.0.1.5"),
        // A service outside of a stack behaves as in Docker's swarm mode.
        ("t1", "web.", "10.0.1.2"),
    ] {
        assert_eq!(addresses_for(&mut client, task, name).unwrap(), expected, "{name} in {task}");
    }
}

#[test]
fn the_container_names_of_compose_lead_to_slots() {
    let mut client = client_with_stack();
    for (task, name, expected) in [
        ("t1", "my-shop-web-api-1.", Some("10.0.1.51")),
        ("t1", "my-shop-web-api-2.", Some("10.0.1.52")),
        ("t1", "my-shop_web-api_2.front.", Some("10.0.1.52")),
        ("t1", "my-shop-web-api-3.", Some("")),
        ("t50", "my-shop-web-api-1.", Some("10.0.1.50")),
        ("t1", "my-shop-web-api.", None),
        ("t1", "shop-web-api-1.", None),
        ("t1", "web-1.", None),
    ] {
        assert_eq!(addresses_for(&mut client, task, name).as_deref(), expected, "{name} in {task}");
    }
}

#[test]
fn only_the_addresses_of_a_domain_are_ours() {
    let mut client = Client::new();
    let shop = VirtualIp { aliases: vec!["shop.test".into()], ..virtual_ip("shop", [10, 0, 1, 3]) };
    client.endpoints[0].insert_virtual_ip("id-shop".into(), shop);
    assert_eq!(client.ask("shop.test.", RecordType::A).unwrap().1, ["10.0.1.3"]);
    assert_eq!(client.ask("shop.test.", RecordType::AAAA), Some((ResponseCode::NoError, vec![])));
    for kind in [RecordType::TXT, RecordType::MX, RecordType::SOA, RecordType::CAA, RecordType::SRV] {
        let decision =
            decide(&query("shop.test.", kind).to_vec().unwrap(), &client.lookup(), Transport::Udp, 0);
        assert_eq!(decision, Decision::Forward(ResponseCode::NoError), "{kind}");
    }
}

#[test]
fn names_resolve_as_documented() {
    let client = Client::new();
    let addresses = |name: &str| {
        let (code, mut answers) = client.ask(name, RecordType::A)?;
        assert_eq!(code, ResponseCode::NoError, "{name}");
        answers.sort();
        Some(answers.join(" "))
    };
    for (name, expected) in [
        ("web.", Some("10.0.1.2")),
        ("WEB.", Some("10.0.1.2")),
        ("web-alias.", Some("10.0.1.2")),
        ("tasks.web.", Some("10.0.1.11 10.0.1.12")),
        ("tasks.web-alias.", Some("10.0.1.11 10.0.1.12")),
        ("Web.1.t1.", Some("10.0.1.11")),
        ("t1.", Some("10.0.1.11")),
        ("t3.", Some("")),
        ("web.1.t3.", Some("")),
        ("web.2.t1.", None),
        // The first network that knows the name decides.
        ("db.", Some("10.0.1.21")),
        ("db.back.net.", Some("10.0.2.21")),
        ("db.front.", Some("10.0.1.21")),
        ("tasks.db.back.net.", Some("10.0.2.21")),
        ("db.1.t5.", Some("10.0.2.21")),
        ("abcdefghijkl.", Some("10.0.1.21")),
        ("abcdefghijkl0123456789xyz.", Some("10.0.1.21")),
        ("abcdefghijk.", None),
        ("abcdefghijkl0.", None),
        ("web-t1.", Some("10.0.1.11")),
        ("web-t1.front.", Some("10.0.1.11")),
        // The name is known, but no task is ready.
        ("idle.", Some("")),
        ("tasks.idle.", Some("")),
        ("all.tasks.idle.", Some("10.0.2.31")),
        ("all.tasks.web-alias.front.", Some("10.0.1.11 10.0.1.12")),
        ("other.", None),
        ("web.other.", None),
        ("tasks.other.", None),
        ("front.", None),
        ("example.com.", None),
        (".", None),
    ] {
        assert_eq!(addresses(name).as_deref(), expected, "{name}");
    }
}

#[test]
fn a_dot_inside_a_label_separates_nothing() {
    let client = Client::new();
    assert!(client.ask("tasks.web.", RecordType::A).is_some());
    assert_eq!(client.ask(r"tasks\.web.", RecordType::A), None);
}

#[test]
fn queries_for_known_names_are_never_forwarded() {
    let client = Client::new();
    let nothing = Some((ResponseCode::NoError, vec![]));
    for kind in [RecordType::AAAA, RecordType::MX, RecordType::HTTPS, RecordType::ANY, RecordType::PTR] {
        assert_eq!(client.ask("web.", kind), nothing, "{kind}");
        assert_eq!(client.ask("example.com.", kind), None, "{kind}");
    }
}

#[test]
fn a_task_resolves_its_own_name_before_it_is_ready() {
    let mut client = Client::new();
    client.task = "t3".into();
    assert_eq!(client.ask("t3.", RecordType::A).unwrap().1, ["10.0.1.13"]);
    assert_eq!(client.ask("tasks.web.", RecordType::A).unwrap().1.len(), 2, "not as one of its service");
}

#[test]
fn services_may_share_an_alias() {
    let mut client = Client::new();
    let mut other = endpoint("extra", "t7", [10, 0, 1, 31], true);
    other.aliases = vec!["db-alias".into()];
    client.endpoints[0].insert("t7".into(), other);
    let answers: BTreeSet<_> = client.ask("db-alias.", RecordType::A).unwrap().1.into_iter().collect();
    assert_eq!(answers, BTreeSet::from(["10.0.1.21".to_owned(), "10.0.1.31".to_owned()]));
}

#[test]
fn addresses_resolve_to_names() {
    let client = Client::new();
    for (address, expected) in [
        ("11.1.0.10", Some((ResponseCode::NoError, vec!["Web.1.t1.front.".to_owned()]))),
        ("2.1.0.10", Some((ResponseCode::NoError, vec!["Web.front.".to_owned()]))),
        ("21.2.0.10", Some((ResponseCode::NoError, vec!["db.1.t5.Back.net.".to_owned()]))),
        ("13.1.0.10", Some((ResponseCode::NXDomain, vec![]))),
        ("77.1.0.10", Some((ResponseCode::NXDomain, vec![]))),
        ("1.3.0.10", None),
        ("1.0.10", None),
    ] {
        assert_eq!(client.ask(&format!("{address}.in-addr.arpa."), RecordType::PTR), expected, "{address}");
    }
    assert_eq!(client.ask("1.0.0.0.ip6.arpa.", RecordType::PTR), None);
}

#[test]
fn ipv4_and_ipv6_have_their_own_record_types() {
    let mut client = Client::new();
    let mut both = endpoint("six", "t8", [10, 0, 1, 41], true);
    Arc::make_mut(&mut both.peer).addresses.push("fd00::29".parse().unwrap());
    client.endpoints[0].insert("t8".into(), both);
    assert_eq!(client.ask("six.", RecordType::A).unwrap().1, ["10.0.1.41"]);
    assert_eq!(client.ask("six.", RecordType::AAAA).unwrap().1, ["fd00::29"]);
    let reverse = format!("9.2.{}d.f.ip6.arpa.", "0.".repeat(28));
    assert_eq!(client.ask(&reverse, RecordType::PTR).unwrap().1, ["six.1.t8.front."]);
}

#[test]
fn addresses_are_rotated() {
    let (client, message) = (Client::new(), query("tasks.web.", RecordType::A).to_vec().unwrap());
    let first = |random| match decide(&message, &client.lookup(), Transport::Udp, random) {
        Decision::Reply(reply) => Message::from_vec(&reply).unwrap().answers[0].data.to_string(),
        other => panic!("{other:?}"),
    };
    assert_eq!((first(0), first(1), first(2)), ("10.0.1.11".into(), "10.0.1.12".into(), "10.0.1.11".into()));
}

#[test]
fn invalid_queries_get_an_error_code() {
    let client = Client::new();
    let code =
        |message: &Message| match decide(&message.to_vec().unwrap(), &client.lookup(), Transport::Udp, 0) {
            Decision::Reply(reply) => {
                let reply = Message::from_vec(&reply).unwrap();
                assert_eq!((reply.metadata.id, reply.metadata.message_type), (7, MessageType::Response));
                Some(reply.metadata.response_code)
            }
            _ => None,
        };
    let web = query("web.", RecordType::A);
    let mut twice = web.clone();
    twice.add_query(web.queries[0].clone());
    assert_eq!(code(&twice), Some(ResponseCode::FormErr));
    let mut notify = web.clone();
    notify.metadata.op_code = OpCode::Notify;
    assert_eq!(code(&notify), Some(ResponseCode::NotImp));
    let mut later = web.clone();
    later.set_edns(Edns::new()).edns.as_mut().unwrap().set_version(1);
    // Code 16 has two names, and the library reads it as the other one.
    assert_eq!(code(&later).map(u16::from), Some(u16::from(ResponseCode::BADVERS)));
    let mut chaos = query("version.bind.", RecordType::TXT);
    chaos.queries[0].set_query_class(DNSClass::CH);
    assert_eq!(code(&chaos), None, "another server may know");

    let cut = &web.to_vec().unwrap()[..14];
    let Decision::Reply(reply) = decide(cut, &client.lookup(), Transport::Udp, 0) else { panic!("no reply") };
    assert_eq!(Message::from_vec(&reply).unwrap().metadata.response_code, ResponseCode::FormErr);
    let reply = failure(&web.to_vec().unwrap(), ResponseCode::ServFail).unwrap();
    assert_eq!(
        decide(&reply, &client.lookup(), Transport::Udp, 0),
        Decision::Ignore,
        "replies are not replied to"
    );
    assert_eq!(failure(&reply, ResponseCode::ServFail), None);
    assert_eq!(decide(&reply[..5], &client.lookup(), Transport::Udp, 0), Decision::Ignore);
}

#[test]
fn new_endpoints_resolve_once_they_are_reachable_and_removed_ones_no_longer() {
    let in_kernel = Client::new().endpoints[0].clone();
    let mut latest = in_kernel.clone();
    latest.remove(&"t1".into());
    latest.insert("t3".into(), endpoint("Web", "t3", [10, 0, 1, 13], true));
    latest.insert("t7".into(), endpoint("Web", "t7", [10, 0, 1, 17], true));
    let moved = Peer { vtep: [192, 0, 2, 9].into(), ..Peer::clone(&latest.get(&"t2".into()).unwrap().peer) };
    latest.insert(
        "t2".into(),
        Endpoint { peer: Arc::new(moved), ..endpoint("Web", "t2", [10, 0, 1, 12], true) },
    );
    latest.insert_virtual_ip("id-db".into(), virtual_ip("db", [10, 0, 1, 3]));

    let resolvable_now = resolvable(&latest, &in_kernel);
    let ready = |endpoints: &NetworkEndpoints| -> Vec<String> {
        endpoints
            .of_service(&"id-Web".into())
            .filter(|(_, e)| e.ready)
            .map(|(id, _)| id.to_string())
            .collect()
    };
    assert_eq!(ready(&resolvable_now), ["t3"], "the only one that is in the tables as it is now");
    assert!(
        resolvable_now.virtual_ip(&"id-db".into()).is_none()
            && resolvable_now.virtual_ip(&"id-Web".into()).is_some()
    );
    assert_eq!(resolvable(&latest, &latest), latest);
}
