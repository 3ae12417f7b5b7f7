//! The options and the output that all `prune` commands have, and the prunes that an Engine API carries out.

use anyhow::{Result, ensure};
use clap::Args;
use docker_json::answer::common::{self, Removal};

use crate::client::Client;
use crate::client::engine_api::EngineApi;
use crate::filter::{self, Conditions};
use crate::input::confirm;
use crate::node_choice::{self, Answers, NodeChoice, REMOVAL_TIMEOUT};
use crate::output::warning::warn;
use crate::units;

#[derive(Debug, Args)]
pub struct Prune {
    /// Only remove objects that match a condition, such as label=stage=test
    #[arg(long, value_name = "NAME=VALUE", value_parser = filter::condition)]
    filter: Vec<(String, String)>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

/// The result of a prune on one machine.
pub struct Pruned {
    pub removed: Vec<String>,
    /// `None` for objects that take no space.
    bytes: Option<u64>,
    warnings: Vec<String>,
}

impl Prune {
    pub const fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    pub fn add_filter(&mut self, key: &str, value: &str) {
        self.filter.push((key.into(), value.into()));
    }

    pub fn conditions(&self, known: &[&str]) -> Result<Conditions> {
        Ok(Conditions::new(self.filter.clone(), known)?)
    }

    /// Fails unless the user agrees to remove `description`. `objects` is the word for them.
    pub fn confirm(&self, objects: &str, description: &str) -> Result<()> {
        let limit = if self.has_filter() { ", as far as they match the filter" } else { "" };
        ensure!(
            self.force || confirm::removal_of(&format!("{description}{limit}"))?,
            "no {objects} were removed"
        );
        Ok(())
    }

    pub async fn containers(self, api: &EngineApi) -> Result<()> {
        self.confirm("containers", "all stopped containers")?;
        self.on_this_machine(api, "Containers").await
    }

    pub async fn networks(self, api: &EngineApi) -> Result<()> {
        self.confirm("networks", "all networks that no service and no container uses")?;
        self.on_this_machine(api, "Networks").await
    }

    /// `kind` is the word for the objects in the daemon's answer.
    pub async fn on_this_machine(&self, api: &EngineApi, kind: &str) -> Result<()> {
        self.request(api, kind).await?.print(kind)
    }

    /// Prints what the nodes have removed, each line with its node.
    pub async fn on_nodes(
        &self,
        client: &Client,
        choice: &NodeChoice,
        kind: &str,
    ) -> Result<Answers<Pruned>> {
        let prune = async |api: &EngineApi| self.request(api, kind).await;
        let answers = node_choice::ask(client, choice.nodes(client).await?, REMOVAL_TIMEOUT, prune).await;
        let mut all = Pruned { removed: Vec::new(), bytes: None, warnings: Vec::new() };
        for (node, pruned) in &answers.received {
            all.removed.extend(pruned.removed.iter().map(|name| format!("{}: {name}", node.name())));
            all.warnings.extend(pruned.warnings.iter().map(|text| format!("node {}: {text}", node.name())));
            all.bytes = Some(all.bytes.unwrap_or(0).saturating_add(pruned.bytes.unwrap_or(0)));
        }
        all.print(kind)?;
        Ok(answers)
    }

    pub async fn request(&self, api: &EngineApi, kind: &str) -> Result<Pruned> {
        let request = api.post(&[&kind.to_lowercase(), "prune"]);
        let answer: common::Pruned =
            request.optional("filters", filter::parameter(&self.filter)).json().await?;
        let images = answer.images.into_iter().flatten().map(describe);
        let others = [answer.containers, answer.networks, answer.volumes].into_iter().flatten().flatten();
        Ok(Pruned {
            removed: images.chain(others).collect(),
            bytes: answer.space_reclaimed,
            warnings: answer.warnings,
        })
    }
}

impl Pruned {
    pub fn print(&self, kind: &str) -> Result<()> {
        self.warnings.iter().for_each(warn);
        print_deleted(kind, &self.removed)?;
        if let Some(bytes) = self.bytes {
            try_println!("Total reclaimed space: {}", units::size(bytes))?;
        }
        Ok(())
    }
}

pub fn print_deleted(kind: &str, names: &[String]) -> Result<()> {
    if !names.is_empty() {
        try_println!("Deleted {kind}:\n{}\n", names.join("\n"))?;
    }
    Ok(())
}

fn describe(Removal { untagged, deleted }: Removal) -> String {
    if untagged.is_empty() { format!("deleted: {deleted}") } else { format!("untagged: {untagged}") }
}
