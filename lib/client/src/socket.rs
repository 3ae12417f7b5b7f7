//! Connects to the daemon's own socket.

use std::path::PathBuf;

use proto::Connector;
use proto::http2::{CONNECTION_WINDOW_BYTES, MAX_FRAME_BYTES};
use tonic::transport::{Channel, Endpoint, Error};

/// tonic needs a URI, which the connector ignores.
const URI: &str = "http://swarmd.local";

pub async fn connect(socket: PathBuf) -> Result<Channel, Error> {
    connect_with(Connector::unix(socket)).await
}

/// For a socket that is reached in another way, such as through SSH.
pub async fn connect_with(connector: Connector) -> Result<Channel, Error> {
    connector.connect(endpoint()).await
}

/// Connects at the first call, and again whenever the connection breaks.
pub fn connect_lazily(socket: PathBuf) -> Channel {
    Connector::unix(socket).connect_lazily(&endpoint())
}

fn endpoint() -> Endpoint {
    Endpoint::from_static(URI)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(MAX_FRAME_BYTES)
}
