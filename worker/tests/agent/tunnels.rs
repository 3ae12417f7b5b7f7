//! The node's end of tunnels.

use std::io::ErrorKind;

use proto::requests::Chunk;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tonic::Streaming;

use super::manager::Manager;
use super::node::Node;
use super::wait::{wait_until, within};

/// More than all buffers and windows between the server and the manager hold.
const LARGE_BYTES: usize = 8 << 20;

async fn send(outgoing: &mpsc::Sender<Chunk>, data: &'static [u8], end: bool) {
    outgoing.send(Chunk { data: data.into(), end, ..Chunk::default() }).await.unwrap();
}

async fn receive_all(incoming: &mut Streaming<Chunk>) -> Vec<u8> {
    let mut data = Vec::new();
    loop {
        let chunk = within("chunk", incoming.message()).await.unwrap().expect("the tunnel has broken");
        data.extend_from_slice(&chunk.data);
        if chunk.end {
            return data;
        }
    }
}

async fn accept(listener: &UnixListener) -> UnixStream {
    within("connection", listener.accept()).await.unwrap().0
}

async fn read_all(server: &mut UnixStream) -> Vec<u8> {
    let mut data = Vec::new();
    within("end of the input", server.read_to_end(&mut data)).await.unwrap();
    data
}

#[tokio::test]
async fn each_direction_ends_by_itself() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let (listener, worker) = (UnixListener::bind(node.tunnel_socket()).unwrap(), node.start(&[&manager]));
    let (outgoing, mut incoming) = manager.open_tunnel("a").await;
    let mut server = accept(&listener).await;
    server.write_all(b"answer").await.unwrap();
    server.shutdown().await.unwrap();
    assert_eq!(receive_all(&mut incoming).await, b"answer");
    // The node still has most of this when the call ends.
    for end in [false; 15].into_iter().chain([true]) {
        send(&outgoing, &[7; 64 << 10], end).await;
    }
    drop((outgoing, incoming));
    manager.keeps_its_session().await;
    assert_eq!(read_all(&mut server).await.len(), 1 << 20);

    let (outgoing, mut incoming) = manager.open_tunnel("b").await;
    let mut server = accept(&listener).await;
    send(&outgoing, b"request", true).await;
    assert_eq!(read_all(&mut server).await, b"request");
    // The answer of the manager ends with the client's direction.
    drop(outgoing);
    // The window takes 1 MiB, so the rest is still with the node when the server closes.
    let answer = vec![7; (1 << 20) + (100 << 10)];
    within("room for the answer", server.write_all(&answer)).await.unwrap();
    drop(server);
    manager.keeps_its_session().await;
    assert_eq!(receive_all(&mut incoming).await.len(), answer.len());
    worker.stop().await;
}

#[tokio::test]
async fn a_stalled_tunnel_holds_up_neither_heartbeats_nor_other_tunnels() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let (listener, worker) = (UnixListener::bind(node.tunnel_socket()).unwrap(), node.start(&[&manager]));
    let (_outgoing, mut stalled) = manager.open_tunnel("a").await;
    let mut server = accept(&listener).await;
    let writing = async move { server.write_all(&vec![7; LARGE_BYTES]).await.unwrap() };
    let reading = async {
        manager.keeps_its_session().await;
        let (outgoing, mut incoming) = manager.open_tunnel("b").await;
        // The server leaves its input unread.
        send(&outgoing, b"request", false).await;
        accept(&listener).await.write_all(b"answer").await.unwrap();
        assert_eq!(receive_all(&mut incoming).await, b"answer");
        assert_eq!(receive_all(&mut stalled).await.len(), LARGE_BYTES);
    };
    tokio::join!(writing, reading);
    worker.stop().await;
}

#[tokio::test]
async fn a_silent_server_learns_that_its_client_has_gone() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let (listener, worker) = (UnixListener::bind(node.tunnel_socket()).unwrap(), node.start(&[&manager]));
    let (outgoing, incoming) = manager.open_tunnel("a").await;
    let mut server = accept(&listener).await;
    send(&outgoing, b"", true).await;
    read_all(&mut server).await;
    drop((outgoing, incoming));
    let is_closed = || server.try_write(&[]).is_err_and(|error| error.kind() == ErrorKind::BrokenPipe);
    wait_until("the socket is closed", is_closed).await;
    worker.stop().await;
}

#[tokio::test]
async fn the_number_of_tunnels_is_limited() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let (listener, worker) = (UnixListener::bind(node.tunnel_socket()).unwrap(), node.start(&[&manager]));
    let mut open = Vec::new();
    for id in 0..128 {
        open.push((manager.open_tunnel(&id.to_string()).await, accept(&listener).await));
    }
    let (outgoing, mut incoming) = manager.open_tunnel("more").await;
    send(&outgoing, b"GET /_ping HTTP/1.1\r\n\r\n", false).await;
    let answer = String::from_utf8(receive_all(&mut incoming).await).unwrap();
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("serves 128 connections"), "{answer}");
    worker.stop().await;
}
