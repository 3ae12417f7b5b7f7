//! `node readmit`: lets nodes with expired certificates return under their old ids.

use anyhow::Result;
use clap::Args;
use proto::capabilities::Capability;
use proto::wire::ReadmitNodeRequest;

use crate::client::{Answer as _, Client, resolve};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Readmit {
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

impl Readmit {
    pub async fn run(self, client: &Client) -> Result<()> {
        let readmit = async |name: &str| {
            let node = resolve::node(client, name).await?;
            client
                .control()
                .readmit_node(ReadmitNodeRequest { node_id: node.id.to_string() })
                .await
                .answer()?;

            // The node cannot report an upgrade while it is locked out, so this is no refusal.
            if !node.can(Capability::Readmission) {
                warn(format_args!(
                    "{name} last ran a version that does not fetch the new certificate: upgrade it, or join it again"
                ));
            }
            Ok(())
        };
        resolve::for_each(&self.nodes, readmit).await
    }
}
