//! Route netlink sockets (`NETLINK_ROUTE`), and what all netlink families share: replies, attributes and errors.
//!
//! A socket belongs to the namespace in which it was opened, whichever thread uses it, and keeps that namespace alive.
//! Sockets are therefore opened for one unit of work and closed after it. Opening one takes about 0.1 ms.

pub mod attributes;
pub mod batch;
pub mod blocking;
mod error;
pub mod notifications;

pub use error::{NetlinkError, ignore};

use std::fs::File;
use std::io;

use futures_util::{Stream, StreamExt};
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_EXCL, NLM_F_REPLACE,
    NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_sys::AsyncSocket;
use nix::errno::Errno;
use tokio::task::JoinSet;

use super::netns;

/// The number of times that a list is read if its objects change each time meanwhile. One reading takes less than a
/// millisecond, unless there are thousands of objects.
pub const DUMP_ATTEMPTS: usize = 20;

pub struct Netlink {
    handle: rtnetlink::Handle,
    /// The task that polls the socket. Dropping it aborts the task and closes the socket.
    _driver: JoinSet<()>,
}

/// The treatment of an object that exists already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Creates the object; fails if it exists.
    Create,
    /// Creates or replaces the object.
    Replace,
    /// Creates the object, or adds to it.
    Append,
    /// Changes or deletes the object; fails if it is missing.
    Change,
}

impl Mode {
    fn flags(self) -> u16 {
        NLM_F_REQUEST
            | NLM_F_ACK
            | match self {
                Self::Create => NLM_F_CREATE | NLM_F_EXCL,
                Self::Replace => NLM_F_CREATE | NLM_F_REPLACE,
                Self::Append => NLM_F_CREATE | NLM_F_APPEND,
                Self::Change => 0,
            }
    }
}

impl Netlink {
    /// Opens a socket in `namespace`; `None` is the process's own.
    pub async fn open(namespace: Option<&File>) -> io::Result<Self> {
        let (mut connection, handle, _) = match namespace {
            Some(file) => netns::run_in(Some(file), rtnetlink::new_connection).await??,
            None => rtnetlink::new_connection()?,
        };
        // A list is complete only if its end was received.
        connection.set_forward_done(true);
        let socket = connection.socket_mut().socket_mut();
        // Errors then carry a text and not the whole request.
        socket.set_ext_ack(true)?;
        socket.set_cap_ack(true)?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        Ok(Self { handle, _driver: driver })
    }

    /// Sends a change and waits for its result.
    pub async fn apply(&self, message: RouteNetlinkMessage, mode: Mode) -> Result<(), NetlinkError> {
        self.exchange(message, mode.flags()).await.map(|_| ())
    }

    /// Reads one object.
    pub async fn get(&self, message: RouteNetlinkMessage) -> Result<Vec<RouteNetlinkMessage>, NetlinkError> {
        self.exchange(message, NLM_F_REQUEST).await
    }

    /// Reads all objects, and again if some have changed meanwhile. A socket can have one dump at a time: the kernel
    /// refuses a second one.
    pub async fn dump(&self, message: RouteNetlinkMessage) -> Result<Vec<RouteNetlinkMessage>, NetlinkError> {
        read_consistently(|| self.exchange(message.clone(), NLM_F_REQUEST | NLM_F_DUMP)).await
    }

