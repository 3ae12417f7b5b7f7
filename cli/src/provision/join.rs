//! Lets a daemon join the swarm. The managers decide whether it may, and whether it gets a vote.

use anyhow::{Context as _, Error, Result, anyhow};
use proto::RefusalCause;
use proto::local::{JoinRequest, LeaveRequest};
use proto::model::Role;

use super::destination::Remote as _;
use super::machine::{Daemon, Joined, firewall_warnings};
use super::plan::Action;
use crate::client::{Answer as _, Client, explain, resolve};

pub struct Joining {
    pub role: Role,
    /// Holds the user's options, but neither a token nor a manager.
    pub request: JoinRequest,
}

impl Joining {
    pub(super) async fn join(&self, swarm: &Client, daemon: Daemon) -> Result<Joined> {
        let (cluster, nodes) =
            tokio::try_join!(resolve::cluster_with_join_tokens(swarm), resolve::nodes(swarm))?;
        let managers = nodes.iter().filter_map(|node| node.manager.as_ref());
        let leader =
            &managers.max_by_key(|manager| manager.leader).context("the swarm lists no manager")?.addr;
        let token = match self.role {
            Role::Worker => &cluster.root_ca.join_tokens.worker,
            Role::Manager => &cluster.root_ca.join_tokens.manager,
        };

        daemon.report(format_args!("joining as a {} through {leader}", self.role));
        let request = JoinRequest {
            remote_addrs: vec![leader.clone()],
            token: token.expose().clone(),
            ..self.request.clone()
        };
        match daemon.client.node().join(request).await {
            Ok(_) => daemon.wait_until_ready(swarm).await,
            Err(status) if RefusalCause::of(&status) == Some(RefusalCause::ManagerUnreachable) => {
                Err(with_closed_port(explain(status), swarm, leader).await)
            }
            Err(status) => Err(explain(status)),
        }
    }
}

/// Adds the remedy to an error that says that the machine cannot connect to `manager`.
async fn with_closed_port(error: Error, swarm: &Client, manager: &str) -> Error {
    let port = format!("{}/tcp", manager.rsplit(':').next().unwrap_or_default());
    let mut remedies = vec![format!(
        "open {port} from this machine to the managers, in their firewalls (\"ufw allow {port}\", \
         \"firewall-cmd --add-port={port}\") and security groups; a manager behind NAT must advertise its \
         public address"
    )];
    remedies.extend(firewall_warnings(swarm).await.unwrap_or_default());
    anyhow!("{error}; {}", remedies.join("; "))
}

pub async fn forget_removal(daemon: Daemon, action: &Action) -> Result<Daemon> {
    if *action == Action::Rejoin {
        daemon.report("it was removed from this swarm, and becomes a new node");
        // A removed manager whose daemon has just restarted takes itself for a manager again.
        daemon.client.node().leave(LeaveRequest { force: true }).await.answer()?;
    }
    Ok(daemon)
}
