//! The unix socket between the daemon and the proxy.
//!
//! Each side first sends the listening sockets that it has, beginning with the daemon. Then the daemon sends commands, and the proxy
//! answers each with its status. A message follows its length, which has four bytes.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::AsFd;

use prost::Message;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;

/// There is one socket for HTTP, and one for HTTPS.
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(2));
const MAX_MESSAGE_BYTES: u32 = 256 << 20;

pub struct Control(pub UnixStream);

impl Control {
    pub async fn send_listeners(&self, listeners: &[TcpListener]) -> io::Result<()> {
        let sent = self.0.async_io(Interest::WRITABLE, || {
            let descriptors = Vec::from_iter(listeners.iter().map(AsFd::as_fd));
            let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
            let mut ancillary = SendAncillaryBuffer::new(&mut space);
            ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
            Ok(sendmsg(&self.0, &[IoSlice::new(&[0])], &mut ancillary, SendFlags::NOSIGNAL)?)
        });
        sent.await.map(drop)
    }

    pub async fn receive_listeners(&self) -> io::Result<Vec<TcpListener>> {
        let received = self.0.async_io(Interest::READABLE, || {
            let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
            let mut ancillary = RecvAncillaryBuffer::new(&mut space);
            recvmsg(&self.0, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
            Ok(match ancillary.drain().next() {
                Some(RecvAncillaryMessage::ScmRights(descriptors)) => descriptors.map(Into::into).collect(),
                _ => Vec::new(),
            })
        });
        received.await
    }

    pub async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let bytes = message.encode_to_vec();
        self.0.write_u32(bytes.len() as u32).await?;
        self.0.write_all(&bytes).await
    }

    pub async fn receive<M: Message + Default>(&mut self) -> io::Result<M> {
        let length = self.0.read_u32().await?;
        if length > MAX_MESSAGE_BYTES {
            return Err(io::Error::other(format!("a message of {length} bytes is too long")));
        }
        let mut bytes = vec![0; length as usize];
        self.0.read_exact(&mut bytes).await?;
        Ok(M::decode(&*bytes)?)
    }

    /// Returns when the proxy has exited. It sends nothing unasked.
    pub async fn closed(&mut self) {
        let _ = self.0.read_u8().await;
    }
}
