//! Requests that switch to another protocol.

use super::scripted::{ScriptedTask, answer, read_head, send};
use super::setup::{Setup, assert_has, read_until, status};

fn offer(protocols: &str) -> String {
    format!("GET / HTTP/1.1\nHost: web\nConnection: upgrade\nUpgrade: {protocols}\n\n")
}

fn switch_to(protocol: &str) -> String {
    format!("HTTP/1.1 101 Switching Protocols\nConnection: upgrade\nUpgrade: {protocol}\n\n")
}

#[tokio::test]
async fn other_protocols_than_websocket_get_a_tunnel() {
    let (setup, task) = ScriptedTask::behind_proxy("").await;
    for protocol in ["tailscale-control-protocol", "DERP", "tcp", "SPDY/3.1"] {
        let mut client = setup.open(&offer(&format!("h2c, {protocol}"))).await;
        let mut server = task.accept().await;

        let header = format!("Upgrade: {protocol}\r\n");
        assert_has(&answer(&mut server, &(switch_to(protocol) + "greeting")).await, &header);
        assert_has(&read_until(&mut client, "greeting").await, &header);

        send(&mut client, "reply").await;
        assert_eq!(read_until(&mut server, "reply").await, "reply");
    }
}

#[tokio::test]
async fn no_form_of_http_is_offered_to_a_task() {
    let setup = Setup::new("").await;
    for protocols in ["h2c", "H2C-14", "x h2c", "h2", "HTTP/2.0", "TLS/1.2, HTTP/1.1", ","] {
        let head = read_head(&mut setup.open(&offer(protocols)).await).await;
        assert!(status(&head) == "200" && !head.contains("upgrade"), "{head}");
    }
}

#[tokio::test]
async fn a_task_may_switch_only_to_what_was_offered() {
    let (setup, task) = ScriptedTask::behind_proxy("").await;
    let mut client = setup.open(&offer("websocket, h2c")).await;

    answer(&mut task.accept().await, &switch_to("h2c")).await;
    assert_eq!(status(&read_head(&mut client).await), "502");
}

#[tokio::test]
async fn both_sides_of_a_websocket_get_the_usual_spelling() {
    let (setup, task) = ScriptedTask::behind_proxy("").await;
    let mut client = setup.open(&offer("websocket\nsec-websocket-key: a\nSec-WebSocket-Version: 13")).await;

    let request = answer(&mut task.accept().await, &switch_to("WebSocket\nsec-websocket-accept: b")).await;
    for header in ["Sec-WebSocket-Key: a", "Sec-WebSocket-Version: 13", "Host: web"] {
        assert_has(&request, header);
    }
    assert_has(&read_head(&mut client).await, "Sec-WebSocket-Accept: b");
}
