//! `volume rm`: removes volumes.

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Args;
use proto::model::Node;

use super::{placements, with_hint};
use crate::client::engine_api::{EngineApi, Refused, is_not_found};
use crate::client::{Client, resolve};
use crate::node_choice::{self, Answers, NodeChoice, REMOVAL_TIMEOUT};

#[derive(Debug, Args)]
pub struct Rm {
    /// Ignore names that do not exist
    #[arg(short, long)]
    force: bool,
    /// Delete the data even if a service names the volume; its next task starts with an empty one
    #[arg(long)]
    discard: bool,
    #[command(flatten)]
    nodes: NodeChoice,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        if !self.nodes.is_local() {
            return self.on_nodes(client).await;
        }
        let remove = async |name: &str| match client
            .engine()
            .delete(&["volumes", name])
            .query("force", self.force)
            .query("discard", self.discard)
            .call()
            .await
        {
            Err(error) if is_not_found(&error) => Err(with_hint(client, error).await),
            removed => removed,
        };
        resolve::for_each(&self.volumes, remove).await
    }

    /// A volume is missing only if none of the nodes has it.
    async fn on_nodes(&self, client: &Client) -> Result<()> {
        let names = BTreeSet::from_iter(self.volumes.iter().map(String::as_str));
        let nodes = self.nodes.nodes(client).await?;
        let answers = node_choice::ask(client, nodes, REMOVAL_TIMEOUT, async |api| {
            Ok(remove_all(api, &names, self.discard).await)
        });
        let Answers { received, mut failures } = answers.await;
        let mut missing = if self.force || received.is_empty() { BTreeSet::new() } else { names.clone() };
        for (node, results) in received {
            for (name, result) in results {
                let concluded = self.conclude(client, &node, name, result).await;
                if !matches!(concluded, Ok(false)) {
                    missing.remove(name);
                }
                failures.extend(concluded.err().map(|error| format!("node {}: {error:#}", node.name())));
            }
        }
        failures.extend(missing.iter().map(|name| self.nodes.not_found("volume", name)));
        resolve::fail_with(&failures)
    }

    /// Tells the managers of a node's answer. Returns whether there was anything to remove.
    async fn conclude(&self, client: &Client, node: &Node, name: &str, answer: Result<()>) -> Result<bool> {
        match answer {
            Ok(()) => {
                try_println!("{}: {name}", node.name())?;
                placements::forget(client, &node.id, name).await?;
            }
            // The managers may remember data that the node has lost.
            Err(error) if is_not_found(&error) => {
                if !self.discard || !placements::forget(client, &node.id, name).await? {
                    return Ok(false);
                }
                try_println!("{}: {name}", node.name())?;
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

/// It ends early if the node does not answer.
async fn remove_all<'a>(
    api: &EngineApi,
    names: &BTreeSet<&'a str>,
    discard: bool,
) -> Vec<(&'a str, Result<()>)> {
    let mut results = Vec::new();
    for &name in names {
        let result = api.delete(&["volumes", name]).query("discard", discard).call().await;
        let is_silent = result.as_ref().is_err_and(|error| !error.is::<Refused>());
        results.push((name, result));
        if is_silent {
            break;
        }
    }
    results
}
