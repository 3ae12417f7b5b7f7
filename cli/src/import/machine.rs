//! A machine on which both Docker and swarmd run.

use proto::model::NodeId;

use crate::client::Client;
use crate::client::engine_api::EngineApi;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Machine {
    /// The host name of this swarm's node.
    pub name: String,
    pub node: String,
    /// Empty if Docker is in no swarm.
    pub docker_node: String,
    /// Docker's data directory.
    pub docker_root: String,
}

impl Machine {
    /// The Engine API of this swarm's node.
    pub fn api(&self, client: &Client) -> EngineApi {
        client.engine_of(&NodeId::from(self.node.as_str()))
    }

    pub fn docker_containers(&self) -> String {
        format!("{}/containers", self.docker_root)
    }

    pub fn docker_volumes(&self) -> String {
        format!("{}/volumes", self.docker_root)
    }
}
