//! Delivers the commands of copies through the tunnels to nodes.

use proto::copy::Command;
use proto::model::NodeId;
use tonic::Status;

use super::link::Transport;
use crate::infra::nodes::requests::{Events, Tunnels};

#[compile_once::async_trait]
impl Transport for Tunnels {
    async fn command(&self, node: &NodeId, command: &Command) -> Result<Events, Status> {
        Tunnels::command(self, node, command).await
    }
}
