//! `stack rm`: removes stacks, but not their volumes.

use anyhow::Result;
use clap::Args;
use proto::model::Network;
use proto::stack::RemoveStackRequest;

use crate::client::resolve::{self, Named as _};
use crate::client::{Client, idempotent};
use crate::output::warning::warn;
use crate::progress::{Detach, WaitOptions};

#[derive(Debug, Args)]
#[command(mut_arg("detach", |flag| flag.help("Do not wait until the stacks are gone")))]
pub struct Rm {
    #[command(flatten)]
    detach: Detach,
    #[arg(value_name = "STACK", required = true)]
    stacks: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        let remove = async |name: &str| {
            let request = RemoveStackRequest { name: name.into() };
            idempotent::remove(request, async |request| client.control().remove_stack(request).await).await?;
            if self.detach.is_set() {
                return Ok(());
            }
            WaitOptions::wait_for_removal(client, name).await?;
            let networks = Network::list(client, vec![], vec![]).await?;
            for network in networks.iter().filter(|network| network.spec.annotations.stack() == Some(name)) {
                warn(format_args!(
                    "network {} stays, since something else is attached to it",
                    network.name()
                ));
            }
            Ok(())
        };
        resolve::for_each_concurrently(&self.stacks, self.stacks.len(), remove).await
    }
}
