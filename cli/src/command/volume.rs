//! The `volume` commands, for the volumes on this machine.

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::inspect::{InspectObjects, Kind};
use super::prune::Prune;
use crate::engine_api::{EngineApi, items, pairs};
use crate::filter::Filters;
use crate::format::ListFormat;
use crate::{resolve, units};
use go_template::text;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a volume
    Create(Create),
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Show volumes in detail
    Inspect(InspectObjects),
    /// Remove volumes that no container uses
    #[command(visible_alias = "remove")]
    Rm(Rm),
    /// Remove the anonymous volumes that no container uses
    Prune {
        /// Also remove volumes with a name
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        prune: Prune,
    },
}

impl Command {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        match self {
            Self::Create(command) => command.run(api).await,
            Self::Ls(command) => command.run(api).await,
            Self::Inspect(command) => command.run(api, &[Kind::Volume]).await,
            Self::Rm(command) => command.run(api).await,
            Self::Prune { all, prune } => prune.volumes(api, all).await,
        }
    }
}

#[derive(Debug, Args)]
pub struct Create {
    /// Driver of the volume
    #[arg(short, long, default_value = "local")]
    driver: String,
    /// Option for the driver
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    opt: Vec<(String, String)>,
    /// Label of the volume
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    #[arg(long, hide = true, conflicts_with = "volume")]
    name: Option<String>,
    /// Name of the volume [default: a random one]
    volume: Option<String>,
}

impl Create {
    async fn run(self, api: &EngineApi) -> Result<()> {
        let body = json!({
            "Name": self.volume.or(self.name),
            "Driver": self.driver,
            "DriverOpts": units::map(&self.opt),
            "Labels": units::map(&self.label),
        });
        let volume = api.post(&["volumes", "create"]).body(&body).json().await?;
        Ok(try_println!("{}", text(&volume["Name"]))?)
    }
}

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
}

impl Ls {
    async fn run(self, api: &EngineApi) -> Result<()> {
        let answer = api.get(&["volumes"]).optional("filters", self.filters.parameter()).json().await?;
        let mut rows = Vec::from_iter(items(&answer["Volumes"]).iter().map(row));
        rows.sort_by_cached_key(|row| text(&row["Name"]));
        self.format.print_with_id("Name", &[("DRIVER", "Driver"), ("VOLUME NAME", "Name")], &rows)
    }
}

fn row(volume: &Value) -> Value {
    json!({
        "Name": volume["Name"],
        "Driver": volume["Driver"],
        "Scope": volume["Scope"],
        "Mountpoint": volume["Mountpoint"],
        "Labels": pairs(&volume["Labels"]).join(","),
    })
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Accept names that do not exist
    #[arg(short, long)]
    force: bool,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

impl Rm {
    async fn run(self, api: &EngineApi) -> Result<()> {
        let remove =
            async |name: &str| api.delete(&["volumes", name]).query("force", self.force).call().await;
        resolve::for_each(&self.volumes, remove).await
    }
}
