//! The trait through which the managers of a swarm are reached.

use std::net::{IpAddr, SocketAddr};

use tonic::transport::Channel;

/// Makes channels to managers: with mutual TLS in a swarm, over plain TCP in tests.
pub trait Dial: Send + Sync + 'static {
    /// Returns a channel to `addr` (`host:port`). It connects at the first call, and again after the connection broke.
    /// If the address is invalid, calls fail with the reason.
    fn channel(&self, addr: &str) -> Channel;

    /// Like [`channel`](Self::channel), for a caller that detects a silent manager by its own heartbeats.
    fn channel_without_pings(&self, addr: &str) -> Channel {
        self.channel(addr)
    }

    /// The address from which connections to `target` are made. `None` leaves the choice to the kernel.
    fn source(&self, _target: SocketAddr) -> Option<IpAddr> {
        None
    }
}
