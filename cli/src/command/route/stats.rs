//! `route stats`: the requests, errors and latencies of routes in the last minute.

use anyhow::Result;
use clap::Args;
use proto::latency;
use proto::stats::RouteSummary;
use proto::units::rounded;
use serde_json::{Value, json};

use super::selection::Selection;
use crate::client::Client;
use crate::output::format::{Column, ListFormat};

const NONE: &str = "-";

const COLUMNS: [Column; 8] = [
    ("ROUTE", "URL"),
    ("SERVICE", "Service"),
    ("REQ/S", "Requests"),
    ("4XX", "ClientErrors"),
    ("5XX", "Errors"),
    ("P50", "P50"),
    ("P95", "P95"),
    ("P99", "P99"),
];

#[derive(Debug, Args)]
pub struct Stats {
    /// Output format: table, json (one object per line) or a template such as "{{.Traffic.Requests}}"
    #[arg(long, default_value = "table")]
    format: String,
    #[command(flatten)]
    selection: Selection,
}

impl Stats {
    pub async fn run(self, client: &Client) -> Result<()> {
        let routes = self.selection.resolve(client).await?.routes;
        ListFormat::new(&self.format).print(&COLUMNS, &Vec::from_iter(routes.iter().map(row)))
    }
}

fn row(route: &RouteSummary) -> Value {
    let traffic = route.traffic.unwrap_or_default();
    let [p50, p95, p99] = traffic.percentiles();
    let cell = |text: Option<String>| text.unwrap_or_else(|| NONE.into());

    json!({
        "URL": route.url,
        "Service": route.service_name,
        "Requests": cell(route.traffic.map(|traffic| rounded(traffic.requests))),
        "ClientErrors": cell(traffic.percentage(traffic.client_errors)),
        "Errors": cell(traffic.percentage(traffic.errors)),
        "P50": cell(p50.map(latency::rounded)),
        "P95": cell(p95.map(latency::rounded)),
        "P99": cell(p99.map(latency::rounded)),
        "Traffic": {
            "Requests": traffic.requests,
            "ClientErrors": traffic.client_errors,
            "Errors": traffic.errors,
            "P50Seconds": p50,
            "P95Seconds": p95,
            "P99Seconds": p99,
        },
    })
}
