//! `route`: shows the HTTPS routes. `service create` and `service update` change them.

mod ca;
mod logs;
mod renew;
mod selection;
mod stats;
mod weight;

use anyhow::Result;
use clap::Subcommand;
use proto::stats::{Query, RouteSummary};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};

const COLUMNS: [Column; 8] = [
    ("ROUTE", "URL"),
    ("SERVICE", "Service"),
    ("PORT", "Port"),
    ("TASKS", "Tasks"),
    ("STATE", "State"),
    ("CERTIFICATE", "Certificate"),
    ("EXPIRES", "Expires"),
    ("PROBLEM", "Problem"),
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List routes, with the state of their certificates
    #[command(visible_alias = "list")]
    Ls {
        /// Show only the routes of this stack
        #[arg(long, value_name = "NAME")]
        stack: Option<String>,
        #[command(flatten)]
        format: ListFormat,
    },
    /// Print the access logs of all entry nodes
    Logs(logs::Logs),
    /// Show the requests, errors and latencies of the last minute
    Stats(stats::Stats),
    /// Shift requests among the services that split a route, all at once
    Weight(weight::Weight),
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
            Self::Ls { stack, format } => {
                let query = Query { stack: stack.unwrap_or_default(), ..Query::default() };
                let routes = client.summaries().list_routes(query).await.answer()?.routes;
                format.print(&COLUMNS, &Vec::from_iter(routes.into_iter().map(row)))
            }
            Self::Logs(command) => command.run(client).await,
            Self::Stats(command) => command.run(client).await,
            Self::Weight(command) => command.run(client).await,
            Self::Renew(selection) => selection.renew(client).await,
            Self::Revoke(selection) => selection.revoke(client).await,
            Self::Ca(command) => command.run(client).await,
        }
    }
}

fn row(route: RouteSummary) -> Value {
    let condition = route.condition.unwrap_or_default();
    let problem = [condition.reason, condition.remedy.replace('`', "\"")];
    json!({
        "URL": route.url,
        "Service": route.service_name,
        "Port": route.port,
        "Tasks": route.ready_tasks,
        "State": condition.state,
        "Certificate": route.tls,
        "Expires": route.expires_at.map(|time| time.to_string()).unwrap_or_default(),
        "Problem": if problem[0].is_empty() { String::new() } else { problem.join(". ") },
    })
}
