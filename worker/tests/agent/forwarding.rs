//! Queries for names that no network of the task knows.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use engine::network::NetworkConfig;
use hickory_proto::op::ResponseCode;
use proto::wire;
use tokio::net::{TcpStream, UdpSocket};

use super::dns::{Found, Manner, ask, ask_tcp, name_server, question};
use super::names::{Names, task_network, web};
use super::node::{container, task};

/// A task on `net1` with its own name servers and search domains.
fn task_network_with(servers: &[&str], search: &[&str]) -> NetworkConfig {
    let mut task = task("t1", 3);
    let owned = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    container(&mut task).dns_config = Some(wire::container_spec::DnsConfig {
        nameservers: owned(servers),
        search: owned(search),
        // Without any, those of this machine would apply.
        options: owned(&["timeout:1"]),
    });
    worker::task_network::from_task(&task).unwrap()
}

async fn resolver(servers: &[&str]) -> (Names, SocketAddr) {
    Names::with_task(task_network_with(servers, &[]), vec![web("t9", 9, true)]).await
}

#[tokio::test]
async fn queries_for_unknown_names_are_forwarded() {
    let _server = name_server("127.77.1.1", Manner::Lies([192, 0, 2, 7])).await;
    let (_node, resolver) = resolver(&["127.77.1.1"]).await;
    assert_eq!(ask(resolver, "example.com.").await, Found::addresses(&["192.0.2.7"]));
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.9"]), "known here");
}

#[tokio::test]
async fn queries_over_tcp_are_forwarded_over_tcp() {
    let _server = name_server("127.77.2.1", Manner::Answers([192, 0, 2, 7])).await;
    let (_node, resolver) = resolver(&["127.77.2.1"]).await;
    let mut stream = TcpStream::connect(resolver).await.unwrap();
    assert_eq!(ask_tcp(&mut stream, "example.com.").await, Found::addresses(&["192.0.2.7"]));
    assert_eq!(ask_tcp(&mut stream, "tasks.web.").await, Found::addresses(&["10.0.9.9"]));
}

#[tokio::test]
async fn the_next_server_is_used_if_one_is_silent_absent_or_refuses() {
    let _silent = name_server("127.77.3.1", Manner::Silent).await;
    let _refuses = name_server("127.77.3.2", Manner::Says(ResponseCode::Refused)).await;
    let _answers = name_server("127.77.3.4", Manner::Answers([192, 0, 2, 7])).await;
    // There is no server at 127.77.3.3.
    let (_node, resolver) = resolver(&["127.77.3.1", "127.77.3.2", "127.77.3.3", "127.77.3.4"]).await;
    assert_eq!(ask(resolver, "example.com.").await, Found::addresses(&["192.0.2.7"]));
    let begun = Instant::now();
    assert_eq!(ask(resolver, "example.com.").await, Found::addresses(&["192.0.2.7"]));
    assert!(begun.elapsed() < Duration::from_secs(3), "each query waits for the silent server");
}

#[tokio::test]
async fn the_first_server_counts_even_if_another_one_is_faster() {
    let _late = name_server("127.77.8.1", Manner::Late([192, 0, 2, 7])).await;
    let _knows_less = name_server("127.77.8.2", Manner::Says(ResponseCode::NXDomain)).await;
    let (_node, resolver) = resolver(&["127.77.8.1", "127.77.8.2"]).await;
    assert_eq!(ask(resolver, "db.corp.example.").await, Found::addresses(&["192.0.2.7"]));
}

/// As musl does with `ndots:0`, the client only asks for the names as they are.
#[tokio::test]
async fn names_without_dots_are_looked_up_in_the_search_domains() {
    let _server = name_server("127.77.9.1", Manner::Knows("db.corp.example.", [192, 0, 2, 7])).await;
    let network = task_network_with(&["127.77.9.1"], &["lab.example", "corp.example"]);
    let (_node, resolver) = Names::with_task(network, vec![web("t9", 9, true)]).await;
    assert_eq!(ask(resolver, "db.").await, Found::addresses(&["192.0.2.7", "db.corp.example."]));
    assert_eq!(ask(resolver, "cache.").await, Found::code(ResponseCode::NXDomain));
    assert_eq!(ask(resolver, "db.corp.").await, Found::code(ResponseCode::NXDomain), "it has a dot");
    assert_eq!(ask(resolver, "web.").await, Found::addresses(&["10.0.9.9"]), "known here");
}

