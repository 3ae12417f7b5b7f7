//! `swarm join`: makes this node part of a swarm.

use anyhow::Result;
use clap::Args;
use proto::local::JoinRequest;
use proto::wire::{NodeRole, node_spec};

use super::Availability;
use super::addresses::Addresses;
use crate::client::{Answer as _, Client};
use crate::input::text_file::trimmed;

#[derive(Debug, Args)]
pub struct Join {
    /// Join token of the swarm, see "swarmctl swarm join-token"
    #[arg(long, value_name = "TOKEN")]
    token: String,
    #[command(flatten)]
    addresses: Addresses,
    /// Availability of this node for tasks
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    availability: Availability,
    /// A manager of the swarm: <host>[:port]
    #[arg(value_name = "HOST:PORT")]
    manager: String,
}

impl Join {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = JoinRequest {
            remote_addrs: vec![self.manager],
            token: trimmed(&self.token).to_owned(),
            listen_addr: self.addresses.listen,
            advertise_addr: self.addresses.advertise,
            data_path_addr: self.addresses.data_path,
            availability: node_spec::Availability::from(self.availability).into(),
        };
        let role = client.node().join(request).await.answer()?.role();
        let role = if role == NodeRole::Manager { "manager" } else { "worker" };
        try_println!("This node joined a swarm as a {role}.")?;
        Ok(())
    }
}
