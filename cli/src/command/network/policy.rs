//! `network policy`: suggests rules from the recorded flows, and sets a network's default.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Subcommand;
use proto::model::{DefaultPolicy, Network, PolicyRule, Selector, Service};
use proto::network::{Flow, FlowsRequest, SetDefaultRequest};
use swarm_client::shell_word;

use crate::client::resolve::Named as _;
use crate::client::{Answer as _, Client, resolve};
use crate::output::warning::note;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the commands that allow just the traffic seen so far
    Suggest { network: String },
    /// Decide about traffic to services without rules, and to containers
    Default {
        network: String,
        /// allow, audit (count what deny would drop) or deny
        policy: DefaultPolicy,
    },
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (Self::Suggest { network } | Self::Default { network, .. }) = &self;
        let network: Network = resolve::find(client, network).await?;
        let Self::Default { policy, .. } = self else { return suggest(client, &network).await };
        let request = SetDefaultRequest { network_id: network.id.to_string(), policy: policy.into() };
        client.policies().set_default(request).await.answer()?;
        Ok(try_println!("{}", network.name())?)
    }
}

/// A service's rules hold on all its networks, so the flows of the others count too.
async fn suggest(client: &Client, network: &Network) -> Result<()> {
    let mut services = Service::list(client, vec![], vec![]).await?;
    services.retain(|service| service.spec.task.networks.iter().any(|config| config.network == network.id));
    services.sort_by(|a, b| a.name().cmp(b.name()));
    let mut flows = Vec::new();
    for id in BTreeSet::from_iter(
        services.iter().flat_map(|it| &it.spec.task.networks).map(|config| &config.network),
    ) {
        let answer =
            client.diagnosis().list_flows(FlowsRequest { network_id: id.to_string() }).await.answer()?;
        if let Some(gap) = answer.gaps.first() {
            bail!("the rules could lock clients out, because {gap}");
        }
        flows.extend(answer.flows.into_iter().filter(|flow| flow.connections > 0));
    }
    for service in &services {
        let mut rules =
            BTreeSet::from_iter(flows.iter().filter(|flow| flow.destination == service.name()).map(rule));
        rules.extend(rules.is_empty().then_some(PolicyRule { peer: Selector::None, ports: None }));
        let flags = rules.iter().map(|rule| format!(" --allow-from {}", shell_word(&rule.to_string())));
        try_println!("swarmctl service update{} {}", String::from_iter(flags), service.name())?;
    }
    note("clients that connect only rarely may be missing: try the rules with --policy-mode audit first");
    Ok(())
}

/// A pair that has used very many ports gets all of them.
fn rule(flow: &Flow) -> PolicyRule {
    let address = flow.source.parse::<std::net::IpAddr>().map(|address| Selector::Subnet(address.into()));
    PolicyRule {
        peer: address.unwrap_or_else(|_| Selector::Service(flow.source.clone())),
        ports: flow.port.parse().ok(),
    }
}
