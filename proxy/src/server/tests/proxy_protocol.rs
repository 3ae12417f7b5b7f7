//! The PROXY protocol, from load balancers and to tasks.

use proto::route::ProxySettings;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::scripted::{GET, NO_CONTENT, ScriptedTask, answer, read_head, send};
use super::setup::{Setup, assert_has, status, until_closed};

const V1: &str = "PROXY TCP4 192.0.2.1 192.0.2.2 1 80\n";
/// The same addresses in version 2.
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x01\xc0\0\x02\x02\0\x01\0\x50";
const V2_HEALTH_CHECK: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

fn list_balancer(setup: &Setup, subnet: &str) {
    setup.configure(ProxySettings { proxy_protocol_from: vec![subnet.into()], ..ProxySettings::default() });
}

#[tokio::test]
async fn a_balancer_names_the_client_however_its_header_is_split() {
    let setup = Setup::new("").await;
    list_balancer(&setup, "127.0.0.0/8");

    for (header, client) in [
        (V2, "192.0.2.1"),
        (V2_HEALTH_CHECK, "127.0.0.1"),
        ("PROXY TCP6 2001:db8::1 2001:db8::2 1 80\r\n".as_bytes(), "2001:db8::1"),
        ("PROXY TCP6 ::ffff:192.0.2.1 2001:db8::2 1 80\r\n".as_bytes(), "192.0.2.1"),
        ("PROXY UNKNOWN\r\n".as_bytes(), "127.0.0.1"),
    ] {
        let bytes = [header, b"GET / HTTP/1.0\r\nHost: web\r\n\r\n"].concat();
        for size in [1, 11, bytes.len()] {
            let mut stream = setup.open("").await;
            stream.set_nodelay(true).unwrap();
            for part in bytes.chunks(size) {
                stream.write_all(part).await.unwrap();
                tokio::task::yield_now().await;
            }
            assert_has(&until_closed(stream).await, &format!("x-real-ip: {client}"));
        }
    }
}

#[tokio::test]
async fn a_balancer_must_send_one_header_and_others_cannot() {
    let setup = Setup::new("").await;
    list_balancer(&setup, "127.0.0.1/32");
    assert_eq!(setup.raw(GET).await, "");
    assert_has(&setup.next_error_line().await, "proxy_header (1 so far): balancer 127.0.0.1");
    assert_eq!(status(&setup.raw(&format!("{V1}{V1}{GET}")).await), "400");

    list_balancer(&setup, "192.0.2.0/24");
    assert_eq!(status(&setup.raw(&format!("{V1}{GET}")).await), "400");
}

#[tokio::test]
async fn each_client_has_its_own_connection_to_the_task() {
    let (setup, task) = ScriptedTask::behind_proxy(",proxy-protocol=v1").await;
    let mut connections = Vec::new();

    for _ in 0..2 {
        let mut client = setup.open(GET).await;
        let mut server = task.accept().await;
        let ports = format!("{} {}", client.local_addr().unwrap().port(), client.peer_addr().unwrap().port());
        assert_has(
            &answer(&mut server, NO_CONTENT).await,
            &format!("PROXY TCP4 127.0.0.1 127.0.0.1 {ports}\r\nGET"),
        );

        read_head(&mut client).await;
        connections.push((client, server));
    }

    for (mut client, mut server) in connections {
        send(&mut client, GET).await;
        assert!(read_head(&mut server).await.starts_with("GET"));
    }
}

#[tokio::test]
async fn a_task_gets_the_addresses_that_the_balancer_has_named() {
    let (setup, task) = ScriptedTask::behind_proxy(",proxy-protocol").await;
    list_balancer(&setup, "127.0.0.1/32");
    let _client = setup.open(&format!("{V1}{GET}")).await;

    let mut header = vec![0; V2.len()];
    task.accept().await.read_exact(&mut header).await.unwrap();
    assert_eq!(header, V2);
}
