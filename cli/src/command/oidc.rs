//! The `oidc` commands: the provider through which people sign in to the dashboard, and the roles of its groups.

mod inspect;
mod set;

use anyhow::{Result, ensure};
use clap::Subcommand;
use proto::oidc::{GetRequest, GrantGroupRequest, RemoveRequest, RevokeGroupRequest};

use super::token::Rights;
use crate::client::{Answer as _, Client};
use crate::input::confirm;
use crate::output::format::TextFormat;
use crate::output::warning::{note, warn};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Connect the swarm to a provider, or change some of its settings
    Set(Box<set::Set>),
    /// Give the members of a group a role, instead of the group's present one
    Grant {
        #[command(flatten)]
        rights: Rights,
        /// The group, spelled as the provider sends it
        group: String,
    },
    /// Take a group's role away, and end the sessions that depend on it
    Revoke {
        /// The group, as "oidc inspect" lists it
        group: String,
    },
    /// Show the provider, the redirect URIs and the groups
    Inspect(TextFormat),
    /// Remove the provider and its groups, and end their sessions
    #[command(visible_alias = "remove")]
    Rm {
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
    },
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut providers = client.oidc_providers();

        let settings = match self {
            Self::Set(command) => command.run(client).await?,
            Self::Grant { rights, group } => {
                let grant = rights.into_grant();
                let request = GrantGroupRequest { group: group.clone(), grant: Some((&grant).into()) };
                let settings = providers.grant_group(request).await.answer()?;
                try_println!("Members of {group} sign in as {grant}.")?;
                settings
            }
            Self::Revoke { group } => {
                let settings =
                    providers.revoke_group(RevokeGroupRequest { group: group.clone() }).await.answer()?;
                try_println!("{group} no longer has a role.")?;
                settings
            }
            Self::Inspect(format) => {
                let settings = providers.get(GetRequest {}).await.answer()?;
                inspect::print(&settings, &format)?;
                settings
            }
            Self::Rm { force } => {
                let objects = "the provider, the roles of its groups, and their sessions";
                ensure!(force || confirm::removal_of(objects)?, "nothing was removed");

                let settings = providers.remove(RemoveRequest {}).await.answer()?;
                try_println!("Sign-in through OIDC is off.")?;
                settings
            }
        };

        match settings.ended_sessions {
            0 => {}
            1 => note("Ended 1 session."),
            count => note(format_args!("Ended {count} sessions.")),
        }
        settings.warnings.iter().for_each(warn);
        Ok(())
    }
}
