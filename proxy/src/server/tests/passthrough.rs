//! TLS connections that reach a task undecrypted.

use rustls::version::TLS13;
use tokio::net::TcpStream;

use super::certificates::Certificate;
use super::scripted::{GET, LOOPBACK, ScriptedTask, read_head, send};
use super::setup::{Setup, assert_has, read_until, status, until_closed};
use super::tasks::{REFUSING, WORKING, serve_echo};
use super::tls::{certify, connect, trusting};

#[tokio::test]
async fn the_task_finishes_the_handshake_even_after_a_fragmented_hello() {
    let setup = Setup::new("").await;
    let task = ScriptedTask::new().await;
    let certificate = Certificate::new("old.test");
    setup.update(task.routing("old.test", ",tls=passthrough,proxy-protocol=v1,log"), LOOPBACK);

    let mut client = trusting(&certificate.root, &TLS13);
    client.max_fragment_size = Some(64);
    client.alpn_protocols = vec![vec![b'x'; 250]; 40];
    client.alpn_protocols.push(b"http/1.1".into());

    let serve = async {
        let mut stream = task.accept().await;
        assert_has(&read_until(&mut stream, "\r\n").await, "PROXY TCP4 127.0.0.1");
        serve_echo("old".into(), certificate.acceptor().accept(stream).await.unwrap()).await;
    };
    let ask = async {
        let mut stream = connect(&setup, client, "OLD.test").await.unwrap();
        send(&mut stream, "GET / HTTP/1.0\n\n").await;
        assert_has(&until_closed(stream).await, "seen: old");
    };
    tokio::join!(Box::pin(serve), Box::pin(ask));

    let entry = setup.access_entry().await;
    assert_eq!([&entry["method"], &entry["host"]], ["CONNECT", "old.test"]);
    assert!(entry["bytes"].as_u64() > Some(0));
}

#[tokio::test]
async fn a_connection_ends_when_its_address_is_excluded() {
    let setup = Setup::new("").await;
    let task = ScriptedTask::new().await;
    let certificate = Certificate::new("old.test");
    setup.update(task.routing("old.test", ",tls=passthrough"), LOOPBACK);

    let accepting = async { certificate.acceptor().accept(task.accept().await).await.unwrap() };
    let connecting = connect(&setup, trusting(&certificate.root, &TLS13), "old.test");
    let (_server, client) = tokio::join!(Box::pin(accepting), Box::pin(connecting));

    setup.update(task.routing("old.test", ",tls=passthrough,allow=192.0.2.1"), LOOPBACK);
    assert_eq!(until_closed(client.unwrap()).await, "");
}

#[tokio::test]
async fn a_refused_connection_gets_an_alert_and_a_line_in_the_log() {
    for (options, alert, status, attempts) in
        [(",allow=192.0.2.0/24", "AccessDenied", 403, 0), (",allow=127.0.0.1", "InternalError", 502, 2)]
    {
        let setup = Setup::new("").await;
        setup.route("*", &format!(",tls=passthrough,log{options}"), &[REFUSING, REFUSING]);

        // A client sends no name for an address.
        let client = trusting(&Certificate::new("old.test").root, &TLS13);
        assert_has(&connect(&setup, client, "127.0.0.1").await.unwrap_err().to_string(), alert);
        assert_eq!(setup.access_entry().await["status"], status);
        assert_eq!(setup.errors("connect_refused"), attempts);
    }
}

#[tokio::test]
async fn a_site_leaves_the_catch_all_once_it_has_a_certificate_or_a_protection() {
    let setup = Setup::new("").await;
    let is_passed = |host| setup.server.shared.table.passthrough(host).is_some();
    setup.route("*", ",tls=passthrough", &WORKING);

    setup.route("shop.test", ",tls=internal", &WORKING);
    assert!(is_passed("shop.test"));
    certify(&setup, "shop.test", &TLS13);
    assert!(!is_passed("shop.test"));

    setup.route("admin.test/admin", ",tls=internal,allow=192.0.2.1", &WORKING);
    assert!(!is_passed("admin.test"));
    setup.route("admin.test", ",tls=passthrough", &WORKING);
    assert!(!is_passed("admin.test"));

    setup.route("future.test", ",unknown-option", &WORKING);
    assert!(!is_passed("future.test"));
}

#[tokio::test]
async fn a_request_on_another_names_connection_is_misdirected() {
    let setup = Setup::new("").await;
    let client = certify(&setup, "*.shop.test", &TLS13);
    setup.route("old.shop.test", ",tls=passthrough", &WORKING);

    let mut stream = connect(&setup, client, "new.shop.test").await.unwrap();
    send(&mut stream, "GET / HTTP/1.0\nHost: old.shop.test\n\n").await;
    assert_eq!(status(&until_closed(stream).await), "421");
}

#[tokio::test]
async fn plain_http_is_redirected_unless_it_has_a_port() {
    let setup = Setup::new(",tls=passthrough").await;
    assert_has(&setup.ask("GET /page", "").await, "Location: https://web/page");

    let task = ScriptedTask::new().await;
    setup.route("web", &format!(",tls=passthrough,http-port={}", task.port()), LOOPBACK);
    let _client = setup.open("GET /.well-known/acme-challenge/token HTTP/1.1\nHost: web\n\n").await;
    assert_has(&read_head(&mut task.accept().await).await, "/acme-challenge/token");
}

#[tokio::test]
async fn only_tls_is_passed_through() {
    let setup = Setup::new("").await;
    setup.route("*", ",tls=passthrough", &WORKING);

    let mut stream = TcpStream::connect(setup.tls_address).await.unwrap();
    send(&mut stream, GET).await;
    assert!(until_closed(stream).await.starts_with('\x15'), "expected an alert");
    assert_has(&setup.next_error_line().await, "tls (1 so far)");
}
