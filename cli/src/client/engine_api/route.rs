//! Opens the connection for one request to an Engine API.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use proto::ByteStream;
use proto::model::NodeId;
use proto::tunnel::Tunnel;
use swarm_client::{Transport, tunnel};
use tokio::net::UnixStream;
use tonic::Code;

use crate::client::host::SshHost;
use crate::client::{self, ssh};

/// The managers give up on a node sooner, and say why. This limit is for a manager that does not answer either.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(20);
const BROKEN_TUNNEL: &str =
    "the connection through the managers broke: check whether the command took effect before you repeat it";

#[derive(Clone, Debug)]
pub enum Route {
    /// The daemon keeps the link `<socket>.docker` beside its own socket. Only that path is used, since a `docker.sock`
    /// may belong to another daemon.
    Socket {
        daemon_socket: PathBuf,
        socket: PathBuf,
    },
    Tunnel {
        channel: Transport,
        node: NodeId,
    },
    /// The socket of a Docker daemon.
    Docker(PathBuf),
    Ssh(SshHost),
    /// A token gives access to the swarm, but not to a machine.
    None,
}

impl Route {
    pub fn beside(daemon_socket: PathBuf) -> Self {
        Self::Socket { socket: client::engine_socket(&daemon_socket), daemon_socket }
    }

    pub fn is_served(&self) -> bool {
        match self {
            Self::Socket { socket, .. } => socket.is_symlink(),
            Self::Tunnel { .. } | Self::Docker(_) | Self::Ssh(_) => true,
            Self::None => false,
        }
    }

    pub const fn broken_message(&self) -> &'static str {
        match self {
            Self::Socket { .. } | Self::Ssh(_) | Self::None => client::BROKEN_CONNECTION,
            Self::Tunnel { .. } => BROKEN_TUNNEL,
            Self::Docker(_) => "the connection to Docker broke",
        }
    }

    /// `path` has the segments of the request that will follow.
    pub async fn connect(&self, path: &[String]) -> Result<Box<dyn ByteStream>> {
        match self {
            Self::Socket { daemon_socket, socket } => Ok(Box::new(open_socket(daemon_socket, socket).await?)),
            Self::Docker(socket) => match UnixStream::connect(socket).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => bail!("cannot connect to Docker at {} (--from): {error}", socket.display()),
            },
            Self::Ssh(host) => Ok(Box::new(ssh::open(host.clone(), ssh::Api::Engine).await?)),
            Self::None => {
                bail!("this needs the engine of a machine, which https:// does not reach: use --host ssh://…")
            }
            Self::Tunnel { channel, node } => Ok(Box::new(open_tunnel(channel, node, path).await?)),
        }
    }
}

async fn open_socket(daemon_socket: &Path, socket: &Path) -> Result<UnixStream> {
    let error = match UnixStream::connect(socket).await {
        Ok(stream) => return Ok(stream),
        Err(error) => error,
    };
    if socket.is_symlink() {
        return Err(client::connection_error(socket, &error));
    }
    match UnixStream::connect(daemon_socket).await {
        Ok(_) => {
            bail!("the daemon has no socket {}; does it have the same version as swarmctl?", socket.display())
        }
        Err(error) => Err(client::connection_error(daemon_socket, &error)),
    }
}

async fn open_tunnel(channel: &Transport, node: &NodeId, path: &[String]) -> Result<Tunnel> {
    let path = Vec::from_iter(path.iter().map(String::as_str));
    let opened =
        tokio::time::timeout(TUNNEL_TIMEOUT, tunnel::open(channel.clone(), node.as_str(), &path)).await;
    let opened =
        opened.map_err(|_| anyhow!("no answer within {TUNNEL_TIMEOUT:?}; see \"swarmctl node ls\""))?;
    opened.map_err(|status| match (status.code(), status.message()) {
        (Code::Unimplemented, "") => {
            anyhow!("a manager on the way runs a version without tunnels: upgrade it")
        }
        (Code::Unimplemented, message) => anyhow!("{message}"),
        _ => client::explain(status),
    })
}
