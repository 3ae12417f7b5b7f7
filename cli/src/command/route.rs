//! `route`: shows the HTTPS routes. `service create` and `service update` change them.

mod logs;
mod selection;
mod stats;
mod weight;

use anyhow::{Result, ensure};
use clap::Subcommand;
use proto::stats::{Query, RouteSummary};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};
use crate::output::stdout::write_lines;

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
    /// Print the root certificate that clients of internal names must trust
    Ca,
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
            Self::Ca => {
                let root = client
                    .summaries()
                    .list_routes(Query { limit: 1, ..Query::default() })
                    .await
                    .answer()?
                    .internal_root;
                ensure!(
                    !root.is_empty(),
                    "the swarm has no internal CA yet: the first route with tls=internal creates it"
                );
                Ok(write_lines(root.trim_end())?)
            }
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
