//! Copies between a client, whose connection was taken over from HTTP, and a process on another node or a container's port.

use std::future::pending;
use std::io;
use std::pin::pin;

use bytes::Bytes;
use engine::logs::live::STALL_TIMEOUT;
use futures_util::FutureExt as _;
use futures_util::future::FusedFuture as _;
use proto::ByteStream;
use proto::tunnel::MAX_CHUNK_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};

pub struct Relay {
    pub peer: Box<dyn ByteStream>,
    /// The output that came with the node's answer.
    pub unread: Bytes,
}

impl Relay {
    /// Writes `head` and then the output, until that ends or the client leaves.
    pub(super) async fn run(
        self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
        head: &[u8],
        hung_up: impl Future<Output = ()>,
    ) {
        let Self { peer, unread } = self;
        let (mut from_peer, mut to_peer) = tokio::io::split(peer);
        let input = async {
            tokio::io::copy_buf(&mut BufReader::with_capacity(MAX_CHUNK_BYTES, reader), &mut to_peer).await?;
            to_peer.shutdown().await
        };
        let output = async {
            let mut buffer = Vec::with_capacity(MAX_CHUNK_BYTES);
            writer.write_all(&[head, &unread].concat()).await?;
            while let Ok(1..) = from_peer.read_buf(&mut buffer).await {
                writer.write_all(&buffer).await?;
                buffer.clear();
            }
            io::Result::Ok(())
        };
        let mut input = pin!(input.fuse());
        let has_left = tokio::select! {
            written = output => written.is_err(),
            () = hung_up => true,
            never = input.as_mut().then(|_| pending()) => never,
        };
        if has_left && !input.is_terminated() {
            // The input that the client has sent before is still delivered.
            let _ = tokio::time::timeout(STALL_TIMEOUT, input).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn the_output_goes_on_after_the_end_of_the_input() {
        let (ours, mut node) = duplex(64);
        let relay = Relay { peer: Box::new(ours), unread: "first,".into() };
        let (input, mut output) = (vec![b'x'; 100_000], Vec::new());
        let counting = async move {
            let bytes = node.read_to_end(&mut Vec::new()).await.unwrap();
            node.write_all(bytes.to_string().as_bytes()).await.unwrap();
        };
        let mut reader = &input[..];
        tokio::join!(relay.run(&mut reader, &mut output, b"head,", pending()), counting);
        assert_eq!(output, b"head,first,100000");
    }

    #[tokio::test]
    async fn the_input_of_a_client_that_has_left_arrives() {
        let (ours, mut node) = duplex(64);
        let relay = Relay { peer: Box::new(ours), unread: Bytes::new() };
        let (input, mut output, mut received) = (vec![b'x'; 100_000], Vec::new(), Vec::new());
        let mut reader = &input[..];
        let ((), read) =
            tokio::join!(relay.run(&mut reader, &mut output, b"", async {}), node.read_to_end(&mut received));
        assert_eq!(read.unwrap(), input.len());
    }
}
