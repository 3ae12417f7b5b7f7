//! Receives the kernel's multicast messages undecoded, since a subscriber ignores most of them.

use std::io;

use netlink_sys::{AsyncSocket, AsyncSocketExt, Socket, TokioSocket};
use nix::errno::Errno;
use nix::libc::MSG_DONTWAIT;

use super::blocking::{self, Reply};

pub struct Notifications {
    socket: TokioSocket,
    datagram: Vec<u8>,
}

pub enum Received {
    Messages(Vec<Reply>),
    /// The kernel has reported more than the socket has room for.
    Overflow,
}

impl Notifications {
    /// Subscribes in the namespace of the calling thread. `datagram_bytes` is the size of the longest datagram.
    pub fn new(protocol: isize, groups: &[u32], datagram_bytes: usize) -> io::Result<Self> {
        let mut socket = TokioSocket::new(protocol)?;
        socket.socket_mut().bind_auto()?;
        groups.iter().try_for_each(|group| socket.socket_ref().add_membership(*group))?;
        Ok(Self { socket, datagram: Vec::with_capacity(datagram_bytes) })
    }

    pub fn socket(&self) -> &Socket {
        self.socket.socket_ref()
    }

    pub async fn next(&mut self) -> io::Result<Received> {
        self.datagram.clear();
        match self.socket.recv(&mut self.datagram).await {
            Ok(()) => Ok(Received::Messages(blocking::parse(&self.datagram))),
            Err(error) if is_overflow(&error) => {
                self.discard_rest();
                Ok(Received::Overflow)
            }
            Err(error) => Err(error),
        }
    }

    /// Empties the socket after an overflow. Until then the kernel reports nothing new, and does not say so again.
    fn discard_rest(&mut self) {
        loop {
            self.datagram.clear();
            match self.socket.socket_ref().recv(&mut self.datagram, MSG_DONTWAIT) {
                Ok(_) => {}
                Err(error) if is_overflow(&error) => {}
                Err(_) => return,
            }
        }
    }
}

fn is_overflow(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::ENOBUFS as i32)
}
