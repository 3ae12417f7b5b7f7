//! `route ls`: lists the routes with their states.

use anyhow::Result;
use clap::Args;
use proto::model::Route;
use proto::stats::{Query, RouteSummary};
use serde_json::{Value, json};
use swarm_client::route_options;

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

#[derive(Debug, Args)]
pub struct Ls {
    /// Show only the routes of this stack
    #[arg(long, value_name = "NAME")]
    stack: Option<String>,
    #[command(flatten)]
    format: ListFormat,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let query = Query { stack: self.stack.unwrap_or_default(), ..Query::default() };
        let routes = client.summaries().list_routes(query).await.answer()?.routes;
        let rows = Vec::from_iter(routes.into_iter().map(row));

        let mut columns = COLUMNS.to_vec();
        if rows.iter().any(|row| row["Options"] != "") {
            columns.insert(COLUMNS.len() - 1, ("OPTIONS", "Options"));
        }
        self.format.print(&columns, &rows)
    }
}

/// `None` if the managers are older than this client, or know more.
pub(super) fn spec(summary: &RouteSummary) -> Option<Route> {
    summary.spec.clone()?.try_into().ok()
}

pub(super) fn row(route: RouteSummary) -> Value {
    let options = spec(&route).as_ref().map(route_options::deciding).unwrap_or_default().join(",");
    let condition = route.condition.unwrap_or_default();
    let problem = [condition.reason, condition.remedy.replace('`', "\"")];

    json!({
        "URL": route.url,
        "Service": route.service_name,
        "Port": if route.port == 0 { json!("") } else { json!(route.port) },
        "Tasks": route.ready_tasks,
        "State": condition.state,
        "Certificate": route.tls,
        "Expires": route.expires_at.map(|time| time.to_string()).unwrap_or_default(),
        "Options": options,
        "Problem": if problem[0].is_empty() { String::new() } else { problem.join(". ") },
    })
}
