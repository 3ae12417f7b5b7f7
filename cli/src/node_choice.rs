//! The options `--node` and `--all-nodes`, with which a command on a manager asks the Engine API of other nodes.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use futures_util::{StreamExt as _, stream};
use proto::capabilities::Capability;
use proto::model::{Node, NodeState};

use crate::client::engine_api::EngineApi;
use crate::client::{Client, resolve};

/// The number of requests to nodes at a time.
pub const PARALLELISM: usize = 32;
pub const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The removal of a large volume takes as long as that of its files.
pub const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Args)]
pub struct NodeChoice {
    /// On a manager: work on this node instead of this machine; repeatable
    #[arg(long, value_name = "NODE")]
    node: Vec<String>,
    /// On a manager: work on all nodes
    #[arg(long)]
    all_nodes: bool,
}

/// The answers of the nodes in the order of their names.
pub struct Answers<T> {
    pub received: Vec<(Node, T)>,
    /// One line for each node that has no answer.
    pub failures: Vec<String>,
}

impl NodeChoice {
    /// Returns whether neither option is given, so that the command works on this machine.
    pub const fn is_local(&self) -> bool {
        self.node.is_empty() && !self.all_nodes
    }

    pub const fn is_all(&self) -> bool {
        self.all_nodes
    }

    /// The chosen nodes, for the end of a sentence.
    pub fn describe(&self) -> String {
        match &self.node[..] {
            [] => "all nodes".into(),
            [name] => format!("node {name}"),
            names => format!("the nodes {}", names.join(", ")),
        }
    }

    /// The message for an object that none of the nodes that have answered has.
    pub fn not_found(&self, kind: &str, name: &str) -> String {
        let place = if self.all_nodes { "any node that has answered".into() } else { self.describe() };
        format!("no such {kind} on {place}: {name}")
    }

    pub async fn nodes(&self, client: &Client) -> Result<Vec<Node>> {
        ensure!(
            self.node.is_empty() || !self.all_nodes,
            "--node conflicts with --all-nodes: give one of them"
        );
        let all = if self.all_nodes { resolve::nodes(client).await? } else { Vec::new() };
        let mut nodes = resolve::without_predecessors(all);
        for name in &self.node {
            nodes.push(resolve::machine(client, name).await?);
        }
        nodes.sort_by(|a, b| (a.hostname(), &a.id).cmp(&(b.hostname(), &b.id)));
        nodes.dedup_by(|a, b| a.id == b.id);
        Ok(nodes)
    }
}

/// Sends `request` to each of `nodes`. A node that fails or takes longer than `timeout` does not stop the others.
pub async fn ask<T>(
    client: &Client,
    nodes: Vec<Node>,
    timeout: Duration,
    request: impl AsyncFn(&EngineApi) -> Result<T>,
) -> Answers<T> {
    let request = &request;
    let ask_one = |(position, node): (usize, Node)| async move {
        let answer = async { request(&reach(client, &node)?).await };
        let answer = tokio::time::timeout(timeout, answer).await;
        (position, node, answer.unwrap_or_else(|_| Err(anyhow!("no answer within {timeout:?}"))))
    };
    // In their order, the nodes behind a silent one would wait for it.
    let results = stream::iter(nodes.into_iter().enumerate()).map(ask_one).buffer_unordered(PARALLELISM);
    let mut results: Vec<_> = results.collect().await;
    results.sort_by_key(|(position, ..)| *position);
    let mut answers = Answers { received: Vec::new(), failures: Vec::new() };
    for (_, node, result) in results {
        match result {
            Ok(answer) => answers.received.push((node, answer)),
            Err(error) => answers.failures.push(format!("node {}: {error:#}", node.name())),
        }
    }
    answers
}

/// Returns the Engine API of a node, unless it is known that it cannot answer.
pub fn reach(client: &Client, node: &Node) -> Result<EngineApi> {
    ensure!(node.status.state != NodeState::Down, "it is down");
    node.require(Capability::Tunnels).map_err(anyhow::Error::msg)?;
    Ok(client.engine_of(&node.id))
}
