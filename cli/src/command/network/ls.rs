//! `network ls`: lists the networks.
//!
//! A manager leaves out `bridge`, `host` and `none` unless they are asked for: scripts count the lines, and remove all
//! that is listed.

use anyhow::{Result, ensure};
use clap::Args;
use docker_json::answer;
use proto::model::Network;
use serde_json::{Value, json};

use super::scope::{self, Role};
use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::engine_api::short_id;
use crate::client::resolve::Named as _;
use crate::filter::Filters;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;
use crate::units;
use go_template::text;

const COLUMNS: [Column; 5] = [
    ("NETWORK ID", "ID"),
    ("NAME", "Name"),
    ("DRIVER", "Driver"),
    ("SCOPE", "Scope"),
    ("SUBNETS", "Subnets"),
];

#[derive(Debug, Args)]
pub struct Ls {
    /// On a manager, also show the built-in networks bridge, host and none
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    filters: Filters,
    /// Do not shorten the ids of this machine's networks
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut rows = match self.filters.parameter() {
            Some(filters) => self.filtered(client, &filters).await?,
            None => self.unfiltered(&client.for_reads(self.read_options)).await?,
        };
        rows.sort_by_cached_key(|row| text(&row["Name"]));
        self.format.print(&COLUMNS, &rows)
    }

    async fn filtered(&self, client: &Client, filters: &str) -> Result<Vec<Value>> {
        ensure!(!self.read_options.is_linearizable(), "--filter conflicts with --consistency=linearizable");
        let networks: Vec<answer::network::Network> =
            client.engine().get(&["networks"]).query("filters", filters).json().await?;
        Ok(networks.iter().map(|network| self.engine_row(network)).collect())
    }

    async fn unfiltered(&self, client: &Client) -> Result<Vec<Value>> {
        let refusal = match Network::list(client, vec![], vec![]).await {
            Ok(networks) => {
                let local = scope::local_networks_if_served(client).await;
                let local = local.iter().filter(|network| self.all || !scope::is_built_in(network));
                return Ok(networks
                    .iter()
                    .map(row)
                    .chain(local.map(|network| self.engine_row(network)))
                    .collect());
            }
            Err(refusal) if self.read_options.is_linearizable() || !client.engine().is_served() => {
                return Err(refusal);
            }
            Err(refusal) => refusal,
        };
        if scope::role_without_manager(client).await.ok_or(refusal)? == Role::Worker {
            warn("this node is not a manager; only the networks of this machine are shown");
        }
        Ok(scope::local_networks(client).await?.iter().map(|network| self.engine_row(network)).collect())
    }

    /// The row of a network as the Engine API lists it.
    fn engine_row(&self, network: &answer::network::Network) -> Value {
        let subnets = network.ipam.config.iter().flatten().map(|config| config.subnet.to_string());
        json!({
            "ID": if self.no_trunc || network.scope == "swarm" { &network.id } else { short_id(&network.id) },
            "Name": network.name,
            "Driver": network.driver,
            "Scope": network.scope,
            "Subnets": subnets.collect::<Vec<_>>().join(", "),
            "Internal": network.internal.to_string(),
            "IPv6": network.enable_ipv6.to_string(),
            "CreatedAt": network.created,
        })
    }
}

fn row(network: &Network) -> Value {
    let subnets = network.state.iter().flat_map(|state| &state.subnets).map(|subnet| subnet.net.to_string());
    json!({
        "ID": network.id.as_str(),
        "Name": network.name(),
        "Driver": network.spec.driver.name,
        "Scope": "swarm",
        "Subnets": subnets.collect::<Vec<_>>().join(", "),
        "Internal": network.spec.internal.to_string(),
        "IPv6": network.spec.ipv6.to_string(),
        "CreatedAt": units::timestamp(network.meta.created_at),
    })
}
