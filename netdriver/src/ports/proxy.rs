//! Copies TCP connections and UDP flows between clients and a program, where the kernel cannot translate them.
//!
//! The caller binds the socket for the clients, and decides where each of them is connected to.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

/// The most connections, or UDP flows, of one socket. Each takes file descriptors of this process.
const MAX_CONNECTIONS: usize = 1024;
/// The time without a reply after which a UDP flow gives up its socket, as connection tracking does by default.
const FLOW_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause after a client that could not be served. It limits the work that a flood causes.
const PAUSE: Duration = Duration::from_millis(10);
const MAX_DATAGRAM_BYTES: usize = 1 << 16;

/// `connect` gets the address of a client, and opens its connection to the program.
pub async fn serve_tcp<F: Future<Output = io::Result<TcpStream>>>(
    listener: &TcpListener,
    connect: impl Fn(SocketAddr) -> F,
) -> Infallible {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((client, peer)) => connections.push(copy_connection(client, connect(peer))),
                Err(_) => sleep(PAUSE).await,
            },
            Some(()) = connections.next() => {}
        }
    }
}

async fn copy_connection(mut client: TcpStream, program: impl Future<Output = io::Result<TcpStream>>) {
    let copied = async {
        let mut program = program.await?;
        for stream in [&client, &program] {
            stream.set_nodelay(true)?;
            SockRef::from(stream).set_keepalive(true)?;
        }
        tokio::io::copy_bidirectional(&mut client, &mut program).await
    };
    if copied.await.is_err() {
        // The client gets a reset, so that it does not take the end of the connection for that of the data.
        let _ = SockRef::from(&client).set_linger(Some(Duration::ZERO));
    }
}

/// `connect` gets the address of a new client, and opens its socket towards the program.
pub async fn serve_udp<F: Future<Output = Option<UdpSocket>>>(
    socket: &UdpSocket,
    connect: impl Fn(SocketAddr) -> F,
) -> Infallible {
    let mut flows: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
    let mut replies = FuturesUnordered::new();
    loop {
        let (datagram, peer) = tokio::select! {
            Some(peer) = replies.next() => {
                flows.remove(&peer);
                continue;
            }
            received = receive(socket) => {
                let Ok(received) = received else { continue };
                received
            }
        };
        if !flows.contains_key(&peer) && flows.len() < MAX_CONNECTIONS {
            let Some(flow) = connect(peer).await.map(Arc::new) else {
                sleep(PAUSE).await;
                continue;
            };
            replies.push(copy_replies(Arc::clone(&flow), socket, peer));
            flows.insert(peer, flow);
        }
        // Datagrams may be lost, so there is nothing to do about an error.
        if let Some(flow) = flows.get(&peer) {
            let _ = flow.send(&datagram).await;
        }
    }
}

/// Sends the replies of a program to its client, whose address it returns when the flow has ended.
async fn copy_replies(flow: Arc<UdpSocket>, socket: &UdpSocket, peer: SocketAddr) -> SocketAddr {
    while let Ok(Ok((datagram, _))) = timeout(FLOW_TIMEOUT, receive(&flow)).await {
        let _ = socket.send_to(&datagram, peer).await;
    }
    peer
}

/// Allocates the buffer only when there is a datagram, since most sockets never get one.
async fn receive(socket: &UdpSocket) -> io::Result<(Vec<u8>, SocketAddr)> {
    socket.peek_sender().await?;
    let mut datagram = Vec::with_capacity(MAX_DATAGRAM_BYTES);
    let (_, sender) = socket.try_recv_buf_from(&mut datagram)?;
    Ok((datagram, sender))
}

pub fn tcp_socket(address: IpAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

pub fn udp_socket(local: SocketAddr, remote: Option<SocketAddr>) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::bind(local)?;
    remote.map(|remote| socket.connect(remote)).transpose()?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
