//! Lets the packets between tasks and the outside pass the packet filters of other programs, where these have a place
//! for exceptions. For the others, users are told what to do.
//!
//! A program that loads its firewall again removes the exceptions, and rules that the operator adds can come after them.
//! They are added again when the kernel reports that (see `monitor`), and by each call for the whole node. An error does
//! not keep tasks from running.

use std::fs::File;

use super::firewalld::set_zone;
use super::ip_forwarding::set_table;
use crate::driver::docker_bridges;
use crate::driver::filter_table::{BlockingFilter, FilterTable, Hook};
use crate::driver::forwarding::is_firewalld;
use crate::family::Family;
use crate::host::filters::Firewall;
use crate::kernel::nft;
use crate::key::Netns;
use crate::name;
use crate::plan::{Action, Change};

impl Firewall {
    /// Adds the exceptions that are missing, or removes them if they are not `wanted`.
    pub(crate) async fn set_exceptions(
        &self,
        host: Option<&File>,
        families: &[Family],
        wanted: bool,
    ) -> Vec<Action> {
        let tables = self.host_filters(host, Hook::Forward).await;
        let tables = tables.iter().filter(|table| sees_ipv4(table) || families.contains(&Family::V6));
        let mut changes =
            change_exceptions(host, tables.collect(), &self.config.gateway_bridge, wanted).await;
        changes.extend(self.close_docker_bridges(host).await);
        changes
    }

    /// The same for published ports. firewalld needs none, since it accepts translated connections.
    pub(crate) async fn set_port_exceptions(&self, host: Option<&File>, wanted: bool) -> Vec<Action> {
        let tables = self.host_filters(host, Hook::Forward).await;
        let tables = tables.iter().filter(|table| !is_firewalld(&table.name));
        let mut changes = change_exceptions(host, tables.collect(), &name::inbound_links(), wanted).await;
        changes.extend(self.close_docker_bridges(host).await);
        changes
    }

    /// The same for the bridges of local networks, with one transaction for each table.
    pub(crate) async fn set_bridge_exceptions(
        &self,
        host: Option<&File>,
        bridges: &[&str],
        wanted: bool,
    ) -> Vec<Action> {
        let mut changes = Vec::new();
        for table in self.host_filters(host, Hook::Forward).await.iter() {
            let script: String =
                bridges.iter().filter_map(|bridge| table.set_local_exceptions(bridge, wanted)).collect();
            if !script.is_empty() {
                let result = nft::run(host, script).await.map_err(|error| error.to_string());
                changes.extend(log_failure(table, wanted, result));
            }
            for bridge in bridges.iter().filter(|bridge| table.must_change_zone(bridge, wanted)) {
                changes.extend(log_failure(table, wanted, set_zone(host, bridge, wanted).await));
            }
            let mut obstacles = bridges.iter().filter_map(|bridge| table.obstacle(bridge));
            if wanted
                && sees_ipv4(table)
                && let Some(BlockingFilter { filter, remedy }) = obstacles.next()
            {
                tracing::warn!(
                    filter,
                    remedy,
                    "this machine's packet filter drops the packets of containers"
                );
            }
        }
        changes.extend(self.close_docker_bridges(host).await);
        changes
    }

    async fn close_docker_bridges(&self, host: Option<&File>) -> Option<Action> {
        let _turn = self.docker_bridges.lock().await;
        let chains = docker_bridges::chains(&self.host_filters(host, Hook::Forward).await);
        set_table(host, &docker_bridges::TABLE, chains).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot keep tasks from the unpublished ports of Docker's containers");
            None
        })
    }
}

pub fn sees_ipv4(table: &FilterTable) -> bool {
    table.family != "ip6"
}

async fn change_exceptions(
    host: Option<&File>,
    tables: Vec<&FilterTable>,
    bridge: &str,
    wanted: bool,
) -> Vec<Action> {
    let mut changes = Vec::new();
    for table in tables {
        let script = if wanted { table.add_exceptions(bridge) } else { table.remove_exceptions(bridge) };
        let result = match script {
            Some(script) => nft::run(host, script).await.map_err(|error| error.to_string()),
            None if table.must_change_zone(bridge, wanted) => set_zone(host, bridge, wanted).await,
            None => continue,
        };
        changes.extend(log_failure(table, wanted, result));
    }
    changes
}

/// Returns the action if the exceptions were changed.
fn log_failure(table: &FilterTable, wanted: bool, result: Result<(), String>) -> Option<Action> {
    let table = table.name.clone();
    if let Err(error) = result {
        tracing::warn!(table, error, "cannot change the exceptions of this machine's packet filter");
        return None;
    }
    Some(Action::new(&Netns::Host, Change::SetExceptions { table, wanted }))
}
