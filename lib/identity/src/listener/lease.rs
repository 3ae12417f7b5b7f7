//! Limits the time of connections whose clients have shown no certificate.
//!
//! A lease ends with its time, or when there are too many (see `fair_queue`).

use std::net::IpAddr;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Sleep;

use super::fair_queue::{FairQueue, MayEnd};

#[derive(Debug)]
pub(super) struct Leases {
    time: Duration,
    /// The granted leases. Some of their connections may be closed.
    granted: FairQueue<oneshot::Sender<()>>,
}

#[derive(Debug)]
pub(super) struct Lease {
    time: Pin<Box<Sleep>>,
    revoked: oneshot::Receiver<()>,
}

impl Leases {
    pub(super) fn new(time: Duration, most: usize) -> Self {
        Self { time, granted: FairQueue::new(most) }
    }

    pub(super) fn grant(&mut self, to: IpAddr) -> Lease {
        let (granted, revoked) = oneshot::channel();
        // Dropping a sender revokes its lease.
        drop(self.granted.push(to, granted));
        Lease { time: Box::pin(tokio::time::sleep(self.time)), revoked }
    }
}

impl MayEnd for oneshot::Sender<()> {
    fn has_ended(&self) -> bool {
        self.is_closed()
    }
}

impl Lease {
    /// If it has not ended, the task is woken when it does.
    pub(super) fn has_ended(&mut self, is_timed: bool, cx: &mut Context<'_>) -> bool {
        Pin::new(&mut self.revoked).poll(cx).is_ready()
            || (is_timed && self.time.as_mut().poll(cx).is_ready())
    }
}
