//! Sends commands to the upgrade sockets of nodes.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto::model::NodeId;
use proto::printable::abridged_to;
use proto::upgrade::command::Kind;
use proto::upgrade::{Command, Empty, Installation, Reply};
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::infra::nodes::requests::Tunnels;

/// Limits a node's text before it is stored.
pub(super) const MAX_ERROR_BYTES: usize = 1500;

const ATTEMPTS: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Refused(String),
}

/// Delivers one command. Tests replace it.
#[compile_once::async_trait]
pub trait Transport: Send + Sync {
    async fn send(&self, node: &NodeId, command: Kind) -> Result<Reply, Status>;
}

#[compile_once::async_trait]
impl Transport for Tunnels {
    async fn send(&self, node: &NodeId, command: Kind) -> Result<Reply, Status> {
        let reply = self.upgrade_command(node, Command { kind: Some(command) }.encode_to_vec()).await?;

        // A daemon that stops closes the socket without a reply. Only the length tells that from success.
        Reply::decode_length_delimited(&reply[..])
            .map_err(|_| Status::unavailable("its daemon has not replied"))
    }
}

#[derive(Clone)]
pub struct Link(pub Arc<dyn Transport>);

impl Link {
    pub(super) async fn describe(&self, node: &NodeId) -> Result<Installation, Error> {
        Ok(self.call(node, Kind::Describe(Empty {})).await?.installation.unwrap_or_default())
    }

    /// Repeats the command a few times, since the node may be moving to another manager.
    pub(super) async fn call(&self, node: &NodeId, command: Kind) -> Result<Reply, Error> {
        for _ in 1..ATTEMPTS {
            match self.call_once(node, command.clone()).await {
                Err(Error::Unreachable(_)) => sleep(RETRY_PAUSE).await,
                answered => return answered,
            }
        }
        self.call_once(node, command).await
    }

    pub(super) async fn call_once(&self, node: &NodeId, command: Kind) -> Result<Reply, Error> {
        match timeout(time_limit(&command), self.0.send(node, command)).await {
            Ok(Ok(reply)) if reply.error.is_empty() => Ok(reply),
            Ok(Ok(reply)) => Err(Error::Refused(abridged_to(&reply.error, MAX_ERROR_BYTES).into())),
            Ok(Err(status)) => Err(Error::Unreachable(status.message().into())),
            Err(_elapsed) => Err(Error::Unreachable("its daemon has not replied in time".into())),
        }
    }
}

const fn time_limit(command: &Kind) -> Duration {
    match command {
        Kind::Verify(_) => Duration::from_mins(15),
        Kind::Write(_) | Kind::Read(_) => Duration::from_mins(5),
        Kind::Describe(_) | Kind::Install(_) | Kind::Discard(_) | Kind::CheckHealth(_) => {
            Duration::from_mins(1)
        }
    }
}
