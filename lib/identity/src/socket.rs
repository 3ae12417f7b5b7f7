//! Options of the connections between nodes.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Together, they notice after 25 s that a peer has vanished.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(5))
    .with_retries(3);
/// The time for which sent data may stay unacknowledged.
const USER_TIMEOUT: Duration = Duration::from_secs(15);

/// Makes small messages leave at once, and detects broken connections.
pub(crate) fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)?;
    set_user_timeout(stream, Some(USER_TIMEOUT))
}

/// Lets the reader pause for any time, as it does while its disk syncs. The user timeout also ends a connection whose
/// window stays closed.
pub(crate) fn allow_stalls(stream: &TcpStream) -> io::Result<()> {
    set_user_timeout(stream, None)
}

fn set_user_timeout(stream: &TcpStream, timeout: Option<Duration>) -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => SockRef::from(stream).set_tcp_user_timeout(timeout),
        _ => {
            let _ = (stream, timeout);
            Ok(())
        }
    }
}
