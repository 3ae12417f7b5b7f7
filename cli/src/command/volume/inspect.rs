//! `volume inspect`: prints volumes as JSON.

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Args;
use proto::volume::ListRequest;
use serde_json::{Value, json};

use super::known::{self, KnownVolumes};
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
        let known = if client.is_manager().await { self.known(client).await? } else { KnownVolumes::new() };
        if self.volumes.names.iter().all(|name| known.contains_key(name.as_str())) {
            return self.of_swarm(client, &known).await;
        }
        match self.volumes.run(client.engine(), &[Kind::Volume]).await {
            Err(error) if error.is::<NotFound>() => Err(with_hint(client, error).await),
            printed => printed,
        }
    }

    async fn known(&self, client: &Client) -> Result<KnownVolumes> {
        let mut known = KnownVolumes::new();
        for name in self.volumes.names.iter().filter(|name| !name.is_empty()) {
            let request = ListRequest { search: name.clone(), measure: true, ..ListRequest::default() };
            known.extend(known::list(client, request).await?);
        }
        Ok(known)
    }

    /// Each volume is shown as this machine has it, if it has it, and with what the managers know.
    async fn of_swarm(&self, client: &Client, known: &KnownVolumes) -> Result<()> {
        let mut volumes = Vec::new();
        for name in &self.volumes.names {
            let own = find(client.engine(), &[Kind::Volume], name).await?.filter(Value::is_object);
            let mut volume = own.unwrap_or_else(|| json!({ "Name": name }));
            volume["Swarm"] = known[name.as_str()].to_json();
            volumes.push(volume);
        }
        self.volumes.format.print(&volumes)
    }

    /// Each node that has a volume adds an object for it.
    async fn on_nodes(&self, client: &Client) -> Result<()> {
        let InspectObjects { format, names } = &self.volumes;
        let inspect = async |api: &EngineApi| {
            let mut found = Vec::new();
            for name in names {
                let volume = find(api, &[Kind::Volume], name).await?.filter(Value::is_object);
                found.extend(volume.map(|volume| (name, volume)));
            }
            Ok(found)
        };
        let nodes = self.nodes.nodes(client).await?;
        let Answers { received, mut failures } = node_choice::ask(client, nodes, READ_TIMEOUT, inspect).await;
        let (mut volumes, mut missing) =
            (Vec::new(), BTreeSet::from_iter(names.iter().filter(|_| !received.is_empty())));
        let known = self.known(client).await?;
        for (node, found) in received {
            for (name, mut volume) in found {
                if let Some(known) = known.get(name.as_str()) {
                    volume["Swarm"] = known.to_json();
                }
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
