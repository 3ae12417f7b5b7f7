//! `container prune` and `volume prune`: remove what nothing uses.

use anyhow::{Result, ensure};
use clap::Args;

use crate::engine_api::{EngineApi, items};
use crate::{confirm, filter, units};
use go_template::text;

#[derive(Debug, Args)]
pub struct Prune {
    /// Only remove what meets a condition, such as label=stage=test
    #[arg(long, value_name = "NAME=VALUE", value_parser = filter::condition)]
    filter: Vec<(String, String)>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

impl Prune {
    pub async fn containers(self, api: &EngineApi) -> Result<()> {
        self.run(api, "Containers", "all stopped containers").await
    }

    /// `all`: also those with a name.
    pub async fn volumes(mut self, api: &EngineApi, all: bool) -> Result<()> {
        self.filter.extend(all.then(|| ("all".into(), "true".into())));
        let which = if all { "all volumes" } else { "all anonymous volumes" };
        self.run(api, "Volumes", &format!("{which} that no container uses")).await
    }

    /// `kind` is the word for the objects in the daemon's answer.
    async fn run(self, api: &EngineApi, kind: &str, description: &str) -> Result<()> {
        let objects = kind.to_lowercase();
        ensure!(self.force || confirm::removal_of(description)?, "no {objects} were removed");
        let request = api.post(&[&objects, "prune"]).optional("filters", filter::parameter(&self.filter));
        let answer = request.json().await?;
        let removed = Vec::from_iter(items(&answer[format!("{kind}Deleted")]).iter().map(text));
        if !removed.is_empty() {
            try_println!("Deleted {kind}:\n{}\n", removed.join("\n"))?;
        }
        let bytes = answer["SpaceReclaimed"].as_u64().unwrap_or_default();
        Ok(try_println!("Total reclaimed space: {}", units::size(bytes))?)
    }
}
