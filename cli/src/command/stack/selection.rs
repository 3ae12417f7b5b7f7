//! Finds the stack and the services that a command line means. In a project's folder, the stack need not be named.
//!
//! Invariant: if the first argument of a command that release 0.3 had is the name of a stack, it means that stack.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use compose::Project;
use proto::model::Service;

use super::members::Members;
use crate::client::Client;
use crate::input::compose_files::{find_project_name, load_with_service};

// The options that name the stack for commands whose arguments are services.
#[derive(Debug, Args)]
pub struct StackOptions {
    /// Name of the stack [default: the project in the current directory]
    #[arg(long, short_alias = 'p', alias = "project-name", value_name = "STACK")]
    stack: Option<String>,
    /// Compose file of the project whose stack is meant
    #[arg(short, long, short_alias = 'f', alias = "file", value_name = "FILE", value_delimiter = ',')]
    compose_file: Vec<PathBuf>,
    /// Directory of the project whose stack is meant
    #[arg(long, value_name = "DIR")]
    project_directory: Option<PathBuf>,
}

impl StackOptions {
    pub async fn members(&self, client: &Client) -> Result<Members> {
        let name = match &self.stack {
            Some(name) => name.clone(),
            None => find_project_name(&self.compose_file, self.project_directory.as_deref())
                .context("name the stack with --stack, or run this in the folder of its project")?,
        };
        Members::of(client, &name).await
    }

    /// Returns the stack's project if it is at hand and has the service, whichever profile that belongs to.
    pub fn project_with(&self, stack: &str, service: &str) -> Result<Option<Project>> {
        let directory = self.project_directory.as_deref();
        // With `--stack` alone, the current directory may hold a stranger's project.
        let is_named = !self.compose_file.is_empty() || directory.is_some();
        if !is_named && !find_project_name(&[], None).is_ok_and(|name| name == stack) {
            return Ok(None);
        }

        let project = load_with_service(&self.compose_file, directory, stack, service)?;
        Ok(project.root().at(&["services", service]).is_some().then_some(project))
    }

    /// Splits `[STACK] [SERVICE...]` for a command that changes services. In the folder of a deployed project, a word
    /// never means another stack, so that a service's name cannot stop a stranger's stack.
    pub async fn split<'a>(&self, client: &Client, words: &'a [String]) -> Result<(Members, &'a [String])> {
        let is_named =
            self.stack.is_some() || !self.compose_file.is_empty() || self.project_directory.is_some();
        let Some((first, rest)) = words.split_first().filter(|_| !is_named) else {
            return Ok((self.members(client).await?, words));
        };

        if let Some(own) = deployed_project(client).await? {
            let names_own_stack = *first == own.stack && own.get(first).is_none();
            return Ok((own, if names_own_stack { rest } else { words }));
        }
        match Members::find(client, first).await? {
            Some(members) => Ok((members, rest)),
            None => bail!("no such stack: {first}; if it is a service, name its stack with --stack"),
        }
    }
}

/// Returns `stack`, or else the name of the project in the current directory.
pub fn stack_or_project(stack: Option<String>) -> Result<String> {
    match stack {
        Some(stack) => Ok(stack),
        None => {
            find_project_name(&[], None).context("name a stack, or run this in the folder of its project")
        }
    }
}

/// Reads `[STACK] [REVISION]`. A number alone is a revision of the project's stack, unless a stack has that name.
pub async fn stack_and_revision(
    client: &Client,
    stack: Option<&str>,
    revision: Option<u64>,
) -> Result<(String, Option<u64>)> {
    if let (Some(word), None) = (stack, revision)
        && let Ok(revision) = word.parse()
        && Members::find(client, word).await?.is_none()
        && let Ok(project) = stack_or_project(None)
    {
        return Ok((project, Some(revision)));
    }
    Ok((stack_or_project(stack.map(String::from))?, revision))
}

/// Finds the services of `[STACK] [SERVICE...]` for a command that only reads.
pub async fn services(client: &Client, words: &[String]) -> Result<Vec<Service>> {
    let Some((first, rest)) = words.split_first() else {
        return Ok(Members::of(client, &stack_or_project(None)?).await?.services);
    };
    if let Some(members) = Members::find(client, first).await? {
        return members.choose(rest);
    }

    match deployed_project(client).await? {
        Some(own) if own.get(first).is_some() => own.choose(words),
        _ => bail!("no such stack: {first}"),
    }
}

async fn deployed_project(client: &Client) -> Result<Option<Members>> {
    let Ok(name) = find_project_name(&[], None) else { return Ok(None) };
    Members::find(client, &name).await
}
