//! The `context` commands: names for the swarms that a user works with.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use proto::account::WhoAmIRequest;
use proto::model::NameRule;
use serde_json::json;

use crate::client::contexts::{Context, Contexts, DEFAULT};
use crate::client::host::{Host, HostOptions};
use crate::client::{Answer as _, Client};
use crate::output::format::ListFormat;
use crate::output::warning::warn;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Save a host under a name, with the addresses of all its managers
    Create(Settings),
    /// Change a context, and add the managers that have joined since
    Update(Settings),
    /// Make a context the current one; "default" is this machine
    Use {
        /// Name of the context
        name: String,
    },
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Remove contexts
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the contexts
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct Settings {
    /// https://MANAGER, ssh://[USER@]HOST or unix://PATH
    #[arg(short = 'H', long, value_name = "URL")]
    host: Option<String>,
    /// File with the access token; only its path is saved [default: SWARMCTL_TOKEN at each use]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Name of the context
    name: String,
}

impl Command {
    pub async fn run(self, options: &HostOptions) -> Result<()> {
        let mut contexts = Contexts::load()?;
        let names = match self {
            Self::Ls(format) => return list(&contexts, options, &format),
            Self::Create(settings) => {
                let name = &settings.name;
                ensure!(
                    settings.host.is_some(),
                    "a context needs --host, such as https://MANAGER or ssh://HOST"
                );
                ensure!(
                    contexts.get(name).is_err(),
                    "context {name} already exists: change it with \"swarmctl context update\""
                );
                ensure!(
                    NameRule::OBJECT.check(name).is_ok(),
                    "{name:?} is not a name: use letters, digits, dots and hyphens"
                );
                vec![settings.apply(&mut contexts).await?]
            }
            Self::Update(settings) => {
                check_saved(&contexts, &settings.name)?;
                vec![settings.apply(&mut contexts).await?]
            }
            Self::Use { name } => {
                contexts.get(&name)?;
                contexts.make_current(&name);
                vec![name]
            }
            Self::Rm { names } => {
                names.iter().try_for_each(|name| check_saved(&contexts, name))?;
                contexts.contexts.retain(|name, _| !names.contains(name));
                if names.contains(&contexts.current) {
                    contexts.current = DEFAULT.into();
                }
                names
            }
        };
        contexts.save()?;
        Ok(names.iter().try_for_each(|name| try_println!("{name}"))?)
    }
}

impl Settings {
    /// Connects first, so that no context is saved that does not work. Returns the name.
    async fn apply(self, contexts: &mut Contexts) -> Result<String> {
        let saved = contexts.contexts.get(&self.name);
        let token_file = self.token_file.map(std::path::absolute).transpose()?;
        let options = HostOptions { host: self.host, context: Some(self.name.clone()), token_file };
        let (mut host, token_file) = options.resolve()?;
        let token_file = token_file.or_else(|| saved?.token_file.clone());
        let client = Client::connect_to(host.clone(), token_file.as_deref()).await?;
        if let Host::Managers(addrs) = &mut host {
            let mut others = client.accounts().who_am_i(WhoAmIRequest {}).await.answer()?.manager_addrs;
            others.retain(|other| !addrs.contains(other));
            addrs.extend(others);
        }
        contexts.contexts.insert(self.name.clone(), Context { host: host.to_string(), token_file });
        Ok(self.name)
    }
}

fn check_saved(contexts: &Contexts, name: &str) -> Result<()> {
    ensure!(name != DEFAULT, "the context {DEFAULT} is this machine, and cannot be changed");
    contexts.get(name).map(drop)
}

fn list(contexts: &Contexts, options: &HostOptions, format: &ListFormat) -> Result<()> {
    let current = options.context_name(contexts);
    if contexts.get(&current).is_err() {
        warn(format_args!(
            "the current context {current:?} does not exist: choose one with \"swarmctl context use\""
        ));
    }
    let row = |name: &str| {
        let Context { host, token_file } = contexts.get(name)?;
        let shown = if name == current && format.is_table() { format!("{name} *") } else { name.into() };
        Ok(
            json!({ "Name": shown, "Current": name == current, "Host": host, "TokenFile": token_file.unwrap_or_default() }),
        )
    };
    let rows = std::iter::once(DEFAULT).chain(contexts.contexts.keys().map(String::as_str)).map(row);
    format.print(
        &[("NAME", "Name"), ("HOST", "Host"), ("TOKEN FILE", "TokenFile")],
        &rows.collect::<Result<Vec<_>>>()?,
    )
}
