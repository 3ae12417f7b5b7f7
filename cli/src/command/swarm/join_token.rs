//! `swarm join-token worker|manager`: shows or replaces the token with which nodes join.

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use proto::local::InfoRequest;
use proto::wire::KeyRotation;

use super::{cluster, join_command};
use crate::client::consistency::ReadOptions;
use crate::client::{Answer as _, Client, resolve};

#[derive(Debug, Args)]
pub struct JoinToken {
    /// Role of the nodes that join with the token
    #[arg(value_enum, ignore_case = true)]
    role: Role,
    /// Replace the token; the old one is invalid at once, but nodes that have joined stay
    #[arg(long)]
    rotate: bool,
    /// Only print the token
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    read_options: ReadOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    Worker,
    Manager,
}

impl JoinToken {
    pub async fn run(self, client: &Client) -> Result<()> {
        let reader = client.for_reads_unless(self.rotate, self.read_options);
        let role = if self.role == Role::Manager { "manager" } else { "worker" };
        let cluster = if self.rotate {
            let rotation = KeyRotation {
                worker_join_token: self.role == Role::Worker,
                manager_join_token: self.role == Role::Manager,
                manager_unlock_key: false,
            };
            cluster::update(client, rotation, |_| Ok(())).await?
        } else {
            resolve::cluster_with_join_tokens(&reader).await?
        };
        if self.rotate && !self.quiet {
            try_println!("Successfully rotated {role} join token.\n")?;
        }
        let tokens = &cluster.root_ca.join_tokens;
        let token = if self.role == Role::Manager { &tokens.manager } else { &tokens.worker }.expose();
        ensure!(!token.is_empty(), "join tokens need the role admin");
        if self.quiet {
            try_println!("{token}")?;
            return Ok(());
        }
        let info = client.node().info(InfoRequest::QUICK).await.answer()?;
        try_println!("To add a {role} to this swarm, run the following command:\n")?;
        try_println!("{}\n", join_command(token, info.manager_addrs.first().map_or("", String::as_str)))?;
        Ok(())
    }
}
