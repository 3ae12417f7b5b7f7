//! `route renew` and `route revoke`: replace certificates ahead of time.

use anyhow::{Result, ensure};
use clap::Args;
use proto::route::{HostSelection, Renewals};

use crate::client::{Answer as _, Client};
use crate::output::warning::warn;
use crate::progress::renewals;

#[derive(Debug, Args)]
pub struct Selection {
    /// Select all host names
    #[arg(short, long, conflicts_with = "hosts")]
    all: bool,
    /// Exit without waiting for the certificates
    #[arg(short, long)]
    detach: bool,
    /// Host name, or a route as "route ls" shows it
    #[arg(value_name = "HOST", required_unless_present = "all")]
    hosts: Vec<String>,
}

impl Selection {
    pub async fn renew(self, client: &Client) -> Result<()> {
        let begun = client.certificates().renew(self.request()).await.answer()?;
        self.follow(client, begun, "renewed").await
    }

    pub async fn revoke(self, client: &Client) -> Result<()> {
        let begun = client.certificates().revoke(self.request()).await.answer()?;
        self.follow(client, begun, "revoked").await
    }

    fn request(&self) -> HostSelection {
        HostSelection { hosts: self.hosts.iter().map(|route| host_of(route).into()).collect(), all: self.all }
    }

    async fn follow(&self, client: &Client, begun: Renewals, result: &str) -> Result<()> {
        begun.warnings.iter().for_each(warn);
        ensure!(!begun.hosts.is_empty(), "the swarm has no certificate that can be {result}");
        if self.detach {
            return Ok(());
        }
        renewals::until_ended(client, begun.hosts, result).await
    }
}

fn host_of(route: &str) -> &str {
    let route = route.split_once("://").map_or(route, |(_scheme, rest)| rest);
    route.split_once(['/', ':']).map_or(route, |(host, _)| host)
}
