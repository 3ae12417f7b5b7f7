//! `network flows`: shows who talks to whom.

use anyhow::Result;
use clap::Args;
use proto::model::Network;
use proto::network::{Flow, FlowsRequest};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;

const COLUMNS: [Column; 6] = [
    ("FROM", "From"),
    ("TO", "To"),
    ("PORT", "Port"),
    ("CONNECTIONS", "Connections"),
    ("DROPPED", "Dropped"),
    ("WOULD DROP", "WouldDrop"),
];

#[derive(Debug, Args)]
pub struct Flows {
    /// Show the packets that egress rules do not allow, instead of a network
    #[arg(long, conflicts_with = "network")]
    egress: bool,
    #[command(flatten)]
    format: ListFormat,
    #[arg(value_name = "NETWORK", required_unless_present = "egress")]
    network: Option<String>,
}

impl Flows {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut request = FlowsRequest::default();
        if let Some(name) = &self.network {
            let network: Network = resolve::find(client, name).await?;
            request.network_id = network.id.into();
        }
        let answer = client.diagnosis().list_flows(request).await.answer()?;
        answer.gaps.iter().for_each(warn);
        self.format.print(&COLUMNS, &Vec::from_iter(answer.flows.iter().map(row)))
    }
}

fn row(flow: &Flow) -> Value {
    json!({
        "From": flow.source,
        "To": flow.destination,
        "Port": flow.port,
        "Connections": flow.connections,
        "Dropped": flow.dropped_packets,
        "WouldDrop": flow.audited_packets,
    })
}
