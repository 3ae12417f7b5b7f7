//! `service ps`: lists the tasks of services.

use anyhow::Result;
use clap::Args;
use proto::model::{Node, NodeState, PortIndex, Service, TakenPort, Task};
use proto::wire::list_tasks_request::Filters;

use crate::client::Client;
use crate::client::resolve::{self, Named as _};
use crate::command::task::table::TaskTable;
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Ps {
    #[command(flatten)]
    table: TaskTable,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Ps {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &self.table.client(client);
        print(client, &self.table, &resolve::find_all(client, &self.services).await?).await
    }
}

pub async fn print(client: &Client, table: &TaskTable, services: &[Service]) -> Result<()> {
    let service_ids = services.iter().map(|service| service.id.to_string()).collect();
    let filters = Filters { service_ids, ..Default::default() };
    table.print(client, filters.clone()).await?;
    warn_of_taken_ports(client, services, filters).await
}

/// Names the nodes that cannot serve a port of the services, since their tasks look well all the same.
async fn warn_of_taken_ports(client: &Client, services: &[Service], tasks: Filters) -> Result<()> {
    let configs = || services.iter().flat_map(|service| &service.endpoint.ports);
    if configs().next().is_none() {
        return Ok(());
    }
    let has_dynamic_ports = configs().any(|config| config.published.is_none());
    let tasks = if has_dynamic_ports { resolve::tasks(client, tasks).await? } else { Vec::new() };
    let of_tasks = tasks.iter().filter(|task| task.is_placed()).flat_map(Task::host_ports);
    let ports = PortIndex::from_iter(configs().chain(of_tasks));
    let is_own = |taken: &&TakenPort| {
        ports.on(taken.port, taken.missing_address.or(taken.address.map(Into::into))).next().is_some()
    };
    let nodes = Node::list(client, vec![], vec![]).await?;
    for node in nodes.iter().filter(|node| node.status.state != NodeState::Down) {
        let taken = node.taken_ports.iter().filter(is_own);
        taken.for_each(|taken| warn(taken.describe(node.hostname())));
    }
    Ok(())
}
