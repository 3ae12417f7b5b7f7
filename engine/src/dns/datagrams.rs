//! Sends replies over UDP. A client that gets no reply repeats the query, so errors are only logged.

use std::io::IoSlice;
use std::net::SocketAddr;

use rustix::net::{MMsgHdr, SendAncillaryBuffer, SendFlags, SocketAddrAny, sendmmsg};
use tokio::net::UdpSocket;

pub(super) fn send(socket: &UdpSocket, reply: &[u8], client: SocketAddr) {
    if let Err(error) = socket.try_send_to(reply, client) {
        tracing::debug!(%client, %error, "cannot send a DNS reply");
    }
}

/// Uses one system call, since each reply wakes a client, which may take the CPU from this thread.
pub(super) fn send_all(socket: &UdpSocket, replies: &[(Vec<u8>, SocketAddr)]) {
    let mut parts = Vec::from_iter(replies.iter().map(|(reply, client)| {
        (SocketAddrAny::from(*client), [IoSlice::new(reply)], SendAncillaryBuffer::default())
    }));
    let mut messages = Vec::from_iter(
        parts.iter_mut().map(|(client, data, control)| MMsgHdr::new_with_addr(client, data, control)),
    );
    let mut next = 0;
    while next < messages.len() {
        // The call stops at a reply that cannot be sent, and fails only if that is the first one.
        next += sendmmsg(socket, &mut messages[next..], SendFlags::empty()).unwrap_or_else(|error| {
            tracing::debug!(client = %replies[next].1, %error, "cannot send a DNS reply");
            1
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reply_that_cannot_be_sent_does_not_stop_the_others() {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (server, first, second) = (bind().await, bind().await, bind().await);
        let without_port = "127.0.0.1:0".parse().unwrap();
        let clients = [first.local_addr().unwrap(), without_port, second.local_addr().unwrap()];
        let replies = Vec::from_iter((0..).map(|number| vec![number]).zip(clients));

        send_all(&server, &replies);

        for (client, expected) in [(first, [0]), (second, [2])] {
            let mut reply = Vec::with_capacity(8);
            client.recv_buf(&mut reply).await.unwrap();
            assert_eq!(reply, expected);
        }
    }
}
