//! `service rebalance`: spreads the tasks of services evenly over the nodes again.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::model::Service;
use proto::wire::RebalanceServiceRequest;
use proto::wire::rebalance_service_response::Move;

use crate::client::{Answer as _, Client, resolve};
use crate::output::format;
use crate::progress::{WaitOptions, service_of};

#[derive(Debug, Args)]
pub struct Rebalance {
    /// Only show which tasks would move
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait_options: WaitOptions,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Rebalance {
    pub async fn run(self, client: &Client) -> Result<()> {
        // All names are checked before the first task moves.
        let services: Vec<Service> = resolve::find_all(client, &self.services).await?;
        let nodes = resolve::nodes(client).await?;
        let hostnames = nodes.iter().map(|node| (node.id.as_str(), node.hostname())).collect();
        let mut started = Vec::new();
        for service in &services {
            let request =
                RebalanceServiceRequest { service_id: service.id.to_string(), dry_run: self.dry_run };
            let answer = Box::pin(client.control().rebalance_service(request)).await.answer()?;
            if self.dry_run || !self.wait_options.is_quiet() {
                crate::output::stdout::write_lines(&table(service.name(), &answer.moves, &hostnames))?;
            }
            if !self.dry_run && !answer.moves.is_empty() {
                let tasks: Vec<String> = answer.moves.into_iter().map(|planned| planned.task_id).collect();
                started.push((service_of(answer.service)?, tasks));
            }
        }
        for (service, tasks) in &started {
            self.wait_options.wait_for_rebalance(client, service, tasks).await?;
        }
        Ok(())
    }
}

fn table(service: &str, moves: &[Move], hostnames: &BTreeMap<&str, &str>) -> String {
    if moves.is_empty() {
        return format!("service {service} is balanced: no task has to move");
    }
    let node = |id: &str| hostnames.get(id).copied().unwrap_or(id).to_owned();
    let rows = moves.iter().map(|Move { task_id, slot, from_node_id, to_node_id }| {
        let id = task_id.chars().take(12).collect();
        vec![id, format!("{service}.{slot}"), node(from_node_id), node(to_node_id)]
    });
    format::aligned_table(["ID", "NAME", "FROM", "TO"].map(String::from), rows).trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_have_the_names_of_tasks_and_hosts() {
        let planned =
            Move { task_id: "t1".into(), slot: 2, from_node_id: "n1".into(), to_node_id: "n2".into() };
        let table = table("web", &[planned], &[("n1", "h1")].into());
        assert_eq!(table, "ID   NAME    FROM   TO\nt1   web.2   h1     n2");
    }
}