#[tokio::test]
async fn definite_answers_take_precedence_over_errors() {
    let _unknown = name_server("127.77.4.1", Manner::Says(ResponseCode::NXDomain)).await;
    let _answers = name_server("127.77.4.2", Manner::Answers([192, 0, 2, 7])).await;
    let _refuses = name_server("127.77.4.3", Manner::Says(ResponseCode::Refused)).await;
    let (_node, definite) = resolver(&["127.77.4.1", "127.77.4.2"]).await;
    assert_eq!(ask(definite, "example.com.").await, Found::code(ResponseCode::NXDomain));
    let (_node, refused) = resolver(&["127.77.4.3", "127.77.4.9"]).await;
    assert_eq!(ask(refused, "example.com.").await, Found::code(ResponseCode::Refused));
    let (_node, absent) = resolver(&["127.77.4.9"]).await;
    assert_eq!(ask(absent, "example.com.").await, Found::code(ResponseCode::ServFail));
}

#[tokio::test]
async fn a_client_gets_an_error_before_its_own_timeout() {
    let _silent = name_server("127.77.5.1", Manner::Silent).await;
    let (_node, resolver) = resolver(&["127.77.5.1"]).await;
    let begun = Instant::now();
    assert_eq!(ask(resolver, "example.com.").await, Found::code(ResponseCode::ServFail));
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn pending_queries_are_limited_and_names_of_the_swarm_still_resolve() {
    let _silent = name_server("127.77.6.1", Manner::Silent).await;
    let (_node, resolver) = resolver(&["127.77.6.1"]).await;
    let flood = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    flood.connect(resolver).await.unwrap();
    let begun = Instant::now();
    for number in 0..100 {
        flood.send(&question(&format!("{number}.example."))).await.unwrap();
    }
    // All queries beyond the first 64 are answered at once.
    let mut reply = [0; 512];
    for _ in 64..100 {
        let length = flood.recv(&mut reply).await.unwrap();
        assert_eq!((reply[3] & 0x0f, length > 12), (2, true), "SERVFAIL");
    }
    assert!(begun.elapsed() < Duration::from_secs(4), "{:?}", begun.elapsed());
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.9"]));
}

#[tokio::test]
async fn a_task_on_internal_networks_only_uses_only_its_own_servers() {
    let _server = name_server("127.77.7.1", Manner::Answers([192, 0, 2, 7])).await;
    let internal = |mut network: NetworkConfig| {
        for attachment in &mut network.attachments {
            std::sync::Arc::make_mut(&mut attachment.network).internal = true;
        }
        network
    };
    let (_node, resolver) = Names::with_task(internal(task_network()), vec![web("t9", 9, true)]).await;
    assert_eq!(ask(resolver, "example.com.").await, Found::code(ResponseCode::NXDomain));
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.9"]));
    // The query comes from the task's own namespace, so it reaches only servers that the task could reach.
    let (_node, named) = Names::with_task(internal(task_network_with(&["127.77.7.1"], &[])), vec![]).await;
    assert_eq!(ask(named, "example.com.").await, Found::addresses(&["192.0.2.7"]));
}

#[test]
fn the_error_names_an_invalid_server() {
    let mut task = task("t1", 3);
    let dns_config = wire::container_spec::DnsConfig { nameservers: vec!["ns".into()], ..Default::default() };
    container(&mut task).dns_config = Some(dns_config);
    let error = worker::task_network::from_task(&task).unwrap_err().to_string();
    assert!(error.contains("dns_config.nameservers") && error.contains("\"ns\""), "{error}");
}
