//! `network policy`: suggests rules from the recorded flows, and sets a network's default.

mod suggestion;

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Subcommand;
use proto::model::{DefaultPolicy, Network, Service};
use proto::network::{FlowsRequest, SetDefaultRequest};

use crate::client::resolve::Named as _;
use crate::client::{Answer as _, Client, resolve};
use crate::output::warning::{note, warn};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the commands, or the labels for stack files, that allow just the traffic seen so far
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
    services.retain(|service| service.one_off.is_none());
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

    let services = Vec::from_iter(services.iter().map(|service| &service.spec.annotations));
    let suggestion = suggestion::of(&services, &flows);
    suggestion.lines.iter().try_for_each(|line| try_println!("{line}"))?;
    suggestion.warnings.iter().for_each(warn);
    note("clients that connect only rarely may be missing: try the rules with --policy-mode audit first");
    Ok(())
}
