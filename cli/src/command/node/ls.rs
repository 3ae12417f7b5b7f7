//! `node ls`: lists the nodes.

use anyhow::Result;
use clap::Args;
use proto::local::InfoRequest;
use proto::model::{Cluster, Membership, Node, Reachability, RootCa, TunnelNames};
use serde_json::{Value, json};

use crate::client::consistency::ReadOptions;
use crate::client::resolve::{self, Named as _};
use crate::client::{Answer as _, Client};
use crate::filter::{Conditions, Filters};
use crate::output::format::ListFormat;

const FILTERS: [&str; 6] = ["id", "label", "membership", "name", "node.label", "role"];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let conditions = self.filters.conditions(&FILTERS)?;
        conditions.check_words("role", &["manager", "worker"])?;
        conditions.check_words("membership", &["accepted", "pending"])?;
        let all = Node::list(client, vec![], vec![]).await?;
        let mut nodes = Vec::from_iter(all.iter().filter(|node| matches(node, &conditions)));
        nodes.sort_by(|a, b| (a.hostname(), &a.id).cmp(&(b.hostname(), &b.id)));
        let own = client.node().info(InfoRequest::QUICK).await.answer()?.node_id;
        let Cluster { root_ca, spec, .. } = resolve::cluster(client).await?;
        let mut rows = Vec::from_iter(nodes.iter().map(|node| row(node, node.id.as_str() == own, &root_ca)));
        if self.format.is_table() {
            rows.iter_mut()
                .filter(|row| row["Self"] == true)
                .for_each(|row| row["ID"] = format!("{own} *").into());
        }
        let mut columns = vec![
            ("ID", "ID"),
            ("HOSTNAME", "Hostname"),
            ("STATUS", "Status"),
            ("AVAILABILITY", "Availability"),
            ("MANAGER STATUS", "ManagerStatus"),
            ("LAG", "Lag"),
            ("ENGINE VERSION", "EngineVersion"),
        ];
        if spec.uses_wireguard() {
            let names = TunnelNames::new(&all);
            rows.iter_mut().zip(nodes).for_each(|(row, node)| row["Paths"] = names.paths(node).into());
            columns.push(("PATHS", "Paths"));
        }
        self.format.print(&columns, &rows)
    }
}

/// As in Docker, `label` means the labels of the engine, and `node.label` those of `node update`.
fn matches(node: &Node, conditions: &Conditions) -> bool {
    let of_engine = node.description.as_ref().map(|description| &description.engine.labels);
    let membership = if node.spec.membership == Membership::Accepted { "accepted" } else { "pending" };
    conditions.has_text("id", node.id.as_str())
        && conditions.has_text("name", node.hostname())
        && conditions.has_labels("label", of_engine.unwrap_or(&Default::default()))
        && conditions.has_labels("node.label", &node.spec.annotations.labels)
        && conditions.has_word("role", docker_json::node::role(node.role))
        && conditions.has_word("membership", membership)
}

fn row(node: &Node, is_self: bool, root_ca: &RootCa) -> Value {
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
        "TLSStatus": tls_status(node, root_ca),
        "Self": is_self,
        "Address": node.status.addr,
    })
}

/// A node needs rotation until it has a certificate of the newest root, and trusts no other.
fn tls_status(node: &Node, root_ca: &RootCa) -> &'static str {
    match node.description.as_ref().and_then(|description| description.tls.as_ref()) {
        None => "Unknown",
        Some(tls) if root_ca.rotation.is_none() && tls.trust_root == root_ca.cert => "Ready",
        Some(_) => "Needs Rotation",
    }
}
