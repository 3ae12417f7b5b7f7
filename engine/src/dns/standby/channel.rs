//! Messages with file descriptors, over a unix socket. A message follows its length, which carries the descriptors.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use tokio::io::Interest;
use tokio::net::UnixStream;

/// A sandbox has two sockets.
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(2));

pub(super) struct Channel(pub UnixStream);

impl Channel {
    pub fn from_std(stream: std::os::unix::net::UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        UnixStream::from_std(stream).map(Self)
    }

    pub async fn send(&self, message: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        let length = u32::try_from(message.len()).map_err(io::Error::other)?;
        self.write_all(&length.to_be_bytes(), descriptors).await?;
        self.write_all(message, &[]).await
    }

    /// Fails at the end of the connection. It must not be cancelled.
    pub async fn receive(&self) -> io::Result<(Vec<u8>, Vec<OwnedFd>)> {
        let mut length = [0; 4];
        let descriptors = self.read_exact(&mut length).await?;

        let mut message = vec![0; u32::from_be_bytes(length) as usize];
        self.read_exact(&mut message).await?;
        Ok((message, descriptors))
    }

    /// Sends a single byte, in a direction that carries no messages.
    pub async fn knock(&self) -> io::Result<()> {
        self.write_all(&[0], &[]).await
    }

    /// Waits for a knock. It may be cancelled.
    pub async fn knocked(&self) -> io::Result<()> {
        self.read_exact(&mut [0]).await.map(drop)
    }

    async fn write_all(&self, mut bytes: &[u8], mut descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        while !bytes.is_empty() {
            let write = || {
                let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
                let mut ancillary = SendAncillaryBuffer::new(&mut space);
                ancillary.push(SendAncillaryMessage::ScmRights(descriptors));
                Ok(sendmsg(&self.0, &[IoSlice::new(bytes)], &mut ancillary, SendFlags::NOSIGNAL)?)
            };
            let written = self.0.async_io(Interest::WRITABLE, write).await?;
            bytes = &bytes[written..];
            descriptors = &[];
        }
        Ok(())
    }

    async fn read_exact(&self, mut buffer: &mut [u8]) -> io::Result<Vec<OwnedFd>> {
        let mut descriptors = Vec::new();
        while !buffer.is_empty() {
            let read = || {
                let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
                let mut ancillary = RecvAncillaryBuffer::new(&mut space);
                let received = recvmsg(
                    &self.0,
                    &mut [IoSliceMut::new(buffer)],
                    &mut ancillary,
                    RecvFlags::CMSG_CLOEXEC,
                )?;
                if let Some(RecvAncillaryMessage::ScmRights(rights)) = ancillary.drain().next() {
                    descriptors.extend(rights);
                }
                Ok(received.bytes)
            };
            match self.0.async_io(Interest::READABLE, read).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => buffer = &mut buffer[count..],
            }
        }
        Ok(descriptors)
    }
}
