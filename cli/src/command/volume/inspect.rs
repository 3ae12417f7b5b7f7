//! `volume inspect`: prints volumes as JSON.

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Args;

use super::with_hint;
use crate::client::engine_api::EngineApi;
use crate::client::{Client, resolve};
use crate::command::inspect::{InspectObjects, Kind, NotFound, find};
use crate::node_choice::{self, Answers, NodeChoice, READ_TIMEOUT};

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    nodes: NodeChoice,
    #[command(flatten)]
    volumes: InspectObjects,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        if !self.nodes.is_local() {
            return self.on_nodes(client).await;
        }
        match self.volumes.run(client.engine(), &[Kind::Volume]).await {
            Err(error) if error.is::<NotFound>() => Err(with_hint(client, error).await),
            printed => printed,
        }
    }

    /// Each node that has a volume adds an object for it.
    async fn on_nodes(&self, client: &Client) -> Result<()> {
        let InspectObjects { format, names } = &self.volumes;
        let inspect = async |api: &EngineApi| {
            let mut found = Vec::new();
            for name in names {
                let volume = find(api, &[Kind::Volume], name).await?.filter(serde_json::Value::is_object);
                found.extend(volume.map(|volume| (name, volume)));
            }
            Ok(found)
        };
        let nodes = self.nodes.nodes(client).await?;
        let Answers { received, mut failures } = node_choice::ask(client, nodes, READ_TIMEOUT, inspect).await;
        let (mut volumes, mut missing) =
            (Vec::new(), BTreeSet::from_iter(names.iter().filter(|_| !received.is_empty())));
        for (node, found) in received {
            for (name, mut volume) in found {
                (volume["Node"], volume["NodeID"]) = (node.name().into(), node.id.as_str().into());
                volumes.push(volume);
                missing.remove(name);
            }
        }
        format.print(&volumes)?;
        failures.extend(missing.iter().map(|name| self.nodes.not_found("volume", name)));
        resolve::fail_with(&failures)
    }
}
