//! `stack rm`: removes stacks, and on request their volumes.

use anyhow::{Context as _, Result};
use clap::Args;
use proto::model::Network;
use proto::stack::RemoveStackRequest;
use proto::volume::ListRequest;

use super::selection;
use crate::client::resolve::{self, Named as _};
use crate::client::{Answer as _, Client, idempotent};
use crate::output::warning::warn;
use crate::progress::{Detach, WaitOptions};

#[derive(Debug, Args)]
#[command(mut_arg("detach", |flag| flag.help("Do not wait until the stacks are gone")))]
pub struct Rm {
    #[command(flatten)]
    detach: Detach,
    /// Also delete the stacks' volumes with their data, except external ones
    #[arg(short, long)]
    volumes: bool,
    /// Names of the stacks [default: the project in the current directory]
    #[arg(value_name = "STACK")]
    stacks: Vec<String>,
}

impl Rm {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        if self.stacks.is_empty() {
            self.stacks.push(selection::stack_or_project(None)?);
        }

        let remove = async |name: &str| {
            if self.volumes {
                // A manager of 0.3.0 would remove the stack, and ignore the rest. It lacks this call too.
                let listed =
                    client.volumes().list(ListRequest { stack: name.into(), ..Default::default() }).await;
                listed.answer().context("cannot list the stack's volumes, which takes managers of 0.4.0")?;
            }
            let request = RemoveStackRequest { name: name.into(), remove_volumes: self.volumes };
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
