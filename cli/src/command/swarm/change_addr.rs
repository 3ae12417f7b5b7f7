//! `swarm change-addr`: gives this node other addresses, or tells it where a manager is now.

use anyhow::Result;
use clap::Args;
use proto::local::ChangeAddrRequest;

use crate::client::{Answer as _, Client};

#[derive(Debug, Args)]
#[group(required = true)]
pub struct ChangeAddr {
    /// Address at which other nodes reach this one: <ip|interface>[:port]
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address on which this node listens if it is a manager: <ip|interface>[:port]
    #[arg(long, value_name = "ADDR")]
    listen_addr: Option<String>,
    /// Address or interface for traffic between tasks
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// Address of a manager, for when no known manager address works: <host>[:port]
    #[arg(long, value_name = "HOST:PORT")]
    manager: Option<String>,
}

impl ChangeAddr {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = ChangeAddrRequest {
            advertise_addr: self.advertise_addr.unwrap_or_default(),
            listen_addr: self.listen_addr.unwrap_or_default(),
            data_path_addr: self.data_path_addr.unwrap_or_default(),
            manager_addr: self.manager.unwrap_or_default(),
        };
        client.node().change_addr(request).await.answer()?;
        try_println!("This node uses the new addresses and is ready.")?;
        Ok(())
    }
}
