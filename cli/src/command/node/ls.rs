//! `node ls`: lists the nodes.

use anyhow::Result;
use clap::Args;
use proto::local::InfoRequest;
use proto::model::{Node, Reachability};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::consistency::ReadOptions;
use crate::format::ListFormat;
use crate::resolve::Named as _;

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let mut nodes = Node::list(client, vec![], vec![]).await?;
        nodes.sort_by(|a, b| (a.hostname(), &a.id).cmp(&(b.hostname(), &b.id)));
        let own = client.node().info(InfoRequest {}).await.answer()?.node_id;
        let mut rows: Vec<Value> = nodes.iter().map(|node| row(node, node.id.as_str() == own)).collect();
        if self.format.is_table() {
            rows.iter_mut()
                .filter(|row| row["Self"] == true)
                .for_each(|row| row["ID"] = format!("{own} *").into());
        }
        self.format.print(
            &[
                ("ID", "ID"),
                ("HOSTNAME", "Hostname"),
                ("STATUS", "Status"),
                ("AVAILABILITY", "Availability"),
                ("MANAGER STATUS", "ManagerStatus"),
                ("LAG", "Lag"),
                ("ENGINE VERSION", "EngineVersion"),
            ],
            &rows,
        )
    }
}

fn row(node: &Node, is_self: bool) -> Value {
    let manager = match &node.manager {
        None => "",
        Some(manager) if manager.leader => "Leader",
        Some(manager) => match manager.reachability {
            Reachability::Reachable => "Reachable",
            Reachability::Unreachable => "Unreachable",
            Reachability::Unknown => "Unknown",
        },
    };
    let lag = node.manager.as_ref().and_then(|manager| manager.lag);
    json!({
        "ID": node.id.as_str(),
        "Hostname": node.hostname(),
        "Status": docker_json::capitalized(docker_json::node::state(node.status.state)),
        "Availability": docker_json::capitalized(docker_json::node::availability(node.spec.availability)),
        "ManagerStatus": manager,
        // Log entries that a manager lacks. Empty for workers, and if the leader does not know it.
        "Lag": lag.map(|lag| lag.to_string()).unwrap_or_default(),
        "EngineVersion": node.description.as_ref().map_or("", |description| &description.engine.version),
        "Self": is_self,
        "Address": node.status.addr,
    })
}
