//! `service ps`: lists the tasks of services.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::model::{Node, NodeState, PortIndex, Scaling, Service, TakenPort, Task};
use proto::wire::list_tasks_request::Filters;

use crate::client::resolve::{self, Named as _};
use crate::client::{Answer as _, Client};
use crate::command::stats;
use crate::command::task::table::TaskTable;
use crate::output::warning::{note, warn};
use crate::units;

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
    explain_autoscaling(client, services).await?;
    warn_of_taken_ports(client, services, filters).await
}

/// It goes to standard error, so that programs can still read the table.
async fn explain_autoscaling(client: &Client, services: &[Service]) -> Result<()> {
    let scaled = Vec::from_iter(services.iter().filter(|service| service.spec.autoscale.is_some()).cloned());
    if scaled.is_empty() {
        return Ok(());
    }
    for summary in
        client.summaries().list_services(stats::query(client, &scaled).await?).await.answer()?.services
    {
        note(format_args!("{} {}", summary.name, summary.autoscaling));
        let service = scaled.iter().filter(|service| service.id.as_str() == summary.id);
        for Scaling { at, from, to, reason } in service.flat_map(|service| &service.scalings).rev() {
            note(format_args!(
                "  {}: scaled from {from} to {to}: {reason}",
                units::ago(*at, SystemTime::now())
            ));
        }
    }
    Ok(())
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
