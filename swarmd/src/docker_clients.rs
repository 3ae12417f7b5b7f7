//! Identifies the client of a connection to Docker's API, for the audit log.
//!
//! The daemon relays TCP clients to its own unix socket. It puts the client's address into the abstract name
//! of its end, and trusts such a name only on a connection from its own process.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use manager::DockerClient;
use socket2::SockRef;
use tokio::net::{UnixSocket, UnixStream};

/// Connects to the API's socket on behalf of a TCP client.
pub async fn connect_for(client: SocketAddr, api: &Path) -> io::Result<UnixStream> {
    let socket = UnixSocket::new_stream()?;
    socket.bind(format!("\0swarmd/{:x}/{}", rand::random::<u64>(), client.ip().to_canonical()))?;
    socket.connect(api).await
}

pub fn identify(stream: &UnixStream) -> Option<DockerClient> {
    let process = stream.peer_cred().ok()?;
    if process.pid() == std::process::id().try_into().ok()
        && let Some(address) = relayed_address(stream)
    {
        return Some(DockerClient::Remote(address));
    }
    Some(DockerClient::Local { uid: process.uid() })
}

fn relayed_address(stream: &UnixStream) -> Option<IpAddr> {
    let peer = SockRef::from(stream).peer_addr().ok()?;
    let name = str::from_utf8(peer.as_abstract_namespace()?).ok()?;
    name.rsplit('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_relayed_client_has_its_address_and_a_local_one_its_user() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("api.sock");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let next_client = async || identify(&listener.accept().await.unwrap().0);

        let client = SocketAddr::from(([192, 0, 2, 7], 4444));
        let _relayed = connect_for(client, &path).await.unwrap();
        assert_eq!(next_client().await, Some(DockerClient::Remote(client.ip())));

        let _local = UnixStream::connect(&path).await.unwrap();
        assert!(matches!(next_client().await, Some(DockerClient::Local { .. })));
    }
}
