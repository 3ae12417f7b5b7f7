//! Idle connections to tasks, which wait for another request.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::time::Instant;

use super::dial::{Profile, Sender};

const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// No common server closes a connection that has been idle only this long.
const SURELY_OPEN: Duration = Duration::from_millis(900);

pub struct Pool {
    /// The most recently used one is last.
    idle: Mutex<VecDeque<IdleConnection>>,
    capacity: usize,
}

struct IdleConnection {
    since: Instant,
    /// The runtime that drives the connection. Requests on other threads do not use it.
    runtime: runtime::Id,
    address: IpAddr,
    profile: Profile,
    sender: Sender,
}

/// Which idle connections a request may use. A task may close one just as the request is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    Any,
    /// Only those that the task is very unlikely to close.
    Recent,
    Never,
}

impl Reuse {
    fn allows(self, idle_time: Duration) -> bool {
        match self {
            Self::Any => true,
            Self::Recent => idle_time < SURELY_OPEN,
            Self::Never => false,
        }
    }
}

impl Pool {
    pub fn new(capacity: usize) -> Self {
        Self { idle: Mutex::default(), capacity }
    }

    pub fn take(&self, address: IpAddr, profile: &Profile, reuse: Reuse) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let now = Instant::now();

        while idle.front().is_some_and(|oldest| now - oldest.since > MAX_IDLE_TIME) {
            idle.pop_front();
        }

        let runtime = Handle::current().id();
        let fits =
            |it: &IdleConnection| it.runtime == runtime && it.address == address && it.profile == *profile;
        let newest = idle.iter().rposition(|it| fits(it) && reuse.allows(now - it.since))?;
        idle.remove(newest).map(|connection| connection.sender)
    }

    pub fn put(&self, address: IpAddr, profile: Profile, sender: Sender) {
        let mut idle = self.idle.lock();
        if idle.len() == self.capacity {
            idle.pop_front();
        }
        idle.push_back(IdleConnection {
            since: Instant::now(),
            runtime: Handle::current().id(),
            address,
            profile,
            sender,
        });
    }

    pub fn clear(&self) {
        self.idle.lock().clear();
    }
}
