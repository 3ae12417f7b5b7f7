//! Targets with bytes that hyper would refuse, wherever they stand in a connection.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::scripted::{read_head, send};
use super::setup::{Setup, assert_has, read_until, status, until_closed};

const QUERY: &str = r#"/?query=up{job="a"}>0"#;
const ESCAPED: &str = "/?query=up{job=%22a%22}%3E0";

#[tokio::test]
async fn any_punctuation_reaches_the_task() {
    let setup = Setup::new("").await;
    for start in ["/a", "/?q="] {
        for character in ('!'..='~').filter(char::is_ascii_punctuation).chain(['é']) {
            let answer = setup.ask(&format!("GET {start}{character}"), "").await;
            assert_eq!(status(&answer), "200", "{start}{character}");
        }
    }
}

#[tokio::test]
async fn a_body_that_looks_like_a_request_stays_as_it_is() {
    let setup = Setup::new("").await;
    let body = format!("GET {QUERY} HTTP/1.1");
    let length = body.len();
    let requests = format!(
        "POST {QUERY} HTTP/1.1\nHost: web\nContent-Length: {length}\n\n{body}\
         POST {QUERY} HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n3;x=\"\n\n.\n{length:X}\n{body}\n0\nA: <\n\n\
         \nGET {QUERY} HTTP/1.1\nHost: web\nConnection: close\n\n"
    );

    for packet_bytes in [1, 7, usize::MAX] {
        let mut client = setup.open("").await;
        client.set_nodelay(true).unwrap();
        for packet in requests.replace('\n', "\r\n").as_bytes().chunks(packet_bytes) {
            client.write_all(packet).await.unwrap();
            tokio::task::yield_now().await;
        }

        let answers = until_closed(client).await;
        assert_eq!(answers.matches(ESCAPED).count(), 3, "{answers}");
        assert_eq!([answers.matches('"').count(), answers.matches("%22").count()], [4, 6], "{answers}");
    }
}

#[tokio::test]
async fn a_tunnel_stays_as_it_is() {
    let setup = Setup::new("").await;
    let mut client =
        setup.open("GET /socket?\" HTTP/1.1\nHost: web\nConnection: upgrade\nUpgrade: tcp\n\n").await;
    assert_eq!(status(&read_head(&mut client).await), "101");

    send(&mut client, "GET /?\" HTTP/1.1\nend").await;
    assert_eq!(read_until(&mut client, "end").await, "GET /?\" HTTP/1.1\r\nend");
}

#[tokio::test]
async fn curl_sends_such_a_query_over_http2() {
    let setup = Setup::new("").await;
    let padding = "x".repeat(300);
    assert_has(
        &setup.curl(&["-i", &format!("http://web{QUERY}{padding}")]).await,
        &format!("{ESCAPED}{padding} "),
    );
}

#[tokio::test]
async fn a_path_that_the_client_has_indexed_is_served_and_ends_the_connection() {
    const GOAWAY: u8 = 7;
    let setup = Setup::new("").await;
    let mut client = setup.open("PRI * HTTP/2.0\n\nSM\n\n\0\0\0\x04\0\0\0\0\0").await;
    client.write_all(b"\0\0\x0c\x01\x04\0\0\0\x01\x83\x86\x44\x03/?\"\x01\x03web").await.unwrap();
    client.write_all(b"\0\0\x04\0\x01\0\0\0\x01echo").await.unwrap();

    let mut has_goaway = false;
    let mut has_echo = false;
    while !(has_goaway && has_echo) {
        let mut header = [0; 9];
        client.read_exact(&mut header).await.unwrap();
        let mut payload = vec![0; u16::from_be_bytes([header[1], header[2]]).into()];
        client.read_exact(&mut payload).await.unwrap();

        has_goaway |= header[3] == GOAWAY;
        has_echo |= payload == b"echo";
    }
}