    async fn exchange(
        &self,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<Vec<RouteNetlinkMessage>, NetlinkError> {
        let mut request = NetlinkMessage::from(message);
        request.header.flags = flags;
        let mut handle = self.handle.clone();
        let replies = handle.request(request).map_err(|_| NetlinkError::Closed)?;
        if flags & NLM_F_DUMP == NLM_F_DUMP { collect_dump(replies).await } else { collect(replies).await }
    }
}

/// Repeats `read` as long as it is interrupted, for a limited number of times.
async fn read_consistently<T, R>(read: impl Fn() -> R) -> Result<T, NetlinkError>
where
    R: Future<Output = Result<T, NetlinkError>>,
{
    for _ in 1..DUMP_ATTEMPTS {
        match read().await {
            Err(NetlinkError::Interrupted) => {}
            result => return result,
        }
    }
    read().await
}

/// The objects that the kernel lists. Fails if it could not list all of them as they were at one moment.
async fn collect_dump<M>(replies: impl Stream<Item = NetlinkMessage<M>>) -> Result<Vec<M>, NetlinkError> {
    let mut replies = std::pin::pin!(replies);
    let (mut found, mut is_interrupted) = (Vec::new(), false);
    while let Some(reply) = replies.next().await {
        is_interrupted |= reply.header.flags & NLM_F_DUMP_INTR != 0;
        match reply.payload {
            NetlinkPayload::InnerMessage(message) => found.push(message),
            NetlinkPayload::Error(error) if error.code.is_some() => return Err(NetlinkError::from(&error)),
            NetlinkPayload::Done(_) if is_interrupted => return Err(NetlinkError::Interrupted),
            NetlinkPayload::Done(end) if end.code != 0 => return Err(Errno::from_raw(end.code.abs()).into()),
            NetlinkPayload::Done(_) => return Ok(found),
            _ => {}
        }
    }
    Err(NetlinkError::Closed)
}

/// The replies to one request of any netlink family, or the error that the kernel replied with.
pub async fn collect<M>(replies: impl Stream<Item = NetlinkMessage<M>>) -> Result<Vec<M>, NetlinkError> {
    let mut replies = std::pin::pin!(replies);
    let mut found = Vec::new();
    while let Some(reply) = replies.next().await {
        match reply.payload {
            NetlinkPayload::InnerMessage(message) => found.push(message),
            NetlinkPayload::Error(error) if error.code.is_some() => return Err(NetlinkError::from(&error)),
            _ => {}
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::stream;
    use netlink_packet_core::{DoneMessage, NetlinkHeader};

    use super::*;

    fn reply(flags: u16, payload: NetlinkPayload<u8>) -> NetlinkMessage<u8> {
        let mut header = NetlinkHeader::default();
        header.flags = flags;
        NetlinkMessage::new(header, payload)
    }

    fn object(flags: u16, number: u8) -> NetlinkMessage<u8> {
        reply(flags, NetlinkPayload::InnerMessage(number))
    }

    fn end(flags: u16, code: i32) -> NetlinkMessage<u8> {
        let mut end = DoneMessage::default();
        end.code = code;
        reply(flags, NetlinkPayload::Done(end))
    }

    #[tokio::test]
    async fn only_a_whole_list_of_one_moment_is_taken() {
        let read = |replies: Vec<_>| collect_dump(stream::iter(replies));
        assert_eq!(read(vec![object(0, 1), object(0, 2), end(0, 0)]).await.unwrap(), [1, 2]);
        for interrupted in [
            vec![object(0, 1), object(NLM_F_DUMP_INTR, 3), object(0, 4), end(0, 0)],
            // The objects that would have followed are gone.
            vec![object(0, 1), end(NLM_F_DUMP_INTR, 0)],
        ] {
            assert!(matches!(read(interrupted).await, Err(NetlinkError::Interrupted)));
        }
        let failed = read(vec![object(0, 1), end(0, -(Errno::ENOMEM as i32))]).await.unwrap_err();
        assert_eq!(failed.errno(), Some(Errno::ENOMEM));
        assert!(matches!(read(vec![object(0, 1)]).await, Err(NetlinkError::Closed)), "the socket has failed");
    }

    #[tokio::test]
    async fn a_list_that_has_changed_meanwhile_is_read_again() {
        let attempts = Cell::new(0);
        let read = |interrupted: usize| {
            attempts.set(0);
            let attempts = &attempts;
            read_consistently(move || {
                attempts.set(attempts.get() + 1);
                let is_interrupted = attempts.get() <= interrupted;
                std::future::ready(if is_interrupted { Err(NetlinkError::Interrupted) } else { Ok(()) })
            })
        };
        assert!(read(2).await.is_ok());
        assert_eq!(attempts.get(), 3);
        assert!(matches!(read(usize::MAX).await, Err(NetlinkError::Interrupted)));
        assert_eq!(attempts.get(), DUMP_ATTEMPTS);
    }
}
