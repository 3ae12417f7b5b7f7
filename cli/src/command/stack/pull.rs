//! `stack pull`: finds the newest versions of a project's images, and lets the nodes download them.
//!
//! Invariant: no task restarts. The next deploy runs the new versions, also with `pull_policy: missing`.

mod download;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::Args;
use compose::{Node, Project};

use self::download::Downloads;
use super::images::deployed::{Deployed, image_of};
use super::images::lookup::{self, Login};
use super::images::policy::{Defaults, PullPolicy, Rule};
use super::images::pulled::Pulled;
use crate::client::host::HostOptions;
use crate::client::{Client, resolve};
use crate::input::compose_files::{ComposeFiles, LocalFiles};
use crate::input::registry_auth;

#[derive(Debug, Args)]
#[command(mut_arg("name", |name| name.long("stack").short_alias('p').alias("project-name")))]
pub struct Pull {
    #[command(flatten)]
    files: ComposeFiles,
    /// Send your registry credentials to the swarm, in place of those that the services have
    #[arg(long)]
    with_registry_auth: bool,
    /// Show only errors
    #[arg(short, long)]
    quiet: bool,
    /// Services of the project [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// One run of the command.
struct Pulling<'a> {
    client: &'a Client,
    deployed: &'a Deployed,
    defaults: Defaults<'a>,
    downloads: Downloads<'a>,
    with_registry_auth: bool,
    /// As in [`Pulled`].
    successors: BTreeMap<String, String>,
}

impl Pull {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let project = self.files.load()?;
        let stack = project.root().text_of("name").unwrap_or_default();
        let chosen = choose(&project, stack, &self.services)?;

        let client = Client::connect(host).await?;
        let deployed = Deployed::read(&client, stack).await?;
        let pulled = Pulled::read(&client, stack).await?;
        let mut pulling = Pulling {
            client: &client,
            deployed: &deployed,
            defaults: Box::pin(Defaults::read(&client, &deployed, Rule::KeepWithData)).await?,
            downloads: Downloads::new(&client).await?,
            with_registry_auth: self.with_registry_auth,
            successors: pulled.successors.clone(),
        };
        pulling.successors.retain(|version, _| pulling.defaults.is_in_use(version));

        let mut failures = Vec::new();
        for (key, service) in chosen {
            match Box::pin(pulling.pull(key, service)).await {
                Ok(_) if self.quiet => {}
                Ok(result) => try_println!("{key}: {result}")?,
                Err(error) => failures.push(format!("{key}: {error:#}")),
            }
        }

        pulled.replace(&client, stack, &pulling.successors).await?;
        resolve::fail_with(&failures)
    }
}

/// Returns the services that `words` name, by their keys. As in the other commands, the first word may be the stack's name.
fn choose<'a>(project: &'a Project, stack: &str, words: &[String]) -> Result<BTreeMap<&'a String, &'a Node>> {
    let mut services = BTreeMap::from_iter(project.root().entries("services"));
    let keys = match words {
        [first, rest @ ..] if first == stack && !services.contains_key(first) => rest,
        all => all,
    };

    for key in keys {
        ensure!(
            services.contains_key(key),
            "the project has no service {key}; if it is a stack, name it with --stack"
        );
    }
    services.retain(|key, _| keys.is_empty() || keys.contains(key));
    Ok(services)
}

impl Pulling<'_> {
    /// Returns a sentence about the result.
    async fn pull(&mut self, key: &str, service: &Node) -> Result<String> {
        let name = translate::service_name(&self.deployed.stack, key);
        let policy = self.defaults.policy(&name, service);
        let Some(image) = service.text_of("image").filter(|_| !translate::is_built(&LocalFiles, service))
        else {
            return Ok("skipped, since it is built".into());
        };
        if policy == PullPolicy::Never {
            return Ok("skipped, since its pull_policy is never".into());
        }

        let given = if self.with_registry_auth { registry_auth::find(image)? } else { None };
        let login = Login::choose(given, self.deployed.login(&name, image));
        let newest = lookup::newest(self.client, image, &login).await?.image;

        let current = self.defaults.current(&name, image, policy).filter(|_| policy.awaits_pull());
        if let Some(current) = current.map(|current| current.version.image) {
            self.successors.remove(&current);
            if current != newest {
                self.successors.insert(current, newest.clone());
            }
        }

        let service = self.deployed.service(&name);
        if service.is_some_and(|service| image_of(service) == newest) {
            return Ok(format!("{image} is up to date"));
        }
        let nodes = self.downloads.run(service, &newest, &login).await?;
        if nodes.is_empty() {
            return Ok(format!("the next deploy downloads and runs {newest}"));
        }
        Ok(format!("the next deploy runs {newest}, which is now on {}", nodes.join(", ")))
    }
}
