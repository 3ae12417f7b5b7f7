//! `route`: shows the HTTPS routes. `service create` and `service update` change them.

mod ca;
mod inspect;
mod location;
mod logs;
mod ls;
mod maintenance;
mod renew;
mod selection;
mod stats;
mod weight;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List routes, with the state of their certificates
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show routes with all their options
    Inspect(inspect::Inspect),
    /// Print the access logs of all entry nodes
    Logs(logs::Logs),
    /// Show the requests, errors and latencies of the last minute
    Stats(stats::Stats),
    /// Shift requests among the services that split a route, all at once
    Weight(weight::Weight),
    /// Begin or end the maintenance of a route, and keep its other options
    #[command(subcommand)]
    Maintenance(maintenance::Command),
    /// Replace certificates now, each with a new key
    Renew(renew::Selection),
    /// Replace certificates whose keys have leaked, and have the CA revoke them and their predecessors
    Revoke(renew::Selection),
    /// Print or rotate the root certificate that clients of internal names must trust
    Ca(ca::Ca),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Logs(command) => command.run(client).await,
            Self::Stats(command) => command.run(client).await,
            Self::Weight(command) => command.run(client).await,
            Self::Maintenance(command) => command.run(client).await,
            Self::Renew(selection) => selection.renew(client).await,
            Self::Revoke(selection) => selection.revoke(client).await,
            Self::Ca(command) => command.run(client).await,
        }
    }
}
