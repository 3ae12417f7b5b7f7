//! Options of the connections between nodes.

use std::io;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::TcpStream;

/// The HTTP/2 window for each connection: the largest one (RFC 9113, section 6.9.1).
///
/// The unread data of a stalled tunnel or log count against it. With the default, one of them would hold up all calls on its
/// connection, among them heartbeats. The window of each call still bounds the memory.
pub const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// The seconds of silence before the first TCP probe, the seconds between probes, and their number. Together a peer
/// that has vanished is noticed after 25 s.
const KEEPALIVE_IDLE_S: u32 = 10;
const KEEPALIVE_INTERVAL_S: u32 = 5;
const KEEPALIVE_PROBES: u32 = 3;
/// The time for which sent data may stay unacknowledged.
const USER_TIMEOUT_MS: u32 = 15_000;

/// Makes small messages leave at once, and detects broken connections.
pub(crate) fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &KEEPALIVE_IDLE_S)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &KEEPALIVE_INTERVAL_S)?;
    setsockopt(stream, sockopt::TcpKeepCount, &KEEPALIVE_PROBES)?;
    setsockopt(stream, sockopt::TcpUserTimeout, &USER_TIMEOUT_MS)?;
    Ok(())
}

/// Lets the reader pause for any time, as it does while its disk syncs. The user timeout also ends a connection whose
/// window stays closed.
pub(crate) fn allow_stalls(stream: &TcpStream) -> io::Result<()> {
    Ok(setsockopt(stream, sockopt::TcpUserTimeout, &0)?)
}
